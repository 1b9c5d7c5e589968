//! The keys and values of the engine, and their encoding in sled.

use std::collections::BTreeMap;
use std::io;
use std::sync::Arc;

use super::value_files::{FileValue, ValueFiles};
use super::{EngineError, Tree};

/// First byte of a record that contains its value.
const INLINE: u8 = 0;
/// First byte of a record that contains the location of its value.
const IN_FILE: u8 = 1;

/// The content of an engine.
pub(super) type Records = BTreeMap<Key, Value>;
/// New values; `None` removes the key.
pub(super) type Changes = BTreeMap<Key, Option<Value>>;

/// A key in a tree.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Key {
    pub(super) tree: Tree,
    pub(super) name: Vec<u8>,
}

/// A value. Cheap to clone.
#[derive(Debug, Clone)]
pub(super) enum Value {
    /// It is small, or not flushed yet.
    Memory(Arc<[u8]>),
    File(FileValue),
}

impl Key {
    pub(super) fn encode(&self) -> Vec<u8> {
        let prefix = match self.tree {
            Tree::Meta => b"m",
            Tree::Log => b"l",
            Tree::Snapshot => b"s",
        };
        [prefix, self.name.as_slice()].concat()
    }

    pub(super) fn decode(bytes: &[u8]) -> Option<Self> {
        let (prefix, name) = bytes.split_first()?;
        let tree = match prefix {
            b'm' => Tree::Meta,
            b'l' => Tree::Log,
            b's' => Tree::Snapshot,
            _ => return None,
        };

        Some(Self {
            tree,
            name: name.to_vec(),
        })
    }
}

impl Value {
    pub(super) fn encode(&self) -> io::Result<Vec<u8>> {
        match self {
            Self::Memory(bytes) => Ok([&[INLINE], &**bytes].concat()),
            Self::File(value) => {
                let mut bytes = vec![IN_FILE];
                rmp_serde::encode::write(&mut bytes, &value.location).map_err(io::Error::other)?;
                Ok(bytes)
            }
        }
    }

    /// `None` if the record is damaged, or its file is missing.
    pub(super) fn decode(bytes: &[u8], files: &ValueFiles) -> Option<Self> {
        match bytes.split_first()? {
            (&INLINE, value) => Some(Self::Memory(value.into())),
            (&IN_FILE, location) => files
                .find(rmp_serde::from_slice(location).ok()?)
                .map(Self::File),
            _ => None,
        }
    }

    pub(super) fn read(&self) -> Result<Vec<u8>, EngineError> {
        match self {
            Self::Memory(bytes) => Ok(bytes.to_vec()),
            Self::File(value) => Ok(value.read()?),
        }
    }

    pub(super) fn bytes_in_memory(&self) -> u64 {
        match self {
            Self::Memory(bytes) => bytes.len() as u64,
            Self::File(_) => 0,
        }
    }

    /// The number of its file.
    pub(super) fn file(&self) -> Option<u64> {
        match self {
            Self::Memory(_) => None,
            Self::File(value) => Some(value.location.file),
        }
    }
}
