//! Datagrams in a stream: capsules of the type DATAGRAM (RFC 9297) with the context 0 (RFC 9298).

use std::io;

use bytes::{Buf, BufMut, Bytes, BytesMut};
use tokio_util::codec::Decoder;

/// Largest payload of a UDP datagram, in bytes.
const MAX_DATAGRAM: usize = 65_527;
/// The capsule type, and the context of datagrams without extensions.
const DATAGRAM: u64 = 0;

/// The datagram as a capsule.
pub(super) fn encode(datagram: &[u8]) -> Bytes {
    let mut capsule = BytesMut::with_capacity(datagram.len() + 6);
    capsule.put_u8(0);
    // The length, always in the form with four bytes.
    capsule.put_uint(0x8000_0000 | (datagram.len() as u64 + 1), 4);
    capsule.put_u8(0);
    capsule.put_slice(datagram);
    capsule.freeze()
}

/// Reads the datagrams of a stream. Ignores other capsules, without buffering them.
#[derive(Debug, Default)]
pub(super) struct Capsules {
    /// The rest of a capsule to ignore.
    skip: u64,
}

impl Decoder for Capsules {
    type Item = Bytes;
    type Error = io::Error;

    fn decode(&mut self, from: &mut BytesMut) -> io::Result<Option<Bytes>> {
        loop {
            let skipped = usize::try_from(self.skip)
                .unwrap_or(usize::MAX)
                .min(from.len());
            from.advance(skipped);
            self.skip -= skipped as u64;

            let mut rest: &[u8] = from;
            let (Some(kind), Some(length)) = (number(&mut rest), number(&mut rest)) else {
                return Ok(None);
            };

            let header = from.len() - rest.len();
            if kind != DATAGRAM {
                from.advance(header);
                self.skip = length;
                continue;
            }

            let length = usize::try_from(length)
                .ok()
                .filter(|length| *length <= MAX_DATAGRAM + 8);
            let length = length
                .ok_or_else(|| io::Error::new(io::ErrorKind::InvalidData, "capsule too long"))?;
            if rest.len() < length {
                from.reserve(header + length - from.len());
                return Ok(None);
            }

            from.advance(header);
            let mut datagram = from.split_to(length).freeze();
            let mut content: &[u8] = &datagram;
            if number(&mut content) == Some(DATAGRAM) {
                datagram.advance(datagram.len() - content.len());
                return Ok(Some(datagram));
            }
        }
    }
}

/// Reads an integer of 1, 2, 4 or 8 bytes; the first two bits say which (RFC 9000, section 16).
/// `None` if it is incomplete.
fn number(from: &mut &[u8]) -> Option<u64> {
    let length = 1 << (from.first()? >> 6);
    let (bytes, rest) = from.split_at_checked(length)?;
    *from = rest;
    let value = bytes
        .iter()
        .fold(0, |value: u64, byte| (value << 8) | u64::from(*byte));
    // Without the two bits.
    Some(value & (u64::MAX >> (66 - 8 * length)))
}

#[cfg(test)]
mod tests {
    use federation_testkit::fixtures;
    use proptest::prelude::*;

    use super::*;

    /// All datagrams of a stream that arrives in parts of this size.
    fn decode(stream: &[u8], part: usize) -> io::Result<Vec<Bytes>> {
        let mut capsules = Capsules::default();
        let mut buffer = BytesMut::new();
        let mut found = Vec::new();

        for part in stream.chunks(part) {
            buffer.extend_from_slice(part);
            while let Some(datagram) = capsules.decode(&mut buffer)? {
                found.push(datagram);
            }

            assert!(
                buffer.len() <= MAX_DATAGRAM + 16,
                "{} bytes are buffered",
                buffer.len()
            );
        }

        Ok(found)
    }

    #[test]
    fn datagrams_are_read_as_they_were_written() {
        let sent =
            [0, 1, 62, 63, 64, 1_200, 16_382, 16_383, MAX_DATAGRAM].map(|size| vec![7; size]);
        let stream: Vec<u8> = sent.iter().flat_map(|datagram| encode(datagram)).collect();
        for part in [1, 1_000, stream.len()] {
            assert_eq!(decode(&stream, part).unwrap(), sent);
        }
    }

    #[test]
    fn only_datagrams_without_extensions_are_read() {
        let unknown_type = [&[0x17, 0x44, 0x00][..], &[9; 0x400]].concat();
        let unknown_context = [0, 3, 2, 8, 8];
        let stream = [&unknown_type[..], &unknown_context, &encode(b"known")].concat();
        assert_eq!(decode(&stream, 100).unwrap(), ["known"]);
        assert!(
            decode(&[0, 0x80, 0x10, 0, 0], 9).is_err(),
            "longer than a datagram can be"
        );

        // A capsule of the greatest length, of which little arrives.
        let endless = [&[0x17, 0xff][..], &[0xff; 200_000]].concat();
        assert_eq!(decode(&endless, 50_000).unwrap(), Vec::<Bytes>::new());
    }

    proptest! {
        #[test]
        fn any_stream_is_read_without_a_panic(stream in proptest::collection::vec(any::<u8>(), 0..200)) {
            let whole = decode(&stream, 200);
            let parts = decode(&stream, 1);
            prop_assert_eq!(whole.ok(), parts.ok());
        }
    }

    #[test]
    fn capsule_is_that_of_the_previous_release() {
        let capsule = encode(b"query");
        fixtures::assert_unchanged("datagram-capsule.bin", &capsule);
        assert_eq!(decode(&capsule, 1).unwrap(), ["query"]);
    }
}
