//! Finds the end of one direction of TLS in the tunnel of an HTTP proxy, which does not forward a
//! half-close.

/// Replaces the FIN. It follows a complete record, and no record begins with it (RFC 8446 section
/// 5.1).
pub const END_MARK: u8 = 0;

/// A position in a sequence of TLS records.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub enum RecordPosition {
    /// Before a record.
    #[default]
    Boundary,
    /// In the header, which ends with the length.
    Header {
        /// The number of missing bytes.
        missing: u8,
        /// The last two bytes.
        length: u16,
    },
    /// In the body, with this number of missing bytes.
    Body(u16),
    /// After the [`END_MARK`].
    End,
}

impl RecordPosition {
    /// The position after the first bytes of a connection.
    pub fn after(data: &[u8]) -> Self {
        let mut position = Self::default();
        position.advance(data);
        position
    }

    /// Moves over `data`, and returns the number of bytes before the [`END_MARK`].
    pub fn advance(&mut self, data: &[u8]) -> usize {
        let mut offset: usize = 0;
        while let Some(&byte) = data.get(offset) {
            let (next, step) = match *self {
                Self::End => break,
                Self::Boundary if byte == END_MARK => (Self::End, 0),
                Self::Boundary => (
                    Self::Header {
                        missing: 4,
                        length: 0,
                    },
                    1,
                ),
                Self::Header { missing, length } => {
                    let length = length << 8 | u16::from(byte);
                    match missing.saturating_sub(1) {
                        0 => (Self::in_body(length), 1),
                        missing => (Self::Header { missing, length }, 1),
                    }
                }
                Self::Body(missing) => {
                    let step = u16::try_from(data.len().saturating_sub(offset))
                        .unwrap_or(u16::MAX)
                        .min(missing);
                    (Self::in_body(missing.saturating_sub(step)), step)
                }
            };

            *self = next;
            offset = offset.saturating_add(step.into());
        }

        offset
    }

    fn in_body(missing: u16) -> Self {
        if missing == 0 {
            Self::Boundary
        } else {
            Self::Body(missing)
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_zero_between_records_is_the_end() {
        let records = [
            &[22, 3, 1, 1, 2][..],
            &[0; 258],
            &[23, 3, 3, 0, 0],
            &[23, 3, 3, 0, 1, 0],
        ]
        .concat();

        let sent = [&records[..], &[END_MARK, 23]].concat();
        for size in 1..=sent.len() {
            let mut position = RecordPosition::default();
            let before_mark: usize = sent.chunks(size).map(|chunk| position.advance(chunk)).sum();
            assert_eq!(
                (before_mark, position),
                (records.len(), RecordPosition::End),
                "{size}"
            );
        }

        assert_eq!(RecordPosition::after(&records), RecordPosition::Boundary);
        assert_eq!(
            RecordPosition::after(&records[..10]),
            RecordPosition::Body(253)
        );
    }
}
