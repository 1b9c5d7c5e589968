//! Runs the controller core directly on the store of the fake API server.

use std::cell::RefCell;
use std::collections::{BTreeMap, BTreeSet};
use std::net::IpAddr;
use std::sync::Arc;

use k8s_openapi::apimachinery::pkg::apis::meta::v1::Time;
use serde_json::Value;

use crate::render::render;
use crate::testing::Store;
use crate::{
    Action, DesiredObjects, Input, ObservedObjects, Reconciler, Rejections, desired_objects, diff,
    metadata, names, unmanaged_objects,
};

thread_local! {
    /// It sees all rounds of a test, and all cases of a property.
    static RECONCILER: RefCell<Reconciler> = RefCell::default();
}

/// Compares all objects, and checks that the [`Reconciler`] has the same result.
pub(super) fn decide(input: &Input, observed: &ObservedObjects) -> (DesiredObjects, Vec<Action>) {
    let desired = desired_objects(input, observed);
    let actions = diff(&desired, observed);
    let by_object = |actions: &[Action]| {
        let mut actions = actions.to_vec();
        actions.sort_by_key(Action::object);
        actions
    };

    RECONCILER.with_borrow_mut(|reconciler| {
        reconciler.update(&Arc::new(input.clone()), observed, Rejections::new());
        assert_eq!(reconciler.desired(), &desired);
        assert_eq!(by_object(reconciler.missing_writes()), by_object(&actions));

        let unmanaged = unmanaged_objects(&desired, observed);
        assert_eq!(reconciler.unmanaged(), &BTreeSet::from_iter(unmanaged));
    });

    (desired, actions)
}

impl Store {
    /// Creates an object as another client.
    pub(crate) fn put(&mut self, value: Value) {
        let meta = &value["metadata"];
        let kind = value["kind"].as_str().unwrap();
        let name = meta["name"].as_str().unwrap();
        let key = match meta["namespace"].as_str() {
            Some(namespace) => format!("{kind} {namespace}/{name}"),
            None => format!("{kind} {name}"),
        };
        self.insert(&key, value);
    }

    /// Changes an object as another client.
    pub(crate) fn edit(&mut self, key: &str, edit: impl FnOnce(&mut Value)) {
        assert!(self.objects.contains_key(key), "there is no {key}");
        self.change(key, edit);
    }

    /// Runs one round of the controller.
    pub(crate) fn reconcile_once(
        &mut self,
        input: &Input,
        now: &str,
    ) -> (DesiredObjects, Vec<Action>) {
        let observed = self.observe();
        let (desired, actions) = decide(input, &observed);
        self.apply_actions(&actions, &observed, now);
        (desired, actions)
    }

    /// Runs rounds until no action is left. Returns the number of rounds with actions.
    pub(crate) fn reconcile(&mut self, input: &Input) -> usize {
        for round in 0..8 {
            let (_, actions) = self.reconcile_once(input, "2026-01-01T00:00:00Z");
            if actions.is_empty() {
                return round;
            }
        }

        panic!(
            "actions are left: {:#?}",
            self.reconcile_once(input, "2026-01-01T00:00:00Z").1
        );
    }

    pub(crate) fn apply_actions(
        &mut self,
        actions: &[Action],
        observed: &ObservedObjects,
        now: &str,
    ) {
        let now = Time(now.parse().unwrap());

        for action in actions {
            let key = action.object().to_string();

            if let Some(patch) = render(action, observed, &now) {
                validate(&patch.body);
                self.apply(
                    &patch.object.to_string(),
                    names::FIELD_MANAGER,
                    patch.status,
                    patch.body,
                );
            } else {
                let Action::Delete { uid, .. } = action else {
                    panic!("{action:?} has no body")
                };

                assert!(
                    self.get(&key)
                        .is_none_or(|live| live["metadata"]["uid"] == *uid),
                    "{key}"
                );

                self.delete(&key);
            }
        }
    }
}

/// Panics if a real API server would reject the body.
fn validate(body: &Value) {
    for (key, value) in body["metadata"]["labels"].as_object().into_iter().flatten() {
        let label = BTreeMap::from([(key.clone(), value.as_str().unwrap().to_owned())]);
        let marker = key == names::DIRECT
            || key == names::FAILOVER_ENDPOINTS
            || (key == names::MANAGED_BY && value == names::MANAGED_BY_VALUE);
        assert!(
            marker || metadata::importable_labels(&label) == label,
            "{key}: {value}"
        );
    }

    let list = |value: &Value| value.as_array().cloned().unwrap_or_default();
    let (ports, endpoints) = match body["kind"].as_str() {
        Some("Service") => (list(&body["spec"]["ports"]), vec![]),
        Some("EndpointSlice") => (list(&body["ports"]), list(&body["endpoints"])),
        _ => return,
    };

    let names: BTreeSet<&str> = ports
        .iter()
        .filter_map(|port| port["name"].as_str())
        .collect();

    assert_eq!(
        names.len(),
        ports.len(),
        "port names must be unique: {body}"
    );
    assert!(endpoints.len() <= 1_000, "{}", endpoints.len());

    for address in endpoints
        .iter()
        .flat_map(|endpoint| list(&endpoint["addresses"]))
    {
        let address: IpAddr = address.as_str().unwrap().parse().unwrap();
        assert!(
            !address.is_loopback() && !address.is_unspecified(),
            "{address}"
        );
    }
}
