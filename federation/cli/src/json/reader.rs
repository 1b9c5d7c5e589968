//! Decodes JSON into structs. As in Go, null reads as the empty value of its type. Fields of the
//! type `Value` keep their nulls, with which Helm removes a default.

use serde::de::value::{MapDeserializer, SeqDeserializer};
use serde::de::{DeserializeOwned, IntoDeserializer, Visitor};
use serde::{Deserializer, forward_to_deserialize_any};
use serde_json::{Error, Value};

/// The error names the field that has another type.
pub(crate) fn decode<T: DeserializeOwned>(value: &Value) -> Result<T, String> {
    let reader = Reader {
        value,
        is_lossy: false,
    };
    serde_path_to_error::deserialize(reader).map_err(|error| error.to_string())
}

/// Also reads a field of another type as empty. It is for documents of any kind or release, such as
/// the files of `migrate`. `T` needs `#[serde(default)]`, and `u64` for its numbers.
pub(crate) fn decode_lossy<T: DeserializeOwned + Default>(value: &Value) -> T {
    let reader = Reader {
        value,
        is_lossy: true,
    };
    T::deserialize(reader).unwrap_or_default()
}

#[derive(Clone, Copy)]
struct Reader<'a> {
    value: &'a Value,
    is_lossy: bool,
}

impl Reader<'_> {
    /// Whether the value may stand for the empty value of another type.
    fn may_be_empty(self) -> bool {
        self.is_lossy || self.value.is_null()
    }
}

impl<'a> IntoDeserializer<'a, Error> for Reader<'a> {
    type Deserializer = Self;

    fn into_deserializer(self) -> Self {
        self
    }
}

impl<'a> Deserializer<'a> for Reader<'a> {
    type Error = Error;

    fn deserialize_any<V: Visitor<'a>>(self, visitor: V) -> Result<V::Value, Error> {
        self.value.deserialize_any(visitor)
    }

    fn deserialize_ignored_any<V: Visitor<'a>>(self, visitor: V) -> Result<V::Value, Error> {
        visitor.visit_unit()
    }

    fn deserialize_bool<V: Visitor<'a>>(self, visitor: V) -> Result<V::Value, Error> {
        if self.may_be_empty() {
            return visitor.visit_bool(self.value.as_bool().unwrap_or_default());
        }
        self.value.deserialize_bool(visitor)
    }

    fn deserialize_u64<V: Visitor<'a>>(self, visitor: V) -> Result<V::Value, Error> {
        if self.may_be_empty() {
            return visitor.visit_u64(self.value.as_u64().unwrap_or_default());
        }
        self.value.deserialize_u64(visitor)
    }

    fn deserialize_string<V: Visitor<'a>>(self, visitor: V) -> Result<V::Value, Error> {
        if self.may_be_empty() {
            return visitor.visit_str(self.value.as_str().unwrap_or_default());
        }
        self.value.deserialize_string(visitor)
    }

    fn deserialize_option<V: Visitor<'a>>(self, visitor: V) -> Result<V::Value, Error> {
        if self.value.is_null() {
            return visitor.visit_none();
        }
        visitor.visit_some(self)
    }

    fn deserialize_newtype_struct<V: Visitor<'a>>(
        self,
        _name: &'static str,
        visitor: V,
    ) -> Result<V::Value, Error> {
        visitor.visit_newtype_struct(self)
    }

    fn deserialize_seq<V: Visitor<'a>>(self, visitor: V) -> Result<V::Value, Error> {
        if !self.value.is_array() && !self.may_be_empty() {
            return Err(serde::de::Error::custom("expected a list"));
        }

        let items = self.value.as_array().into_iter().flatten();
        let items: Vec<_> = items.map(|value| Self { value, ..self }).collect();
        visitor.visit_seq(SeqDeserializer::new(items.into_iter()))
    }

    fn deserialize_map<V: Visitor<'a>>(self, visitor: V) -> Result<V::Value, Error> {
        if !self.value.is_object() && !self.may_be_empty() {
            return Err(serde::de::Error::custom("expected a map"));
        }

        let entries = self.value.as_object().into_iter().flatten();
        let entries: Vec<_> = entries
            .map(|(key, value)| (key.as_str(), Self { value, ..self }))
            .collect();
        visitor.visit_map(MapDeserializer::new(entries.into_iter()))
    }

    fn deserialize_struct<V: Visitor<'a>>(
        self,
        _name: &'static str,
        _fields: &'static [&'static str],
        visitor: V,
    ) -> Result<V::Value, Error> {
        self.deserialize_map(visitor)
    }

    forward_to_deserialize_any! {
        <V: Visitor<'a>>
        i8 i16 i32 i64 u8 u16 u32 f32 f64 char str bytes byte_buf unit unit_struct
        tuple tuple_struct enum identifier
    }
}
