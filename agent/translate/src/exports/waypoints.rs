//! Finds the exports to which the waypoints of other clusters may route. Sidecars and east-west
//! gateways see only the identity of the waypoint, so their policies must not treat it better than
//! any of its clients.

use std::collections::{BTreeMap, BTreeSet};

use agent_exports::local::{LocalExport, LocalView};
use agent_ir::Workloads;
use agent_policy::{AuthorizationPolicy, PolicyTarget, SecurityPolicies, Truth};
use federation_model::ServiceId;

use crate::security::shared::export_label;

pub(super) fn open_exports(
    view: &LocalView,
    policies: &SecurityPolicies,
    workloads: &Workloads,
) -> BTreeSet<ServiceId> {
    let open = view
        .exports
        .iter()
        .filter(|(_, own)| !can_favor_waypoints(own, policies, workloads));
    open.map(|(id, _)| id.clone()).collect()
}

/// Any policy of a Service counts, because that Service can have the same pods.
fn can_favor_waypoints(
    own: &LocalExport,
    policies: &SecurityPolicies,
    workloads: &Workloads,
) -> bool {
    let home = &own.source.namespace;

    // Any namespace can register a virtual machine at an address.
    let pods = own.backends.iter().map(|backend| {
        let pod = workloads
            .at(backend.address.ip())
            .filter(|pod| !pod.is_machine() || pod.namespace == *home);
        pod.map(|pod| (&pod.namespace, &pod.labels))
    });

    pods.collect::<BTreeSet<_>>().into_iter().any(|pod| {
        let applies = |policy: &AuthorizationPolicy| {
            let labels: Option<BTreeMap<_, _>> = pod.map(|(_, labels)| {
                BTreeMap::clone(labels)
                    .into_iter()
                    .chain([export_label(&own.source)])
                    .collect()
            });

            !policy.selection.services().is_empty()
                || policy
                    .selection
                    .includes(PolicyTarget::Pod(labels.as_ref()))
                    != Truth::False
        };

        let namespaces = [home]
            .into_iter()
            .chain(pod.map(|(namespace, _)| namespace));

        namespaces
            .flat_map(|namespace| {
                policies
                    .in_scope(&policies.rules, namespace)
                    .chain(policies.shared_in(namespace))
            })
            .any(|(_, _, policy)| policy.can_favor_waypoints() && applies(policy))
    })
}
