//! Lua scripts in the bootstrap.

use serde_json::{Value, json};

/// The configuration of a filter. The script has no comments, because it is part of each pod.
pub(super) fn config(constants: &str, script: &str) -> Value {
    let code: Vec<&str> = script
        .lines()
        .map(str::trim)
        .filter(|line| !line.is_empty() && !line.starts_with("--"))
        .collect();
    json!({ "default_source_code": { "inline_string": format!("{constants} {}", code.join(" ")) } })
}

/// A string literal. The text stays text, for Lua and for the variables of Kubernetes.
pub(super) fn quote(text: &str) -> String {
    let escape = |byte: u8| {
        if byte.is_ascii_alphanumeric() || byte == b'/' {
            char::from(byte).to_string()
        } else {
            format!("\\{byte:03}")
        }
    };
    format!("'{}'", text.bytes().map(escape).collect::<String>())
}
