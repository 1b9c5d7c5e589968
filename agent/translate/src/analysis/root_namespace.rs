//! Security policies and Telemetries that would reach further in Istio than they do here.

use std::sync::Arc;

use agent_objects::source_state::{Problem, Reason, Severity};
use agent_objects::{
    FieldPath, IstioGateway, Kind, LocalObjects, ObjectKey, PeerAuthentication, Resource,
};
use agent_policy::Truth;
use agent_policy::telemetry::Telemetry;
use agent_policy::{
    AuthorizationPolicy, GatewayTarget, ISTIO_ROOT, PolicyTarget, RequestAuthentication, Selection,
    gateway_labels,
};

use crate::MeshSettings;
use crate::ingress::istio::is_shared;

pub(super) fn check(objects: &LocalObjects, settings: &MeshSettings) -> Vec<Problem> {
    let MeshSettings {
        root, semantics, ..
    } = settings;

    let shared = || {
        objects
            .istio_gateways
            .iter()
            .filter(|(key, gateway)| is_shared(key, gateway, settings))
    };

    let mesh_wide = Selection::Pods([].into());
    let peers = objects
        .peer_authentications
        .iter()
        .filter(|(_, policy)| policy.selector.is_empty());

    let peers = peers.map(|(key, _)| (&PeerAuthentication::RESOURCE, key, &mesh_wide));
    let access = objects
        .authorization_policies
        .iter()
        .map(|(key, policy)| (&AuthorizationPolicy::RESOURCE, key, &policy.selection));

    let tokens = objects
        .request_authentications
        .iter()
        .map(|(key, policy)| (&RequestAuthentication::RESOURCE, key, &policy.selection));
    let telemetries = objects
        .telemetries
        .iter()
        .filter(|(_, telemetry)| telemetry.has_no_selector());
    let telemetries = telemetries.map(|(key, _)| (&Telemetry::RESOURCE, key, &mesh_wide));

    let finding = |(kind, key, selection): (&'static Resource, &ObjectKey, &Selection)| {
        let message = match selection {
            Selection::Pods(_) if *key.namespace == *ISTIO_ROOT => format!(
                "applies only to {ISTIO_ROOT}, which is not a root namespace; add it to the chart value sidecars.rootNamespaces"
            ),
            _ if !semantics.gateways().selects_existing_pods && selects_any(shared().map(|(_, gateway)| gateway), selection) => {
                "selects an Istio Gateway, which runs in the system namespace; move the policy to a root namespace".to_owned()
            }
            _ => return None,
        };

        let field = FieldPath::of(&["metadata", "namespace"]);
        Some(Problem::in_field(
            Severity::Warning,
            Reason::NotRootNamespace,
            kind,
            key.clone(),
            field,
            message,
        ))
    };

    peers
        .chain(access)
        .chain(tokens)
        .chain(telemetries)
        .filter(|(_, key, _)| !root.contains(&key.namespace))
        .filter_map(finding)
        .collect()
}

/// Whether the labels of a selector match the pods of an Istio Gateway.
pub(super) fn selects_istio_gateway(objects: &LocalObjects, selection: &Selection) -> bool {
    selects_any(objects.istio_gateways.values(), selection)
}

fn selects_any<'a>(
    gateways: impl Iterator<Item = &'a Arc<IstioGateway>>,
    selection: &Selection,
) -> bool {
    let mut gateways =
        gateways.map(|gateway| GatewayTarget::new(&gateway_labels(&gateway.selector), [].into()));
    selection.labels().is_some_and(|labels| !labels.is_empty())
        && gateways
            .any(|gateway| selection.includes(PolicyTarget::Gateway(&gateway)) == Truth::True)
}
