//! An HTTP/1.1 client for tests that choose the connection or the `host` header themselves.

use std::io;
use std::net::SocketAddr;
use std::time::Duration;

use tokio::io::{AsyncRead, AsyncReadExt, AsyncWrite, AsyncWriteExt};
use tokio::net::TcpStream;

/// Limits the wait for a part of a response.
const RESPONSE_TIMEOUT: Duration = Duration::from_secs(20);

/// Sends a GET request. Returns the status and the body of the response.
pub async fn http_get(server: SocketAddr, host: &str, path: &str) -> io::Result<(u16, String)> {
    get_on(TcpStream::connect(server).await?, host, path).await
}

/// Sends a GET request on an open connection.
pub async fn get_on(
    stream: impl AsyncRead + AsyncWrite,
    host: &str,
    path: &str,
) -> io::Result<(u16, String)> {
    let mut stream = Box::pin(stream);
    let request = format!("GET {path} HTTP/1.1\r\nhost: {host}\r\nconnection: close\r\n\r\n");
    stream.write_all(request.as_bytes()).await?;
    let mut response = Vec::new();
    let mut chunk = [0; 4_096];

    // The test servers keep the connection open, so the length of the body shows the end.
    loop {
        let size = tokio::time::timeout(RESPONSE_TIMEOUT, stream.read(&mut chunk)).await??;
        response.extend_from_slice(&chunk[..size]);

        let text = String::from_utf8_lossy(&response);
        if let Some((head, body)) = text.split_once("\r\n\r\n") {
            let length = head
                .lines()
                .find_map(|line| line.strip_prefix("content-length: ")?.parse::<usize>().ok());
            if size == 0 || length.is_some_and(|length| body.len() >= length) {
                let status = head
                    .split(' ')
                    .nth(1)
                    .and_then(|status| status.parse().ok());
                let status = status.ok_or(io::ErrorKind::InvalidData)?;
                return Ok((status, body.to_owned()));
            }
        } else if size == 0 {
            return Err(io::ErrorKind::UnexpectedEof.into());
        }
    }
}
