//! Policies that a node proxy cannot enforce as they are written.

use agent_objects::source_state::Reason;
use agent_objects::{FieldPath, Kind, LocalObjects, ObjectKey, Resource};
use agent_policy::{
    AuthorizationPolicy, RateLimitPolicy, RequestAuthentication, Selection, USE_WAYPOINT, matches_labels,
};

use super::Checker;

impl Checker<'_> {
    fn needs_http(&mut self, selection: &Selection, effect: &str) {
        let Selection::Pods(selector) = selection else { return };
        let mut pods = self.inventory.ambient.iter();
        if let Some((namespace, _)) = pods.find(|(namespace, labels)| {
            self.reaches(self.key, namespace.as_str())
                && matches_labels(selector, labels)
                && !labels.contains_key(USE_WAYPOINT)
        }) {
            let message = format!(
                "selects ambient pods in {namespace}, whose node proxy does not read HTTP: it denies {effect}; give these pods a waypoint or a sidecar"
            );
            self.warn(Reason::NotHttp, FieldPath::of(&["spec"]), message);
        }
    }
}

pub(super) fn check(
    objects: &LocalObjects,
    check: &mut impl FnMut(&'static Resource, &ObjectKey, &dyn Fn(&mut Checker<'_>)),
) {
    let mut needs_http =
        |kind, key, selection, effect| check(kind, key, &|checker| checker.needs_http(selection, effect));
    for (key, policy) in objects
        .authorization_policies
        .iter()
        .filter(|(_, policy)| policy.can_deny() && policy.is_about_requests())
    {
        needs_http(
            &AuthorizationPolicy::RESOURCE,
            key,
            &policy.selection,
            "connections that could carry a denied request",
        );
    }
    let effect = "connections to all ports that are not declared as TCP";
    for (key, policy) in &objects.request_authentications {
        needs_http(&RequestAuthentication::RESOURCE, key, &policy.selection, effect);
    }
    for (key, policy) in &objects.rate_limit_policies {
        needs_http(&RateLimitPolicy::RESOURCE, key, &policy.selection, effect);
    }
}
