//! The bytes of a resource. Protobuf merges concatenated messages, so resources can share a large
//! part, such as a list of endpoints.

use std::ops::Deref;
use std::sync::{Arc, OnceLock};

use prost::Message;
use prost_types::Any;
use sha2::{Digest, Sha256};

/// A packed message. Clones share the content.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Body(Arc<Parts>);

#[derive(Debug, Default)]
struct Parts {
    head: Any,
    tail: Option<Tail>,
    /// Both together, if a reader has borrowed them.
    joined: OnceLock<Box<Any>>,
}

/// The fields that several messages have in common, with their hash.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct Tail(Arc<([u8; 32], Vec<u8>)>);

impl Tail {
    pub(crate) fn new(message: &impl Message) -> Self {
        let bytes = message.encode_to_vec();
        Self(Arc::new((Sha256::digest(&bytes).into(), bytes)))
    }

    pub(super) fn digest(&self) -> [u8; 32] {
        self.0.0
    }
}

impl Body {
    pub(super) fn new(type_url: String, value: Vec<u8>, tail: Option<Tail>) -> Self {
        Self(Arc::new(Parts {
            head: Any { type_url, value },
            tail,
            joined: OnceLock::new(),
        }))
    }

    /// A copy for a response. Unlike a borrowed message, the resource does not keep it.
    pub fn to_any(&self) -> Any {
        let mut any = self.0.head.clone();
        if let Some(Tail(tail)) = &self.0.tail {
            any.value.extend_from_slice(&tail.1);
        }
        any
    }
}

impl Deref for Body {
    type Target = Any;

    fn deref(&self) -> &Any {
        match self.0.tail {
            Some(_) => self.0.joined.get_or_init(|| self.to_any().into()),
            None => &self.0.head,
        }
    }
}

impl PartialEq for Parts {
    fn eq(&self, other: &Self) -> bool {
        self.head == other.head && self.tail == other.tail
    }
}

impl Eq for Parts {}
