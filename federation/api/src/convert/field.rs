//! Converts and checks single fields. Errors contain the field name.

use std::collections::BTreeMap;
use std::net::{IpAddr, SocketAddr};
use std::num::NonZeroU16;
use std::str::FromStr;

use super::{ConvertError, Problem};

type Result<T> = std::result::Result<T, ConvertError>;

/// Parses a text.
pub fn parse<T>(field: &str, text: &str) -> Result<T>
where
    T: FromStr,
    Problem: From<T::Err>,
{
    text.parse()
        .map_err(|e: T::Err| ConvertError::new(field, e))
}

/// Parses a text; an empty one means absent.
pub fn optional<T>(field: &str, text: &str) -> Result<Option<T>>
where
    T: FromStr,
    Problem: From<T::Err>,
{
    if text.is_empty() {
        Ok(None)
    } else {
        parse(field, text).map(Some)
    }
}

/// Requires a field to be present.
pub fn required<T>(field: &str, part: Option<T>) -> Result<T> {
    part.ok_or_else(|| ConvertError::new(field, Problem::Missing))
}

/// Converts a required message field.
pub fn nested<W, T: TryFrom<W, Error = ConvertError>>(field: &str, part: Option<W>) -> Result<T> {
    required(field, part)?
        .try_into()
        .map_err(|e: ConvertError| e.under(field))
}

/// Converts a list of at most `max` elements.
pub fn list<W, T, C>(
    field: &str,
    items: Vec<W>,
    max: usize,
    convert: impl Fn(W) -> Result<T>,
) -> Result<C>
where
    C: FromIterator<T>,
{
    if items.len() > max {
        return Err(ConvertError::new(
            field,
            Problem::TooMany {
                given: items.len(),
                max,
            },
        ));
    }

    let element =
        |(index, item)| convert(item).map_err(|e| e.under(format_args!("{field}[{index}]")));
    items.into_iter().enumerate().map(element).collect()
}

/// Converts a list of at most `max` elements into a map. Rejects duplicate keys.
pub fn map<W, K: Ord, V>(
    field: &str,
    items: Vec<W>,
    max: usize,
    convert: impl Fn(W) -> Result<(K, V)>,
) -> Result<BTreeMap<K, V>> {
    let entries: Vec<(K, V)> = list(field, items, max, convert)?;

    let mut map = BTreeMap::new();
    for (index, (key, value)) in entries.into_iter().enumerate() {
        if map.insert(key, value).is_some() {
            return Err(ConvertError::new(
                format!("{field}[{index}]"),
                Problem::Duplicate,
            ));
        }
    }

    Ok(map)
}

/// Parses a list of at most `max` texts.
pub fn texts<T, C>(field: &str, items: Vec<String>, max: usize) -> Result<C>
where
    T: FromStr,
    Problem: From<T::Err>,
    C: FromIterator<T>,
{
    list(field, items, max, |text| parse("", &text))
}

/// Checks that a text has at most `max` bytes.
pub fn bounded(field: &str, text: String, max: usize) -> Result<String> {
    if text.len() > max {
        return Err(ConvertError::new(
            field,
            Problem::TooLong {
                given: text.len(),
                max,
            },
        ));
    }

    Ok(text)
}

/// Parses an IP address. `T` may restrict the family.
pub fn ip<T: FromStr + Into<IpAddr>>(field: &str, text: &str) -> Result<T> {
    text.parse()
        .map_err(|_| ConvertError::new(field, Problem::IpAddress))
}

/// Parses `ip:port`. The port must not be zero.
pub fn socket_address(field: &str, text: &str) -> Result<SocketAddr> {
    match text.parse::<SocketAddr>() {
        Ok(address) if address.port() != 0 => Ok(address),
        _ => Err(ConvertError::new(field, Problem::SocketAddress)),
    }
}

/// Checks that a number is between `min` and `max`, inclusive.
pub fn range(field: &str, given: u32, min: u32, max: u32) -> Result<u32> {
    if (min..=max).contains(&given) {
        return Ok(given);
    }

    let given = given.into();
    let min = min.into();
    let max = max.into();
    Err(ConvertError::new(
        field,
        Problem::OutOfRange { given, min, max },
    ))
}

/// Converts a port number.
pub fn port(field: &str, given: u32) -> Result<NonZeroU16> {
    let out_of_range = || Problem::OutOfRange {
        given: given.into(),
        min: 1,
        max: u16::MAX.into(),
    };
    let port = u16::try_from(given).ok().and_then(NonZeroU16::new);
    port.ok_or_else(|| ConvertError::new(field, out_of_range()))
}

/// Converts an enum value. Zero is "unspecified" in all enums and counts as missing.
pub fn variant<W: TryFrom<i32>>(field: &str, raw: i32) -> Result<W> {
    if raw == 0 {
        return Err(ConvertError::new(field, Problem::Missing));
    }
    W::try_from(raw).map_err(|_| ConvertError::new(field, Problem::UnknownValue(raw)))
}

/// Formats an optional value; an absent one as an empty text.
pub fn text_or_empty<T: ToString>(value: Option<&T>) -> String {
    value.map(T::to_string).unwrap_or_default()
}
