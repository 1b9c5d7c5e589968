//! A connection with a complete TLS handshake, and information about its peer.

use std::io;
use std::net::SocketAddr;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll};

use rustls::pki_types::CertificateDer;
use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};
use tokio_rustls::server::TlsStream;
use tonic::transport::server::Connected;

use super::authentication::{Authentication, ClientLimits, Expiry};
use super::read_budget::BudgetedStream;

/// The peer of a TLS connection, available in the extensions of each request. The listener's
/// `ServerConfig` has verified the chain, and a request cannot change it.
#[derive(Debug, Clone)]
pub struct TlsPeer {
    /// Address of the peer. Not a proof of identity.
    pub address: SocketAddr,
    /// The peer's certificates, leaf first; empty if the client presented none.
    pub chain: Arc<[CertificateDer<'static>]>,
    /// For services that authenticate a client without a certificate.
    pub authentication: Authentication,
}

/// An accepted TLS connection.
#[derive(Debug)]
pub struct TlsConnection {
    stream: TlsStream<BudgetedStream>,
    peer: TlsPeer,
    expiry: Expiry,
}

impl TlsConnection {
    pub(super) fn new(stream: TlsStream<BudgetedStream>, address: SocketAddr) -> Self {
        let chain = stream.get_ref().1.peer_certificates().unwrap_or_default();
        let chain = chain
            .iter()
            .map(|certificate| certificate.clone().into_owned())
            .collect();

        let peer = TlsPeer {
            address,
            chain,
            authentication: Authentication::default(),
        };

        Self {
            stream,
            peer,
            expiry: Expiry::Never,
        }
    }

    /// Treats the connection as unauthenticated, even if it has a certificate. `None` if `limits`
    /// has no room for it.
    #[must_use]
    pub fn limit(mut self, limits: &ClientLimits) -> Option<Self> {
        (self.peer.authentication, self.expiry) = limits.admit(self.peer.address)?;
        self.stream.get_mut().0.budget = limits.read_budget;
        Some(self)
    }

    /// Writes also check the expiry, because a server does not read while a client blocks its
    /// writes.
    fn open_stream(
        &mut self,
        cx: &mut Context<'_>,
    ) -> io::Result<Pin<&mut TlsStream<BudgetedStream>>> {
        self.expiry.check(cx)?;
        if !self.peer.authentication.is_pending() {
            self.stream.get_mut().0.budget = None;
        }
        Ok(Pin::new(&mut self.stream))
    }

    /// The peer of this connection.
    #[must_use]
    pub const fn peer(&self) -> &TlsPeer {
        &self.peer
    }
}

impl Connected for TlsConnection {
    type ConnectInfo = TlsPeer;

    fn connect_info(&self) -> TlsPeer {
        self.peer.clone()
    }
}

impl AsyncRead for TlsConnection {
    fn poll_read(
        self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        buffer: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        self.get_mut().open_stream(cx)?.poll_read(cx, buffer)
    }
}

impl AsyncWrite for TlsConnection {
    fn poll_write(
        self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        bytes: &[u8],
    ) -> Poll<io::Result<usize>> {
        self.get_mut().open_stream(cx)?.poll_write(cx, bytes)
    }

    fn poll_write_vectored(
        self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        slices: &[io::IoSlice<'_>],
    ) -> Poll<io::Result<usize>> {
        self.get_mut()
            .open_stream(cx)?
            .poll_write_vectored(cx, slices)
    }

    fn is_write_vectored(&self) -> bool {
        self.stream.is_write_vectored()
    }

    fn poll_flush(self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        self.get_mut().open_stream(cx)?.poll_flush(cx)
    }

    fn poll_shutdown(self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        self.get_mut().open_stream(cx)?.poll_shutdown(cx)
    }
}
