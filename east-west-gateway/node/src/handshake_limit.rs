//! Limits the mTLS handshakes of one pod. East-west gateways forward them from any client, so they
//! hold no connection permit.

use std::io;
use std::net::IpAddr;
use std::sync::Arc;

use federation_kit::connection_limit::ConnectionLimit;
use tokio::sync::OwnedSemaphorePermit;

const MAX_HANDSHAKES: usize = 2_048;

/// At the limit, a new handshake evicts the oldest handshake of the address with the most. The pods
/// of a node share an IPv6 /64.
#[derive(Debug)]
pub(crate) struct HandshakeLimit(ConnectionLimit<IpAddr>);

impl HandshakeLimit {
    pub(crate) fn new() -> Self {
        Self(ConnectionLimit::new(MAX_HANDSHAKES))
    }

    /// Returns `permit` to its limit during `handshake`, and takes a new permit for a verified
    /// client.
    pub(crate) async fn run<T>(
        &self,
        source: IpAddr,
        permit: OwnedSemaphorePermit,
        handshake: impl Future<Output = io::Result<T>>,
    ) -> io::Result<(T, OwnedSemaphorePermit)> {
        let permits = Arc::clone(permit.semaphore());
        drop(permit);

        let too_many = || io::Error::other("too many handshakes");
        let slot = self.0.admit(source).ok_or_else(too_many)?;
        let stream = tokio::select! {
            stream = handshake => stream?,
            () = slot.evicted() => return Err(too_many()),
        };
        Ok((
            stream,
            permits.try_acquire_owned().map_err(io::Error::other)?,
        ))
    }
}

#[cfg(test)]
mod tests {
    use std::future::{pending, ready};

    use futures::FutureExt;
    use tokio::sync::Semaphore;

    use super::*;

    #[test]
    fn stalled_handshakes_leave_the_permits_to_a_client_with_the_same_address() {
        let limit = HandshakeLimit(ConnectionLimit::new(2));
        let permits = Arc::new(Semaphore::new(1));
        let permit = || Arc::clone(&permits).try_acquire_owned().unwrap();
        let gateway = IpAddr::from([10, 0, 0, 1]);
        let mut stalled = [(); 2].map(|()| {
            let mut stalled = Box::pin(limit.run::<()>(gateway, permit(), pending()));
            assert!((&mut stalled).now_or_never().is_none());
            stalled
        });

        let _verified = limit
            .run(gateway, permit(), ready(Ok(())))
            .now_or_never()
            .unwrap()
            .unwrap();
        assert_eq!(permits.available_permits(), 0);
        assert_eq!(
            stalled
                .each_mut()
                .map(|stalled| stalled.now_or_never().is_some()),
            [true, false]
        );
    }
}
