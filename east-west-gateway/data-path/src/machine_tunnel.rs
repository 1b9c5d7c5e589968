//! The header of a tunnel from a virtual machine to an east-west gateway: one byte with a length,
//! then `<key> <endpoint> <is TLS>`.

use std::io;
use std::net::SocketAddr;

use tokio::io::{AsyncRead, AsyncReadExt, AsyncWrite, AsyncWriteExt};

/// What a machine asks for.
#[derive(PartialEq, Eq)]
#[expect(missing_debug_implementations, reason = "it contains a secret")]
pub struct TunnelRequest {
    /// The secret that identifies the machine. It has no spaces.
    pub key: String,
    /// An endpoint in the cluster of the gateway.
    pub endpoint: SocketAddr,
    /// Whether a ClientHello follows. Otherwise, the machine waits for a
    /// [reply](crate::preamble::read_reply).
    pub is_tls: bool,
}

impl TunnelRequest {
    /// Sends the header. Fails if its text exceeds 255 bytes.
    pub async fn send(&self, gateway: &mut (impl AsyncWrite + Unpin)) -> io::Result<()> {
        let text = format!("{} {} {}", self.key, self.endpoint, self.is_tls);
        let length = u8::try_from(text.len()).map_err(io::Error::other)?;
        gateway
            .write_all(&[&[length], text.as_bytes()].concat())
            .await?;
        gateway.flush().await
    }

    /// Reads the header, and no byte after it. Fails if it is invalid.
    pub async fn read(machine: &mut (impl AsyncRead + Unpin)) -> io::Result<Self> {
        let mut text = vec![0; machine.read_u8().await?.into()];
        machine.read_exact(&mut text).await?;
        Self::parse(&text).ok_or_else(|| io::ErrorKind::InvalidData.into())
    }

    fn parse(text: &[u8]) -> Option<Self> {
        let (key, rest) = str::from_utf8(text).ok()?.split_once(' ')?;
        let (endpoint, is_tls) = rest.split_once(' ')?;
        Some(Self {
            key: key.to_owned(),
            endpoint: endpoint.parse().ok()?,
            is_tls: is_tls.parse().ok()?,
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn invalid_headers_are_rejected() {
        for text in [
            "",
            "key 10.0.0.1:80",
            "key host:80 true",
            "key 10.0.0.1:80 yes",
            "key 10.0.0.1:80 true more",
        ] {
            assert!(TunnelRequest::parse(text.as_bytes()).is_none(), "{text}");
        }

        assert!(
            TunnelRequest::read(&mut &b"\xffkey 10.0.0.1:80 true"[..])
                .await
                .is_err()
        );

        let long = TunnelRequest {
            key: "k".repeat(255),
            endpoint: ([10, 0, 0, 1], 80).into(),
            is_tls: true,
        };
        assert!(long.send(&mut Vec::new()).await.is_err());
    }
}
