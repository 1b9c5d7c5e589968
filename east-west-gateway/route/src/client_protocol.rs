//! Detects the protocol of a local client, so that the gateway can reject a request in that
//! protocol.

/// Maximum number of bytes to wait for the end of a request line (RFC 9112 section 3 recommends at
/// least 8,000).
pub const MAX_LINE: usize = 8 * 1024;

/// The start of every HTTP/2 connection (RFC 9113 section 3.4).
const PREFACE: &[u8] = b"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n";

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum ClientProtocol {
    /// HTTP/1: the client has sent a complete request line.
    Http1,
    /// HTTP/2.
    Http2,
    /// Another protocol, in which the gateway cannot answer.
    Other,
    /// More bytes are needed.
    NeedMore,
}

impl ClientProtocol {
    /// Detects the protocol from all bytes received so far.
    pub fn detect(received: &[u8]) -> Self {
        if received.starts_with(PREFACE) {
            return Self::Http2;
        }
        if PREFACE.starts_with(received) {
            return Self::NeedMore;
        }

        match received.iter().position(|byte| byte.is_ascii_control()) {
            Some(end) if is_request(received.get(..end).unwrap_or_default()) => Self::Http1,
            None if received.len() < MAX_LINE => Self::NeedMore,
            Some(_) | None => Self::Other,
        }
    }
}

fn is_request(line: &[u8]) -> bool {
    line.ends_with(b" HTTP/1.1") || line.ends_with(b" HTTP/1.0")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn protocol_is_detected_by_the_first_line() {
        let long = [b'a'; MAX_LINE];
        let cases: [(&[u8], ClientProtocol); 12] = [
            (b"", ClientProtocol::NeedMore),
            (b"GET /path HTT", ClientProtocol::NeedMore),
            (
                b"GET /path HTTP/1.1\r\nhost: echo\r\n\r\n",
                ClientProtocol::Http1,
            ),
            (b"PUT / HTTP/1.0\r\n", ClientProtocol::Http1),
            (b"PRI * HTTP/2.0\r\n\r\nSM", ClientProtocol::NeedMore),
            (
                b"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n\0\0\0\x04",
                ClientProtocol::Http2,
            ),
            (b"PRI * HTTP/2.0\r\n\r\nno", ClientProtocol::Other),
            (b"GET /path\r\n", ClientProtocol::Other),
            (b"HELO example.com\r\n", ClientProtocol::Other),
            (b"\0\0\0\x08\x04\xd2\x16\x2f", ClientProtocol::Other),
            (&long, ClientProtocol::Other),
            (long.get(1..).unwrap_or_default(), ClientProtocol::NeedMore),
        ];

        for (received, expected) in cases {
            assert_eq!(
                ClientProtocol::detect(received),
                expected,
                "{}",
                String::from_utf8_lossy(received)
            );
        }
    }
}
