//! Detects HTTP that a client begins after a pause, or inside mTLS, on a port without a declared
//! protocol.
//!
//! The connection to the application is already open, so a server can speak first. The bytes of the
//! client are forwarded as they arrive, so no other protocol waits. Only the end of a request line
//! is held back: such a connection belongs to the waypoint.

use std::io;

use east_west_gateway_route::client_protocol::{ClientProtocol, MAX_LINE};
use tokio::io::{AsyncRead, AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpStream;

/// A request line usually arrives in one read, and the application then receives nothing.
const FIRST_READ_BYTES: usize = 2_048;

/// All that was read from the client.
#[derive(Debug, PartialEq, Eq)]
pub(crate) enum Detected {
    /// `is_partly_sent` tells whether the application has received the beginning of the request
    /// line.
    Http {
        received: Vec<u8>,
        is_partly_sent: bool,
    },
    /// The application has received all of these bytes.
    Other { bytes: usize },
}

/// Waits until the client has shown its protocol, or the application sends or closes.
pub(crate) async fn detect(
    client: &mut (impl AsyncRead + Unpin),
    application: &mut TcpStream,
) -> io::Result<Detected> {
    let mut received = Vec::with_capacity(FIRST_READ_BYTES);

    let mut greeting = [0];
    loop {
        let sent = received.len();
        let count = tokio::select! {
            biased;
            count = client.read_buf(&mut received) => count?,
            result = application.peek(&mut greeting) => result.map(|_| 0)?,
        };

        // Servers ignore empty lines before a request (RFC 9112 section 2.2).
        let protocol = ClientProtocol::detect(received.trim_ascii_start());
        if matches!(protocol, ClientProtocol::Http1 | ClientProtocol::Http2) {
            return Ok(Detected::Http {
                received,
                is_partly_sent: sent > 0,
            });
        }

        application
            .write_all(received.get(sent..).unwrap_or_default())
            .await?;

        if count == 0 || protocol == ClientProtocol::Other || received.len() > MAX_LINE {
            return Ok(Detected::Other {
                bytes: received.len(),
            });
        }
    }
}

#[cfg(test)]
mod tests {
    use tokio::net::TcpListener;

    use super::*;

    /// The result for a client that sends two parts and closes, and what the application has
    /// received.
    async fn detect_parts(first: &str, second: &str) -> (Detected, String) {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let mut application = TcpStream::connect(listener.local_addr().unwrap())
            .await
            .unwrap();
        let (mut server, _) = listener.accept().await.unwrap();
        let mut text = String::new();

        let detected = detect(
            &mut first.as_bytes().chain(second.as_bytes()),
            &mut application,
        )
        .await
        .unwrap();

        drop(application);
        server.read_to_string(&mut text).await.unwrap();
        (detected, text)
    }

    #[tokio::test]
    async fn application_receives_all_but_the_end_of_a_request_line() {
        let line = "GET / HTTP/1.1\r\n";
        for (first, second) in [("", line), ("\r\n", line), ("GET / HT", "TP/1.1\r\n")] {
            let received = [first, second].concat().into_bytes();
            let http = Detected::Http {
                received,
                is_partly_sent: !first.is_empty(),
            };
            assert_eq!(detect_parts(first, second).await, (http, first.to_owned()));
        }

        for (first, second) in [("", ""), ("PI", "NG"), ("HELO", " a\r\n"), ("", "\x16\x03")] {
            let all = [first, second].concat();
            assert_eq!(
                detect_parts(first, second).await,
                (Detected::Other { bytes: all.len() }, all)
            );
        }
    }
}
