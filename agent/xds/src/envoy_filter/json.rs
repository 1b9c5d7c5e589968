//! Configurations whose schema only Envoy knows. It gets them as JSON, in a `TypedStruct`.

use std::sync::LazyLock;

use agent_envoy_api::DESCRIPTORS;
use agent_envoy_api::xds::r#type::v3::TypedStruct;
use agent_policy::envoy_filter::Extension;
use prost::Name;
use prost_reflect::{DescriptorPool, DynamicMessage};
use prost_types::value::Kind;
use prost_types::{Any, ListValue, Struct};
use serde_json::{Map, Value};

use crate::common::messages::any;

static POOL: LazyLock<DescriptorPool> =
    LazyLock::new(|| DescriptorPool::decode(DESCRIPTORS).expect("the descriptors are generated"));

pub(super) fn pack(type_url: &str, config: &Value) -> Any {
    any(&TypedStruct {
        type_url: type_url.to_owned(),
        value: config.as_object().map(to_struct),
    })
}

/// The type of a configuration, whether it is JSON or not.
pub(super) fn type_of(config: &Any) -> String {
    config
        .to_msg::<TypedStruct>()
        .map_or_else(|_| config.type_url.clone(), |packed| packed.type_url)
}

/// Merges fields into one of the agent's messages.
pub(super) fn merge_into(message: &mut Any, patches: &[&Extension]) {
    if let Some(mut merged) = patches.first().and_then(|_| to_json(message)) {
        patches
            .iter()
            .for_each(|patch| merge(&mut merged, &patch.config));

        // Envoy rejects a limit for one header above that for all.
        if let Some(all) = merged.get("maxRequestHeadersKb").and_then(Value::as_u64)
            && let Some(Value::Object(http2)) = merged.get_mut("http2ProtocolOptions")
        {
            http2.retain(|name, one| name != "maxHeaderFieldSizeKb" || one.as_u64() <= Some(all));
        }

        *message = pack(&message.type_url, &merged);
    }
}

/// `None` if the JSON does not fit the agent's definition of the message.
pub(super) fn decode<M: Name + Default>(json: &Value) -> Option<M> {
    DynamicMessage::deserialize(POOL.get_message_by_name(&M::full_name())?, json)
        .ok()?
        .transcode_to()
        .ok()
}

fn to_json(message: &Any) -> Option<Value> {
    let descriptor = POOL.get_message_by_name(message.type_url.rsplit('/').next()?)?;
    serde_json::to_value(DynamicMessage::decode(descriptor, message.value.as_slice()).ok()?).ok()
}

/// As protobuf merges: lists are appended. `max_headers` and `maxHeaders` are the same field.
fn merge(target: &mut Value, patch: &Value) {
    let spelling = |name: &str| name.replace('_', "").to_ascii_lowercase();

    match (target, patch) {
        (_, Value::Null) => {}
        (Value::Object(fields), Value::Object(changes)) => {
            for (name, change) in changes {
                let name = fields
                    .keys()
                    .find(|known| spelling(known) == spelling(name))
                    .unwrap_or(name)
                    .clone();
                merge(fields.entry(name).or_insert(Value::Null), change);
            }
        }
        (Value::Array(items), Value::Array(more)) => items.extend(more.iter().cloned()),
        (target, patch) => target.clone_from(patch),
    }
}

fn to_struct(fields: &Map<String, Value>) -> Struct {
    Struct {
        fields: fields
            .iter()
            .map(|(name, value)| (name.clone(), to_value(value)))
            .collect(),
    }
}

fn to_value(value: &Value) -> prost_types::Value {
    match value {
        Value::Null => Kind::NullValue(0),
        Value::Bool(value) => Kind::BoolValue(*value),
        Value::Number(number) => Kind::NumberValue(number.as_f64().unwrap_or_default()),
        Value::String(text) => Kind::StringValue(text.clone()),
        Value::Array(items) => Kind::ListValue(ListValue {
            values: items.iter().map(to_value).collect(),
        }),
        Value::Object(fields) => Kind::StructValue(to_struct(fields)),
    }
    .into()
}
