//! Removes secrets from resources and logs. Pure. In doubt, it removes too much.

use std::sync::LazyLock;

use regex::Regex;
use serde_json::Value;

const REDACTED: &str = "REDACTED";
/// Fields whose texts users choose freely, and often fill with credentials. Their keys and names stay.
const FREE_FIELDS: [&str; 12] = [
    "env",
    "annotations",
    "exportedAnnotations",
    "headers",
    "withoutHeaders",
    "queryParams",
    "requestHeaderModifier",
    "responseHeaderModifier",
    "when",
    "jwks",
    "body",
    "binaryData",
];

/// The first group of each pattern stays.
static PATTERNS: LazyLock<Vec<Regex>> = LazyLock::new(|| {
    let patterns = [
        r"(?s)()-----BEGIN [A-Z ]*PRIVATE KEY-----.*?(?:-----END [A-Z ]*PRIVATE KEY-----|\z)",
        r"()isthmus1\.[a-z0-9-]+\.[\w.-]+",
        r"()eyJ[\w-]+\.[\w-]+\.[\w-]*",
        r"(?i)((?:bearer|basic) +)[\w.~+/=-]{8,}",
        r"(://)[^/\s@]+@",
        r#"(https?://[^\s"?]+\?)[^\s"]+"#,
        r#"(?i)((?:password|passwd|secret|token|api[_-]?key|credentials?)\\?"?(?:=|\s*=\s*|:)\\?"?)[^\s"\\,&]+"#,
    ];
    patterns.iter().filter_map(|pattern| Regex::new(pattern).ok()).collect()
});

/// Redacts a JSON document, or else any other text.
pub(super) fn redact(content: &str) -> String {
    match serde_json::from_str(content) {
        Ok(mut document) => {
            redact_value(&mut document, false);
            format!("{document:#}\n")
        }
        Err(_) => redact_text(content),
    }
}

fn redact_text(text: &str) -> String {
    PATTERNS.iter().fold(text.to_owned(), |text, pattern| {
        pattern.replace_all(&text, format!("${{1}}{REDACTED}")).into_owned()
    })
}

fn redact_value(value: &mut Value, is_free: bool) {
    match value {
        Value::String(text) => *text = if is_free { REDACTED.to_owned() } else { redact_text(text) },
        Value::Array(items) => items.iter_mut().for_each(|item| redact_value(item, is_free)),
        Value::Object(fields) => {
            fields.remove("managedFields");
            // `name` and `key` label the entries of lists, unless they are the names of headers in a map.
            let is_entry =
                ["value", "values", "notValues", "valueFrom"].iter().any(|key| fields.contains_key(*key));
            for (key, field) in fields {
                let is_label =
                    (is_entry && matches!(key.as_str(), "name" | "key")) || key.starts_with("isthmus.dev/");
                redact_value(field, !is_label && (is_free || FREE_FIELDS.contains(&key.as_str())));
            }
        }
        _ => {}
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn secrets_in_logs_are_removed() {
        for line in [
            "-----BEGIN EC PRIVATE KEY-----\nPLANTED\n-----END EC PRIVATE KEY-----",
            "-----BEGIN PRIVATE KEY-----\nPLANTED and cut off",
            "joining with isthmus1.east.PLANTED.00ff",
            "got eyJhbGci.eyJPLANTED.PLANTED",
            "authorization: Bearer PLANTED-1",
            "fetching https://user:PLANTED@example.com/keys",
            "fetching https://example.com/keys?sig=PLANTED",
            r#"level=warn {\"password\":\"PLANTED\"} api_key = "PLANTED" --token=PLANTED"#,
        ] {
            assert!(!redact(line).contains("PLANTED"), "{}", redact(line));
        }
        let harmless = "cannot read the token: spiffe://east.lab/ns/a/sa/b, token_file = \"/etc/token\"";
        assert_eq!(redact(harmless), harmless);
    }

    #[test]
    fn free_fields_of_resources_keep_only_their_names() {
        let resource = json!({
            "metadata": {"name": "web", "annotations": {"kubectl.kubernetes.io/last-applied-configuration": "PLANTED", "isthmus.dev/scope": "east"}},
            "env": [{"name": "HTTPS_PROXY", "value": "PLANTED"}],
            "http": [{"match": [{"headers": {"x-key": {"exact": "PLANTED"}}}], "headers": {"request": {"set": {"name": "PLANTED"}}}}],
            "when": [{"key": "request.headers[x-key]", "values": ["PLANTED"]}],
            "jwtRules": [{"issuer": "shop", "jwks": "PLANTED"}],
        });
        let redacted = redact(&resource.to_string());
        assert!(!redacted.contains("PLANTED"), "{redacted}");
        assert!(
            ["web", "east", "HTTPS_PROXY", "request.headers[x-key]", "shop"]
                .iter()
                .all(|kept| redacted.contains(kept)),
            "{redacted}"
        );
    }
}
