mod bookinfo;
mod destination_rules;
mod envoy_filters;
mod gateways;
mod invalid;
mod routes;
mod service_entries;
mod sidecars;

use serde_json::{Value, json};

use crate::{Document, Finding, Kind, Verdict};

/// Decodes an object of the namespace `shop` as both sources do, which must agree.
fn decode<K: Kind + PartialEq + std::fmt::Debug>(spec: &Value) -> Result<K, String> {
    let object = json!({ "metadata": { "namespace": "shop", "name": "a" }, "spec": spec });
    let document = Document::from_value(&object).unwrap();
    let from_file = crate::decode::<K>(&document);
    let text = object.to_string();
    assert_eq!(
        crate::decode(&Document::from_json(document.key().clone(), &text)),
        from_file
    );

    let prefix = |finding: &Finding| {
        if finding.verdict == Verdict::Unused {
            "ignored: "
        } else {
            ""
        }
    };
    from_file.map_err(|finding| format!("{}{finding}", prefix(&finding)))
}
