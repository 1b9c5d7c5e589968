//! Deletes the values of release 0.5 that the chart rejects. The chart has their list. Pure.

use serde::Deserialize;
use serde_json::Value;

use super::helm::chart_file;

#[derive(Deserialize)]
struct RemovedValue {
    /// As in `--set`.
    key: String,
    /// Absent if each value of the key is removed.
    value: Option<Value>,
}

/// Stored values, without those that the chart rejects. Where the default then needs a choice of the
/// operator, the chart finds that in the cluster, and stops.
pub(crate) fn migrate(mut values: Value) -> Value {
    let list = chart_file("files/removed-values.yaml");
    let list: Vec<RemovedValue> = serde_saphyr::from_str(list).unwrap_or_default();

    for removed in list {
        let pointer = format!("/{}", removed.key.replace('.', "/"));
        if let Some((parent, name)) = pointer.rsplit_once('/')
            && let Some(Value::Object(parent)) = values.pointer_mut(parent)
            && (removed.value.is_none() || parent.get(name) == removed.value.as_ref())
        {
            parent.remove(name);
        }
    }
    values
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn migration_deletes_only_removed_values() {
        let stored = json!({
            "compatibilityVersion": 0.3,
            "podVips": false,
            "imports": {"addresses": "clusterIP", "keepVips": false, "preferZone": "auto", "direct": true},
            "server": {"drainsAreLastResort": false, "maxOfflineDays": 90},
            "sidecars": {"clientAddress": "pod"},
            "ambient": {"clientAddress": "fixed"},
        });
        let migrated = json!({
            "podVips": false,
            "imports": {"direct": true},
            "server": {"maxOfflineDays": 90},
            "sidecars": {},
            "ambient": {"clientAddress": "fixed"},
        });

        assert_eq!(migrate(stored), migrated);
        assert_eq!(migrate(Value::Null), Value::Null);
    }
}
