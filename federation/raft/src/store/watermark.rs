//! The log's watermark: the vote and the last log entry that are known to be on disk.
//!
//! The storage engine takes unreadable data at the end of its file for an unfinished write and
//! ignores it. After a power failure that is correct. After damage, acknowledged entries or a vote
//! would be lost unnoticed, so the store compares them with the watermark. The watermark is written
//! after a flush, so it never exceeds what is on disk. It is synced before the acknowledgment, so
//! it covers all acknowledged writes.

use std::io;

use super::engine::RandomAccessFile;
use crate::types::Vote;

/// Distance between the two slots in bytes. They are written in turn, each in its own sector, so
/// that one of them is always intact.
const SLOT: u64 = 512;
/// Encoded length in bytes: sequence, term, node id, last index and the committed flag. A checksum
/// follows.
const LENGTH: usize = 8 * 4 + 1;

/// What a flush has made durable.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub(super) struct Watermark {
    /// The last vote.
    pub(super) vote: Vote,
    /// Index of the last log entry; zero if the log is empty.
    pub(super) last: u64,
}

/// The open watermark file.
#[derive(Debug)]
pub(super) struct WatermarkFile {
    file: Box<dyn RandomAccessFile>,
    sequence: u64,
    watermark: Watermark,
}

impl WatermarkFile {
    /// Reads `file`. An empty file is accepted, and initialized, only if `create` is set.
    pub(super) fn open(file: Box<dyn RandomAccessFile>, create: bool) -> io::Result<Self> {
        let read = |slot: u64| {
            let mut bytes = [0; LENGTH + 4];
            // A new file has only one slot.
            file.read_at(&mut bytes, slot * SLOT)
                .ok()
                .and_then(|()| decode(&bytes))
        };

        let found = [read(0), read(1)]
            .into_iter()
            .flatten()
            .max_by_key(|(sequence, _)| *sequence);

        let (sequence, watermark) = match found {
            Some(found) => found,
            None if create => {
                let empty = Watermark::default();
                file.write_at(&encode(0, &empty), 0)?;
                (0, empty)
            }
            None => {
                return Err(io::Error::new(
                    io::ErrorKind::InvalidData,
                    "neither of its two records is intact",
                ));
            }
        };

        // Also for a watermark that a killed process has left in the kernel's cache.
        file.sync()?;

        Ok(Self {
            file,
            sequence,
            watermark,
        })
    }

    /// The last watermark written.
    pub(super) fn watermark(&self) -> Watermark {
        self.watermark
    }

    /// Writes `watermark` durably.
    pub(super) fn write(&mut self, watermark: Watermark) -> io::Result<()> {
        if watermark == self.watermark {
            return Ok(());
        }

        let sequence = self.sequence + 1;
        self.file
            .write_at(&encode(sequence, &watermark), (sequence % 2) * SLOT)?;
        self.file.sync()?;
        self.sequence = sequence;
        self.watermark = watermark;
        Ok(())
    }
}

fn encode(sequence: u64, watermark: &Watermark) -> Vec<u8> {
    let Vote {
        leader_id,
        committed,
    } = watermark.vote;

    let numbers = [sequence, leader_id.term, leader_id.node_id, watermark.last];
    let mut bytes: Vec<u8> = numbers
        .iter()
        .flat_map(|number| number.to_be_bytes())
        .collect();
    bytes.push(committed.into());

    let checksum = crc32fast::hash(&bytes);
    bytes.extend(checksum.to_be_bytes());
    bytes
}

/// Decodes a slot. `None` if its checksum does not match.
fn decode(bytes: &[u8]) -> Option<(u64, Watermark)> {
    let (fields, checksum) = bytes.split_at_checked(LENGTH)?;
    if crc32fast::hash(fields).to_be_bytes() != checksum {
        return None;
    }

    let (numbers, committed) = fields.split_at_checked(LENGTH - 1)?;
    let mut numbers = numbers.chunks_exact(8).map(|number| {
        number
            .iter()
            .fold(0, |all, byte| (all << 8) | u64::from(*byte))
    });

    let sequence = numbers.next()?;
    let term = numbers.next()?;
    let node = numbers.next()?;
    let last = numbers.next()?;
    let vote = Vote {
        committed: committed == [1],
        ..Vote::new(term, node)
    };
    Some((sequence, Watermark { vote, last }))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::store::engine::{Directory, Disk};

    fn watermark(last: u64) -> Watermark {
        Watermark {
            vote: Vote::new_committed(7, 3),
            last,
        }
    }

    #[test]
    fn watermark_file_survives_a_torn_write() {
        let dir = tempfile::tempdir().unwrap();
        let disk = Directory::open(dir.path().to_owned()).unwrap();
        let open = |create| {
            disk.watermark_file(create)
                .and_then(|file| WatermarkFile::open(file, create))
        };
        assert!(open(false).is_err(), "the file is missing");

        let mut file = open(true).unwrap();
        assert_eq!(file.watermark(), Watermark::default());
        assert_eq!(open(false).unwrap().watermark(), Watermark::default());

        for last in [4, 5] {
            file.write(watermark(last)).unwrap();
        }

        assert_eq!(open(false).unwrap().watermark(), watermark(5));

        // The second watermark is in the first slot.
        file.file.write_at(&[9], 3).unwrap();
        assert_eq!(open(false).unwrap().watermark(), watermark(4));

        file.file.write_at(&[9], SLOT + 3).unwrap();
        let error = open(false).unwrap_err();
        assert_eq!(error.kind(), io::ErrorKind::InvalidData);
    }

    #[test]
    fn checksum_detects_every_flipped_bit() {
        let good = encode(9, &watermark(77));
        assert_eq!(decode(&good), Some((9, watermark(77))));
        for bit in 0..good.len() * 8 {
            let mut bad = good.clone();
            bad[bit / 8] ^= 1 << (bit % 8);
            assert_eq!(decode(&bad), None, "bit {bit}");
        }
    }
}
