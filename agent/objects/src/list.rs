//! Lists with a limit.

use std::fmt;
use std::marker::PhantomData;

use serde::Deserialize;
use serde::de::{Deserializer, Error, SeqAccess, Visitor};

use crate::{FieldPath, Finding};

/// A list of at most `MAX` entries. Reading stops there: an entry such as `{}` needs much more
/// memory than text.
#[derive(Debug)]
pub(crate) struct List<T, const MAX: usize>(pub(crate) Vec<T>);

impl<T, const MAX: usize> Default for List<T, MAX> {
    fn default() -> Self {
        Self(Vec::new())
    }
}

impl<'de, T: Deserialize<'de>, const MAX: usize> Deserialize<'de> for List<T, MAX> {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        deserializer.deserialize_seq(ListVisitor(PhantomData))
    }
}

/// Reads a [`List`] into a `Vec`, for `deserialize_with`.
pub(crate) fn vec<'de, D: Deserializer<'de>, T: Deserialize<'de>, const MAX: usize>(
    deserializer: D,
) -> Result<Vec<T>, D::Error> {
    List::<T, MAX>::deserialize(deserializer).map(|List(entries)| entries)
}

/// Converts the entries of the list at `path`. The first error gets the path of its entry.
pub(crate) fn convert_each<T, U>(
    path: &[&str],
    entries: Vec<T>,
    convert: impl Fn(T) -> Result<U, Finding>,
) -> Result<Vec<U>, Finding> {
    entries
        .into_iter()
        .enumerate()
        .map(|(index, entry)| {
            convert(entry).map_err(|finding| finding.below(FieldPath::of(path).index(index)))
        })
        .collect()
}

struct ListVisitor<T, const MAX: usize>(PhantomData<T>);

impl<'de, T: Deserialize<'de>, const MAX: usize> Visitor<'de> for ListVisitor<T, MAX> {
    type Value = List<T, MAX>;

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("a list")
    }

    fn visit_seq<A: SeqAccess<'de>>(self, mut entries: A) -> Result<Self::Value, A::Error> {
        let mut list = Vec::new();
        while let Some(entry) = entries.next_element()? {
            if list.len() == MAX {
                return Err(A::Error::custom(format_args!(
                    "has more than {MAX} entries"
                )));
            }
            list.push(entry);
        }

        Ok(List(list))
    }
}
