//! Follows a TLS handshake that the gateway forwards, by the types and lengths of its records (RFC
//! 8446 section 5).
//!
//! The result selects a connection limit, and grants no access: only the server verifies the
//! client.

use crate::refusal::RefusalReason;

const CHANGE_CIPHER_SPEC: u8 = 20;
const ALERT: u8 = 21;
const HANDSHAKE: u8 = 22;
/// Application data, and in TLS 1.3 each encrypted record.
const ENCRYPTED: u8 = 23;
const HEADER_BYTES: usize = 5;
/// An encrypted alert of TLS 1.3: two bytes, the content type and the tag. Neither rustls nor
/// BoringSSL pads it.
const ALERT_LENGTH: u16 = 19;
/// The longest `Finished` of TLS 1.2. The ServerHello that follows a HelloRetryRequest is longer.
const MAX_FINISHED_LENGTH: u16 = 80;
/// Envoy's TLS inspector reads no more.
const MAX_FORWARDED_HELLO: usize = 16 * 1024;

/// How far a handshake has come. It never goes back.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord)]
pub enum Phase {
    /// The server has the ClientHello.
    #[default]
    Started,
    /// The client seems to have sent its certificate. A client without a certificate can also get
    /// this far.
    Finished,
    /// After that, the server has sent something other than an alert.
    Answered,
}

/// The records of both directions after the ClientHello.
#[derive(Debug, Default)]
pub struct ForwardedHandshake {
    phase: Phase,
    client: Records,
    server: Records,
    has_server_spoken: bool,
    has_server_changed_cipher: bool,
    /// Whether the client has sent an encrypted record since the last plaintext handshake record of
    /// the server.
    awaits_answer: bool,
}

impl ForwardedHandshake {
    /// Reads the next bytes of the client.
    ///
    /// # Errors
    /// If the server has not spoken yet. It could be an application that takes the bytes for
    /// plaintext.
    pub fn client_sent(&mut self, mut data: &[u8]) -> Result<Phase, RefusalReason> {
        if !self.has_server_spoken && !data.is_empty() {
            return Err(RefusalReason::HandshakeFailed);
        }

        while let Some(record) = self.client.complete(&mut data) {
            if record.kind == ENCRYPTED {
                self.awaits_answer = true;
                self.phase = self.phase.max(Phase::Finished);
            }
        }
        Ok(self.phase)
    }

    /// Reads the next bytes of the server.
    ///
    /// # Errors
    /// If the server does not respond with TLS.
    pub fn server_sent(&mut self, mut data: &[u8]) -> Result<Phase, RefusalReason> {
        match data.first() {
            Some(&(HANDSHAKE | ALERT)) => self.has_server_spoken = true,
            Some(_) if !self.has_server_spoken => return Err(RefusalReason::HandshakeFailed),
            _ => {}
        }

        while let Some(Record { kind, length }) = self.server.complete(&mut data) {
            match kind {
                CHANGE_CIPHER_SPEC => self.has_server_changed_cipher = true,
                HANDSHAKE if self.has_server_changed_cipher && length <= MAX_FINISHED_LENGTH => {
                    self.phase = self.phase.max(Phase::Finished);
                }
                HANDSHAKE => self.awaits_answer = false,
                ENCRYPTED if self.awaits_answer && length != ALERT_LENGTH => {
                    self.phase = Phase::Answered
                }
                _ => {}
            }
        }
        Ok(self.phase)
    }
}

/// Whether `bytes` are one handshake message of a size that a sidecar inspects, and nothing else.
pub fn is_lone_hello(mut bytes: &[u8]) -> bool {
    if bytes.len() > MAX_FORWARDED_HELLO {
        return false;
    }

    let mut message = Vec::new();
    while let Some((&[HANDSHAKE, _, _, high, low], rest)) = bytes.split_first_chunk() {
        let Some((body, rest)) = rest.split_at_checked(u16::from_be_bytes([high, low]).into())
        else {
            break;
        };
        message.extend_from_slice(body);
        bytes = rest;
    }

    let Some((&[_, 0, high, low], body)) = message.split_first_chunk() else {
        return false;
    };
    bytes.is_empty() && body.len() == usize::from(u16::from_be_bytes([high, low]))
}

struct Record {
    kind: u8,
    length: u16,
}

/// The incomplete record of one direction.
#[derive(Debug, Default)]
struct Records {
    header: [u8; HEADER_BYTES],
    /// Bytes of the record so far, with its header.
    received: usize,
}

impl Records {
    /// Consumes `data` up to the end of the record. `None` if `data` ends earlier.
    fn complete(&mut self, data: &mut &[u8]) -> Option<Record> {
        while let Some(byte) = self.header.get_mut(self.received) {
            *byte = *data.split_off_first()?;
            self.received += 1;
        }

        let [kind, _, _, high, low] = self.header;
        let length = u16::from_be_bytes([high, low]);
        let missing = HEADER_BYTES + usize::from(length) - self.received;
        if data.split_off(..missing).is_none() {
            self.received += std::mem::take(data).len();
            return None;
        }

        self.received = 0;
        Some(Record { kind, length })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Each word is the sender, the type and the length of a record.
    fn follow(records: &str, chunk_bytes: usize) -> Result<Phase, RefusalReason> {
        let mut handshake = ForwardedHandshake::default();
        for word in records.split(' ') {
            let (kind, length) = word[1..].split_once(':').unwrap();
            let length: u8 = length.parse().unwrap();
            let record = [
                vec![kind.parse().unwrap(), 3, 3, 0, length],
                vec![23; length.into()],
            ]
            .concat();

            for chunk in record.chunks(chunk_bytes) {
                if word.starts_with('c') {
                    handshake.client_sent(chunk)
                } else {
                    handshake.server_sent(chunk)
                }?;
            }
        }

        Ok(handshake.phase)
    }

    #[test]
    fn only_data_after_the_flight_of_the_client_is_an_answer() {
        for (records, expected) in [
            ("s22:122 s20:1 s23:200 c20:1 c20:1", Ok(Phase::Started)),
            ("s22:122 s20:1 s23:200 c20:1 c23:200", Ok(Phase::Finished)),
            ("s22:122 s20:1 s23:200 c23:200 s23:19", Ok(Phase::Finished)),
            ("s22:122 s20:1 s23:200 c23:200 s23:18", Ok(Phase::Answered)),
            // A HelloRetryRequest, without and with early data.
            (
                "s22:88 s20:1 c20:1 c22:200 s22:90 s23:200",
                Ok(Phase::Started),
            ),
            (
                "s22:88 s20:1 c23:30 c22:200 s22:90 s23:200",
                Ok(Phase::Finished),
            ),
            // TLS 1.2.
            (
                "s22:90 s22:4 c22:200 c20:1 c22:40 s21:2",
                Ok(Phase::Started),
            ),
            (
                "s22:90 s22:4 c22:200 c20:1 c22:40 s20:1 s22:40",
                Ok(Phase::Finished),
            ),
            ("c23:30", Err(RefusalReason::HandshakeFailed)),
            ("s72:30", Err(RefusalReason::HandshakeFailed)),
        ] {
            for chunk_bytes in [1, 3, 7, 1_000] {
                assert_eq!(follow(records, chunk_bytes), expected, "{records}");
            }
        }
    }

    #[test]
    fn nothing_may_follow_a_forwarded_hello() {
        assert!(is_lone_hello(&[22, 3, 1, 0, 5, 1, 0, 0, 1, 7]));
        assert!(is_lone_hello(&[
            22, 3, 1, 0, 2, 1, 0, 22, 3, 1, 0, 3, 0, 1, 7
        ]));
        assert!(!is_lone_hello(&[22, 3, 1, 0, 5, 1, 0, 0, 1, 7, 7]));
        assert!(!is_lone_hello(&[22, 3, 1, 0, 6, 1, 0, 0, 1, 7, 7]));
        assert!(!is_lone_hello(&[22, 3, 1, 0, 6, 1, 0, 0, 1, 7]));
    }
}
