//! Policies for HTTP and waypoints on ports without a declared protocol. There, the first bytes of
//! a client decide whether a proxy reads HTTP.

use std::collections::BTreeMap;
use std::num::NonZeroU16;
use std::sync::Arc;

use agent_objects::source_state::Reason;
use agent_objects::{FieldPath, Kind, LocalObjects, ObjectKey, Resource};
use agent_policy::{
    AuthorizationPolicy, Domain, RateLimitPolicy, RequestAuthentication, Selection, USE_WAYPOINT,
    matches_labels,
};
use federation_model::{AppProtocol, ServiceId};
use k8s_openapi::api::core::v1::Service;

use super::{Checker, Inventory};

const NEXT_STEP: &str = "set its appProtocol to http, grpc or tcp";

/// The first port of a Service without a declared protocol.
struct UndeclaredPort<'a> {
    service: &'a ServiceId,
    port: NonZeroU16,
    /// The labels of the endpoints whose sidecar or waypoint reads HTTP.
    pods: Vec<&'a BTreeMap<String, String>>,
    has_waypoint: bool,
}

fn undeclared_ports(inventory: &Inventory) -> Vec<UndeclaredPort<'_>> {
    let ports = inventory
        .endpoints
        .iter()
        .filter_map(|(service, endpoints)| {
            let entry = inventory.catalog.get(Domain::Cluster, service)?;
            let (port, _) = entry
                .tcp
                .iter()
                .find(|(_, app)| **app == AppProtocol::Undeclared)?;

            let mut found = UndeclaredPort {
                service,
                port: *port,
                pods: Vec::new(),
                has_waypoint: false,
            };

            for labels in endpoints.iter().filter(|labels| !labels.is_empty()) {
                let is_ambient = inventory
                    .ambient
                    .contains_key(&(service.namespace.clone(), Arc::clone(labels)));
                if !is_ambient || labels.contains_key(USE_WAYPOINT) {
                    found.pods.push(labels);
                    found.has_waypoint |= is_ambient;
                }
            }

            Some(found)
        });

    ports.collect()
}

impl Checker<'_> {
    fn needs_declared_protocol(
        &mut self,
        ports: &[UndeclaredPort<'_>],
        selection: &Selection,
        effect: &str,
    ) {
        let Selection::Pods(selector) = selection else {
            return;
        };

        let selected = ports.iter().find(|UndeclaredPort { service, pods, .. }| {
            self.reaches(self.key, service.namespace.as_str())
                && pods.iter().any(|labels| matches_labels(selector, labels))
        });

        if let Some(UndeclaredPort { service, port, .. }) = selected {
            let message = format!(
                "port {port} of Service {service} declares no protocol, so a connection that is not detected as HTTP {effect}; {NEXT_STEP}"
            );
            self.warn(
                Reason::UndeclaredProtocol,
                FieldPath::of(&["spec"]),
                message,
            );
        }
    }
}

pub(super) fn check(
    objects: &LocalObjects,
    inventory: &Inventory,
    check: &mut impl FnMut(&'static Resource, &ObjectKey, &dyn Fn(&mut Checker<'_>)),
) {
    let ports = undeclared_ports(inventory);
    for UndeclaredPort { service, port, .. } in ports.iter().filter(|port| port.has_waypoint) {
        let message = format!(
            "port {port} declares no protocol, so a connection that is not detected as HTTP avoids the waypoint; {NEXT_STEP}"
        );

        check(&Service::RESOURCE, &ObjectKey::from(*service), &|checker| {
            checker.warn(
                Reason::UndeclaredProtocol,
                FieldPath::of(&["spec", "ports"]),
                &message,
            );
        });
    }

    let mut check_policy = |kind, key, selection, effect| {
        check(kind, key, &|checker| {
            checker.needs_declared_protocol(&ports, selection, effect)
        });
    };

    for (key, policy) in &objects.authorization_policies {
        if policy.can_deny() && policy.is_about_requests() {
            let effect = "is denied if it could carry a denied request";
            check_policy(
                &AuthorizationPolicy::RESOURCE,
                key,
                &policy.selection,
                effect,
            );
        }
    }

    for (key, policy) in &objects.request_authentications {
        check_policy(
            &RequestAuthentication::RESOURCE,
            key,
            &policy.selection,
            "fails",
        );
    }

    for (key, policy) in &objects.rate_limit_policies {
        check_policy(&RateLimitPolicy::RESOURCE, key, &policy.selection, "fails");
    }
}
