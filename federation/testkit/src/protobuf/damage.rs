//! Damages messages.

use federation_api::convert::ConvertError;
use proptest::prelude::*;
use proptest::sample::Index;
use prost::Message;

/// One way to damage an encoding.
#[derive(Debug, Clone)]
pub enum Damage {
    Set(Index, u8),
    Insert(Index, u8),
    Remove(Index),
    Truncate(Index),
    Repeat(Index, Index),
}

pub fn damages() -> impl Strategy<Value = Vec<Damage>> {
    let damage = prop_oneof![
        (any::<Index>(), any::<u8>()).prop_map(|(at, byte)| Damage::Set(at, byte)),
        (any::<Index>(), any::<u8>()).prop_map(|(at, byte)| Damage::Insert(at, byte)),
        any::<Index>().prop_map(Damage::Remove),
        any::<Index>().prop_map(Damage::Truncate),
        (any::<Index>(), any::<Index>()).prop_map(|(from, to)| Damage::Repeat(from, to)),
    ];
    proptest::collection::vec(damage, 1..4)
}

pub fn damaged(message: &impl Message, damages: &[Damage]) -> Vec<u8> {
    let mut bytes = message.encode_to_vec();
    for damage in damages {
        if bytes.is_empty() {
            break;
        }

        let len = bytes.len();

        match damage {
            Damage::Set(at, byte) => bytes[at.index(len)] = *byte,
            Damage::Insert(at, byte) => bytes.insert(at.index(len), *byte),
            Damage::Remove(at) => drop(bytes.remove(at.index(len))),
            Damage::Truncate(at) => bytes.truncate(at.index(len)),
            Damage::Repeat(from, to) => {
                let one = from.index(len);
                let other = to.index(len);
                let from = one.min(other);
                let to = one.max(other);
                let again = bytes[from..to].to_vec();
                bytes.extend(again);
            }
        }
    }

    bytes
}

/// The error of converting a changed message, or an empty text.
pub fn error_after<W, T>(valid: W, change: impl FnOnce(&mut W)) -> String
where
    T: TryFrom<W, Error = ConvertError>,
{
    let mut message = valid;
    change(&mut message);
    T::try_from(message)
        .err()
        .map(|e| e.to_string())
        .unwrap_or_default()
}
