//! Prints xDS resources in a form that resembles YAML.

use std::collections::BTreeMap;
use std::sync::{Arc, LazyLock, Mutex};

use agent_xds::resource::Resource;
use protox::prost_reflect::{DescriptorPool, DynamicMessage, Kind, ReflectMessage, Value as Field};
use serde_json::{Map, Value, json};

/// Values up to this length stay on one line.
const WIDTH: usize = 200;

static ENVOY_API: LazyLock<DescriptorPool> = LazyLock::new(|| {
    let directory = concat!(env!("CARGO_MANIFEST_DIR"), "/../envoy-api/proto");
    let files = std::fs::read_dir(directory)
        .unwrap()
        .map(|file| file.unwrap().path());

    protox::Compiler::new([directory])
        .unwrap()
        .open_files(files)
        .unwrap()
        .descriptor_pool()
});

/// Decodes a resource. Most are the same in all cases.
pub(super) fn resource(Resource { version, body }: &Resource) -> Arc<Value> {
    static DECODED: Mutex<BTreeMap<Arc<str>, Arc<Value>>> = Mutex::new(BTreeMap::new());
    let mut decoded = DECODED.lock().unwrap();
    Arc::clone(
        decoded
            .entry(Arc::clone(version))
            .or_insert_with(|| unpack(&body.type_url, &body.value).into()),
    )
}

/// Decodes a packed message, and those in it.
fn unpack(type_url: &str, bytes: &[u8]) -> Value {
    let descriptor = ENVOY_API
        .get_message_by_name(type_url.rsplit('/').next().unwrap())
        .unwrap();
    message(&DynamicMessage::decode(descriptor, bytes).unwrap())
}

fn message(message: &DynamicMessage) -> Value {
    let get = |name| message.get_field_by_name(name).unwrap();

    match message
        .descriptor()
        .full_name()
        .strip_prefix("google.protobuf.")
    {
        Some("Any") => unpack(
            get("type_url").as_str().unwrap(),
            get("value").as_bytes().unwrap(),
        ),
        Some("BoolValue" | "UInt32Value" | "UInt64Value" | "DoubleValue") => {
            field(&get("value"), &Kind::Bool)
        }
        _ => sorted(
            message
                .fields()
                .map(|(name, value)| (name.name().to_owned(), field(value, &name.kind()))),
        ),
    }
}

fn sorted(fields: impl Iterator<Item = (String, Value)>) -> Value {
    let mut fields: Map<_, _> = fields.collect();
    fields.sort_keys();
    fields.into()
}

fn field(value: &Field, kind: &Kind) -> Value {
    match value {
        Field::Bool(value) => json!(value),
        Field::I32(value) => json!(value),
        Field::I64(value) => json!(value),
        Field::U32(value) => json!(value),
        Field::U64(value) => json!(value),
        Field::F32(value) => json!(value),
        Field::F64(value) => json!(value),
        // The first line stands for a Lua script.
        Field::String(value) if value.starts_with("-- ") => json!(value.lines().next()),
        Field::String(value) => json!(value),
        Field::Bytes(value) => json!(String::from_utf8_lossy(value)),
        Field::EnumNumber(number) => {
            json!(kind.as_enum().unwrap().get_value(*number).unwrap().name())
        }
        Field::Message(value) => message(value),
        Field::List(items) => items.iter().map(|item| field(item, kind)).collect(),
        Field::Map(map) => sorted(
            map.iter()
                .map(|(key, value)| (key.as_str().unwrap().to_owned(), field(value, kind))),
        ),
    }
}

/// Prints a value with its name. The names of nested single fields are joined with dots.
pub(super) fn print(name: &str, value: &Value, depth: usize) -> String {
    let indent = "  ".repeat(depth);
    let line = value.to_string().replace('"', "").replace(',', ", ");
    let children: Vec<(String, &Value)> = match value {
        Value::Object(fields) if line.len() > WIDTH => fields
            .iter()
            .map(|(name, value)| (name.clone(), value))
            .collect(),
        Value::Array(items) if line.len() > WIDTH => items
            .iter()
            .enumerate()
            .map(|(index, item)| (index.to_string(), item))
            .collect(),
        _ => return format!("{indent}{name}: {line}\n"),
    };

    if let [(child, value)] = children.as_slice() {
        return print(&format!("{name}.{child}"), value, depth);
    }

    let children: String = children
        .iter()
        .map(|(name, value)| print(name, value, depth + 1))
        .collect();
    format!("{indent}{name}:\n{children}")
}
