//! Removes secrets from resources and logs. Pure. In doubt, it removes too much.

use std::sync::LazyLock;

use regex::Regex;
use serde_json::{Map, Value};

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

/// The fields in the `spec` of a custom resource whose texts stay. A text stays only if this list has each field on its path, so a new field
/// or the patch of an EnvoyFilter cannot leak.
const KEPT_FIELDS: &str = "\
    accessLogging action address addresses allowedRegions allowedRoutes appProtocol applyTo audiences authority backendRef backendRefs \
    caCertificateRefs certificateRefs clusters configPatches connectTimeout connectionPool consistentHash context credentialName \
    credentialNames delay delegate destination distribute egress endpoints exact exportTo failover failoverPriority fault filters fixedDelay \
    from gatewayClassName gateways group host hostname hostnames hosts http idleTimeout ingress ipBlocks ipFamilies ips issuer jwtRules \
    kind kinds limits listeners loadBalancer localityLbSetting location match matches method methods metrics mirror mirrors mode mtls name \
    namespace namespaces notHosts notIpBlocks notMethods notNamespaces notPaths notPorts notPrincipals operation order outboundTrafficPolicy \
    outlierDetection parentRefs patch path paths perTryTimeout port portLevelSettings ports prefix principals protocol provider providers \
    regex remoteIpBlocks request requestMirror resolution retries retryOn rewrite route rules scope sectionName servers service \
    serviceAccount serviceAccounts services sessionAffinity simple sni sniHosts source subjectAltNames subset subsets targetRef targetRefs \
    tcp timeout timeouts tls to tracing trafficPolicy type uri";
/// Maps of labels, or of settings by port. Their texts stay.
const KEPT_MAPS: [&str; 6] =
    ["labels", "selector", "workloadSelector", "sourceLabels", "matchLabels", "portLevelMtls"];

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
            if is_custom_resource(fields)
                && let Some(spec) = fields.get_mut("spec")
            {
                keep_listed_fields(spec, true);
            }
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

/// The API groups of Kubernetes itself have no dot, except for some that end in `.k8s.io`.
fn is_custom_resource(fields: &Map<String, Value>) -> bool {
    let group = fields.get("apiVersion").and_then(Value::as_str).unwrap_or_default();
    group.contains('.') && (!group.contains(".k8s.io") || group.starts_with("gateway."))
}

/// `is_listed`: whether the list has each field above the value.
fn keep_listed_fields(value: &mut Value, is_listed: bool) {
    match value {
        Value::String(text) if !is_listed => REDACTED.clone_into(text),
        Value::Array(items) => items.iter_mut().for_each(|item| keep_listed_fields(item, is_listed)),
        Value::Object(fields) => {
            // The path of an HTTPRoute is in a field with the name `value`.
            let is_path =
                fields.get("value").and_then(Value::as_str).is_some_and(|text| text.starts_with('/'));
            for (key, field) in fields {
                let is_kept = KEPT_MAPS.contains(&key.as_str()) || (is_path && key == "value");
                // `redact_value` keeps only the names in the free fields.
                if !(is_listed && (is_kept || FREE_FIELDS.contains(&key.as_str()))) {
                    keep_listed_fields(field, is_listed && KEPT_FIELDS.split(' ').any(|kept| kept == key));
                }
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
    fn custom_resources_keep_only_listed_fields() {
        let lua = json!({"name": "PLANTED", "typed_config": {"inline_code": "h:headers():add('x-key', 'PLANTED')", "labels": {"a": "PLANTED"}}});
        let spec = json!({
            "workloadSelector": {"labels": {"app": "web"}},
            "configPatches": [{"applyTo": "HTTP_FILTER", "patch": {"operation": "INSERT_FIRST", "value": lua}}],
            "rules": [{"matches": [{"path": {"value": "/cart"}, "headers": [{"name": "x-user", "value": "/PLANTED"}]}]}],
            "newField": {"host": "PLANTED"},
        });
        let redacted =
            redact(&json!([{"apiVersion": "networking.istio.io/v1alpha3", "spec": spec}]).to_string());
        assert!(!redacted.contains("PLANTED"), "{redacted}");
        for kept in ["web", "HTTP_FILTER", "INSERT_FIRST", "inline_code", "/cart", "x-user"] {
            assert!(redacted.contains(kept), "{kept}: {redacted}");
        }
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
