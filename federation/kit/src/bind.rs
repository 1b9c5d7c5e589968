//! Listening sockets, with errors that name the address and the likely cause.

use std::io;
use std::net::SocketAddr;

use tokio::net::TcpListener;

use crate::exit::Exit;

/// A socket could not be bound.
#[derive(Debug, thiserror::Error)]
#[error("cannot listen on {address}{hint}")]
pub struct BindError {
    address: String,
    hint: &'static str,
    #[source]
    source: io::Error,
}

impl BindError {
    /// Creates an error for a socket that the caller bound itself, such as a UDP socket.
    pub fn new(address: impl ToString, source: io::Error) -> Self {
        let hint = match source.kind() {
            io::ErrorKind::AddrInUse => " (another process uses this address)",
            io::ErrorKind::AddrNotAvailable => " (this machine does not have this address)",
            io::ErrorKind::PermissionDenied => " (permission denied for this user)",
            _ => "",
        };

        Self {
            address: address.to_string(),
            hint,
            source,
        }
    }

    /// 69 if the address is in use, not available or not permitted, otherwise 74.
    #[must_use]
    pub fn exit(&self) -> Exit {
        match self.source.kind() {
            io::ErrorKind::AddrInUse
            | io::ErrorKind::AddrNotAvailable
            | io::ErrorKind::PermissionDenied => Exit::Unavailable,
            _ => Exit::Io,
        }
    }

    /// Error kind of the operating system.
    #[must_use]
    pub fn kind(&self) -> io::ErrorKind {
        self.source.kind()
    }
}

/// Binds a TCP listener with `SO_REUSEADDR`, so that a restart does not wait for old connections.
///
/// # Errors
/// When the address is in use, not available or not permitted.
pub async fn tcp(address: SocketAddr) -> Result<TcpListener, BindError> {
    TcpListener::bind(address)
        .await
        .map_err(|source| BindError::new(address, source))
}

/// The address of `listener`. It contains the assigned port if `wanted` had port 0.
pub(crate) fn bound(listener: &TcpListener, wanted: SocketAddr) -> Result<SocketAddr, BindError> {
    listener
        .local_addr()
        .map_err(|source| BindError::new(wanted, source))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn port_in_use_is_exit_69() {
        let listener = tcp("127.0.0.1:0".parse().unwrap()).await.unwrap();
        let error = tcp(listener.local_addr().unwrap()).await.unwrap_err();
        assert_eq!(error.exit(), Exit::Unavailable);
        assert!(
            error
                .to_string()
                .ends_with("(another process uses this address)"),
            "{error}"
        );
    }
}
