//! The warnings with which `kubectl label` lists what the labels do to each Service.

use std::collections::BTreeMap;

use agent_objects::service_labels::preview::{Failovers, ServicePreview, preview};
use agent_objects::service_labels::{LabelInventory, reads_key};
use serde_json::Value;

/// The API server cuts the warnings of a response that exceed 4,096 characters together. The rest
/// is for the prefixes and for other warnings.
const MAX_CHARACTERS: usize = 3_200;
const ENDS_FAILOVER: &str = "this change ends a failover in progress, so its connections will fail";

/// A change of a Namespace or a Service that is under review.
#[derive(Debug, Clone, Copy)]
pub(super) struct Change<'a> {
    pub(super) object: &'a Value,
    pub(super) old: Option<&'a Value>,
    pub(super) is_dry_run: bool,
}

impl Change<'_> {
    /// Tools apply unchanged objects all the time, and would repeat the list each time.
    pub(super) fn needs_preview(self) -> bool {
        let kind = self.object.get("kind").and_then(Value::as_str);
        let has_new_labels = labels(Some(self.object)) != labels(self.old);
        matches!(kind, Some("Namespace" | "Service")) && (has_new_labels || self.is_dry_run)
    }

    /// One warning for each group of Services with the same result. The surprising ones are first.
    pub(super) fn warnings(self, before: &LabelInventory, failovers: &Failovers) -> Vec<String> {
        let mut after = before.clone();
        let services = after.add_object(self.object);
        after.update();

        to_warnings(&preview(before, &after, &services, failovers))
    }
}

fn labels(object: Option<&Value>) -> Vec<(&String, &Value)> {
    let labels = object.and_then(|it| it.pointer("/metadata/labels")?.as_object());
    let entries = labels.into_iter().flatten();
    entries.filter(|(key, _)| reads_key(key)).collect()
}

/// The order of the warnings.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Rank {
    EndsFailover,
    Limited,
    Ordinary,
}

fn to_warnings(previews: &[ServicePreview]) -> Vec<String> {
    let mut groups: BTreeMap<(Rank, &str), Vec<&str>> = BTreeMap::new();
    for preview in previews {
        let name = preview.service.name.as_str();
        if preview.ends_failover {
            let group = (Rank::EndsFailover, ENDS_FAILOVER);
            groups.entry(group).or_default().push(name);
        }

        let rank = if preview.exported && preview.fails_over {
            Rank::Ordinary
        } else {
            Rank::Limited
        };
        let group = (rank, preview.description.as_str());
        groups.entry(group).or_default().push(name);
    }

    // Each group gets its description, so only names are left out.
    let descriptions: usize = groups.keys().map(|(_, text)| text.len()).sum();
    let mut budget = MAX_CHARACTERS.saturating_sub(descriptions);
    let mut is_complete = true;

    let mut warnings = Vec::new();
    for ((_, description), names) in groups {
        let mut listed = Vec::new();
        for name in &names {
            let Some(rest) = budget.checked_sub(name.len() + ", ".len()) else {
                break;
            };
            budget = rest;
            listed.push((*name).to_owned());
        }

        if listed.len() < names.len() {
            listed.push(format!("{} more", names.len() - listed.len()));
            is_complete = false;
        }

        let kind = if names.len() == 1 {
            "Service"
        } else {
            "Services"
        };
        warnings.push(format!("{kind} {}: {description}", listed.join(", ")));
    }

    if !is_complete {
        let advice =
            "`isthmus analyze --live` with the manifest of the namespace lists all Services";
        warnings.push(advice.to_owned());
    }
    warnings
}

#[cfg(test)]
mod tests {
    use agent_objects::service_labels::ExportByLabel;
    use serde_json::json;

    use super::*;

    fn namespace(labels: Value) -> Value {
        json!({"apiVersion": "v1", "kind": "Namespace", "metadata": {"name": "shop", "labels": labels}})
    }

    fn labeled() -> Value {
        namespace(json!({"isthmus.dev/export": "true", "isthmus.dev/cluster-local": "failover"}))
    }

    fn inventory(services: &[(&str, u16)]) -> LabelInventory {
        let mut inventory = LabelInventory::default();
        inventory.settings.export_by_label = ExportByLabel::Namespaces;
        for (name, port) in services {
            inventory.add_object(&json!({
                "apiVersion": "v1", "kind": "Service", "metadata": {"namespace": "shop", "name": name},
                "spec": {"selector": {"app": name}, "ports": [{"port": port}]},
            }));
        }
        inventory.update();
        inventory
    }

    fn change<'a>(old: &'a Value, object: &'a Value) -> Change<'a> {
        Change {
            object,
            old: Some(old),
            is_dry_run: false,
        }
    }

    #[test]
    fn new_labels_list_each_service_with_its_reason() {
        let before = inventory(&[("cart", 80), ("db", 5432), ("web", 80)]);
        let [old, new] = [namespace(json!({})), labeled()];

        assert!(change(&old, &new).needs_preview());
        assert!(!change(&new, &new).needs_preview());
        assert_eq!(
            change(&old, &new).warnings(&before, &Failovers::default()),
            [
                "Service db: not exported, and does not fail over, because the Service has the port \
                 of a data store or broker, so it inherits no label of its namespace",
                "Services cart, web: exported, and fails over",
            ]
        );
    }

    #[test]
    fn removed_label_names_the_failovers_that_it_ends() {
        let mut before = inventory(&[("cart", 80), ("pay", 80), ("web", 80)]);
        before.add_object(&labeled());
        let failovers = Failovers {
            outgoing: ["shop/cart".parse().unwrap()].into(),
            incoming: ["shop/pay".parse().unwrap()].into(),
        };

        for (remaining, ended) in [
            (json!({}), "Services cart, pay"),
            (json!({"isthmus.dev/export": "true"}), "Service cart"),
            (
                json!({"isthmus.dev/cluster-local": "failover"}),
                "Service pay",
            ),
        ] {
            let warnings = change(&labeled(), &namespace(remaining)).warnings(&before, &failovers);
            assert_eq!(warnings[0], format!("{ended}: {ENDS_FAILOVER}"));
        }
    }

    #[test]
    fn warnings_of_a_large_namespace_fit_into_a_response() {
        let names: Vec<String> = (0..500).map(|number| format!("service-{number}")).collect();
        let mut services: Vec<_> = names.iter().map(|name| (name.as_str(), 80)).collect();
        services.push(("zoo", 2181));

        let warnings = change(&namespace(json!({})), &labeled())
            .warnings(&inventory(&services), &Failovers::default());

        assert!(warnings.concat().len() < 4_096);
        assert!(warnings[0].starts_with("Service zoo: not exported"));
        assert!(warnings[1].contains(" more: exported"), "{warnings:?}");
        assert!(warnings[2].contains("isthmus analyze --live"));
    }
}
