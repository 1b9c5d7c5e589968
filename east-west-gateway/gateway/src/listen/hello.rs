//! Reads the ClientHello of a connection and keeps all bytes.

use east_west_gateway_route::client_hello::{HelloError, MAX_WIRE};
use east_west_gateway_route::prefix::Parsed;
use east_west_gateway_route::{ClientHello, HelloParser, Progress, RefusalReason};
use tokio::io::{AsyncRead, AsyncReadExt};

/// Buffer size for the first read; fits a typical ClientHello.
pub(super) const FIRST_READ: usize = 2 * 1024;

/// Reads until the ClientHello is complete. Returns it with all bytes that were read, which may be
/// more.
///
/// # Errors
/// The reason why there is no ClientHello. Memory use is limited to [`MAX_WIRE`] and one read.
pub async fn read(
    stream: &mut (impl AsyncRead + Unpin),
) -> Result<(ClientHello, Vec<u8>), RefusalReason> {
    read_rest(stream, Vec::with_capacity(FIRST_READ)).await
}

/// The same if the first `bytes` have been read.
pub(crate) async fn read_rest(
    stream: &mut (impl AsyncRead + Unpin),
    mut bytes: Vec<u8>,
) -> Result<(ClientHello, Vec<u8>), RefusalReason> {
    let mut parser = HelloParser::default();

    let mut parsed = 0;
    loop {
        if let Progress::Complete(hello) = parser
            .feed(bytes.get(parsed..).unwrap_or_default())
            .map_err(reason)?
        {
            return Ok((hello, bytes));
        }

        parsed = bytes.len();

        // The parser usually reports `TooLong` earlier. This check enforces the limit
        // independently.
        if parsed > MAX_WIRE {
            return Err(RefusalReason::LongHello);
        }

        if let Ok(0) | Err(_) = stream.read_buf(&mut bytes).await {
            return Err(RefusalReason::NoHello);
        }
    }
}

/// Reads into `bytes` until `parse` has a result, and removes what it has parsed. `parse` limits
/// the size.
pub(crate) async fn read_prefix<T>(
    stream: &mut (impl AsyncRead + Unpin),
    bytes: &mut Vec<u8>,
    parse: fn(&[u8]) -> Result<Parsed<T>, RefusalReason>,
) -> Result<T, RefusalReason> {
    loop {
        if let Parsed::Complete { value, length } = parse(bytes)? {
            bytes.drain(..length);
            return Ok(value);
        }
        if let Ok(0) | Err(_) = stream.read_buf(bytes).await {
            return Err(RefusalReason::NoHello);
        }
    }
}

fn reason(error: HelloError) -> RefusalReason {
    match error {
        HelloError::PlainHttp => RefusalReason::PlainHttp,
        HelloError::NotTls => RefusalReason::NotTls,
        HelloError::Malformed(_) => RefusalReason::MalformedHello,
        HelloError::TooLong => RefusalReason::LongHello,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn missing_client_hello_is_refused_with_reason() {
        let cases: [(&[u8], RefusalReason); 5] = [
            (b"", RefusalReason::NoHello),
            (&[22, 3, 1, 2], RefusalReason::NoHello),
            (b"GET / HTTP/1.1\r\n", RefusalReason::PlainHttp),
            (&[0x80, 0x2e, 1, 3, 1], RefusalReason::NotTls),
            (&[22, 3, 1, 0xff, 0xff], RefusalReason::LongHello),
        ];

        for (bytes, expected) in cases {
            let mut stream = bytes;
            assert_eq!(read(&mut stream).await.err(), Some(expected), "{bytes:?}");
        }
    }
}
