//! RateLimitPolicies that limit no request.

use agent_objects::source_state::Reason;
use agent_objects::{FieldPath, Kind, LocalObjects, ObjectKey, Resource};
use agent_policy::{RateLimitPolicy, Selection};
use federation_model::spelling::{nearest, suggestion};

use super::Checker;

pub(super) fn check(
    objects: &LocalObjects,
    check: &mut impl FnMut(&'static Resource, &ObjectKey, &dyn Fn(&mut Checker<'_>)),
) {
    for (key, policy) in &objects.rate_limit_policies {
        check(
            &RateLimitPolicy::RESOURCE,
            key,
            &|checker| match &policy.selection {
                Selection::Pods(selector) if selector.is_empty() => {
                    checker.namespace_with_proxies()
                }
                Selection::Pods(selector) => checker.selection(selector),
                Selection::Gateways(gateways) | Selection::Attached { gateways, .. } => {
                    checker.target_gateways(gateways);
                }
            },
        );
    }
}

impl Checker<'_> {
    fn namespace_with_proxies(&mut self) {
        let Some(pods) = &self.inventory.pods else {
            return;
        };

        if !pods
            .iter()
            .any(|(namespace, _)| self.reaches(self.key, namespace.as_str()))
        {
            let message = format!("no pod of the namespace {} has a proxy", self.key.namespace);
            self.warn(
                Reason::SelectsNothing,
                FieldPath::of(&["metadata", "namespace"]),
                message,
            );
        }
    }

    fn target_gateways(&mut self, names: &[String]) {
        // Files need not contain the Gateways.
        if self.inventory.pods.is_none() {
            return;
        }

        let gateways = self
            .objects
            .gateways
            .keys()
            .filter(|key| key.namespace == self.key.namespace);
        let gateways: Vec<&str> = gateways.map(|key| &*key.name).collect();
        for name in names
            .iter()
            .filter(|name| !gateways.contains(&name.as_str()))
        {
            let similar = suggestion(nearest(name, gateways.iter().copied()));
            let message = format!("there is no Gateway {name} in this namespace{similar}");
            self.warn(
                Reason::SelectsNothing,
                FieldPath::of(&["spec", "targetRefs"]),
                message,
            );
        }
    }
}
