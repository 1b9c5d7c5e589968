//! The status of GatewayClasses, Gateways and ListenerSets.

use std::collections::BTreeMap;
use std::sync::Arc;

use agent_objects::gateway::FrontendValidationMode;
use agent_objects::{
    BackendTlsPolicy, GATEWAY_CONTROLLER, Gateway, GatewayClass, Kind, ListenerSet, ObjectKey,
    ObjectState,
};
use serde_json::{Value, json};

use super::backend_tls::PolicyResult;
use super::listeners::PlannedListener;
use super::{EnvoyState, GatewayAddress, PlannedGateway, PlannedStatus};
use crate::cluster::RouteKey;
use crate::status::conditions::{Cause, Condition};

/// The features of the Gateway API that Gateways have, sorted. The conformance suite tests them.
const FEATURES: &[&str] = &[
    "BackendTLSPolicy",
    "BackendTLSPolicySANValidation",
    "GRPCRoute",
    "GRPCRouteNamedRouteRule",
    "Gateway",
    "GatewayAddressEmpty",
    "GatewayBackendClientCertificate",
    "GatewayFrontendClientCertificateValidation",
    "GatewayFrontendClientCertificateValidationInsecureFallback",
    "GatewayHTTPListenerIsolation",
    "GatewayHTTPSListenerDetectMisdirectedRequests",
    "GatewayInfrastructurePropagation",
    "GatewayPort8080",
    "GatewayStaticAddresses",
    "HTTPRoute",
    "HTTPRoute303RedirectStatusCode",
    "HTTPRoute307RedirectStatusCode",
    "HTTPRoute308RedirectStatusCode",
    "HTTPRouteBackendProtocolH2C",
    "HTTPRouteBackendProtocolWebSocket",
    "HTTPRouteBackendRequestHeaderModification",
    "HTTPRouteBackendTimeout",
    "HTTPRouteCORS",
    "HTTPRouteDestinationPortMatching",
    "HTTPRouteHostRewrite",
    "HTTPRouteMethodMatching",
    "HTTPRouteNamedRouteRule",
    "HTTPRouteParentRefPort",
    "HTTPRoutePathRedirect",
    "HTTPRoutePathRewrite",
    "HTTPRoutePortRedirect",
    "HTTPRouteQueryParamMatching",
    "HTTPRouteRequestMirror",
    "HTTPRouteRequestMultipleMirrors",
    "HTTPRouteRequestPercentageMirror",
    "HTTPRouteRequestTimeout",
    "HTTPRouteResponseHeaderModification",
    "HTTPRouteRetry",
    "HTTPRouteRetryBackendTimeout",
    "HTTPRouteRetryConnectionError",
    "HTTPRouteSchemeRedirect",
    "ListenerSet",
    "ReferenceGrant",
    "TCPRoute",
    "TLSRoute",
    "TLSRouteModeMixed",
    "TLSRouteModeTerminate",
    "UDPRoute",
];

impl PlannedStatus {
    fn new(state: &ObjectState, status: Value) -> Self {
        Self {
            status,
            generation: state.generation,
            known: state.status.clone(),
        }
    }
}

impl EnvoyState {
    /// The state that the status of a Gateway shows.
    pub(super) fn from_status(status: &Value) -> Self {
        let list = |name| {
            status
                .get(name)
                .and_then(Value::as_array)
                .into_iter()
                .flatten()
        };

        let addresses = list("addresses").filter_map(|address| address.get("value")?.as_str());
        let parse = |text: &str| {
            text.parse().map_or_else(
                |_| GatewayAddress::Hostname(text.to_owned()),
                GatewayAddress::Ip,
            )
        };

        Self {
            addresses: addresses.map(parse).collect(),
            is_ready: list("conditions")
                .any(|it| it["type"] == "Programmed" && it["status"] == "True"),
        }
    }
}

pub(super) fn of_class(class: &GatewayClass) -> PlannedStatus {
    let accepted = if class.has_parameters {
        Err(Cause::new(
            "InvalidParameters",
            "parametersRef is not supported",
        ))
    } else {
        Ok(())
    };

    let status = json!({
        "conditions": [Condition::new("Accepted", &accepted).render(class.state.generation)],
        "supportedFeatures": FEATURES.iter().map(|name| json!({ "name": name })).collect::<Vec<_>>(),
    });
    PlannedStatus::new(&class.state, status)
}

/// The status of a Gateway and of its ListenerSets, of which it may not allow all.
pub(super) fn of_gateway(
    (key, gateway): (&ObjectKey, &Gateway),
    [parameters, refs]: [&Result<(), Cause>; 2],
    sets: &[(&ObjectKey, &Arc<ListenerSet>, bool)],
    listeners: &[PlannedListener<'_>],
    state: &EnvoyState,
) -> Vec<(RouteKey, PlannedStatus)> {
    let is_programmed = programmed(gateway, state);
    let mut attached_sets = 0;
    let mut statuses = Vec::new();

    for (set_key, set, is_allowed) in sets {
        let generation = set.state.generation;
        let own: Vec<_> = listeners
            .iter()
            .filter(|listener| listener.owner == ("ListenerSet", set_key))
            .collect();

        let accepted = if !is_allowed {
            Err(Cause::new(
                "NotAllowed",
                "allowedListeners of the Gateway does not select this namespace",
            ))
        } else if !own.iter().any(|listener| listener.is_programmed()) {
            Err(Cause::new("ListenersNotValid", "no listener is valid"))
        } else {
            attached_sets += 1;
            Ok(())
        };

        let conditions = [
            Condition::new("Accepted", &accepted),
            Condition::new(
                "Programmed",
                &accepted.clone().and_then(|()| is_programmed.clone()),
            ),
        ];

        let listeners = own
            .iter()
            .map(|listener| of_listener(listener, &is_programmed, generation));
        let status = json!({
            "conditions": render(&conditions, generation),
            "listeners": listeners.collect::<Vec<_>>(),
        });
        let status = PlannedStatus::new(&set.state, status);
        statuses.push(((&ListenerSet::RESOURCE, (*set_key).clone()), status));
    }

    let generation = gateway.state.generation;
    let accepted = accept(gateway, parameters, listeners);
    let programmed = match &accepted {
        Condition { is_true: false, .. } => {
            Err(Cause::new("Invalid", "the Gateway is not accepted"))
        }
        _ => is_programmed.clone(),
    };

    let mut conditions = vec![
        accepted,
        Condition::new("Programmed", &programmed),
        Condition::new("ResolvedRefs", refs),
    ];
    conditions.extend(unverified_clients(gateway));

    let own = listeners
        .iter()
        .filter(|listener| listener.owner == ("Gateway", key));

    let status = json!({
        "addresses": state.addresses.iter().map(address).collect::<Vec<_>>(),
        "attachedListenerSets": attached_sets,
        "conditions": render(&conditions, generation),
        "listeners": own.map(|listener| of_listener(listener, &is_programmed, generation)).collect::<Vec<_>>(),
    });

    statuses.push((
        (&Gateway::RESOURCE, key.clone()),
        PlannedStatus::new(&gateway.state, status),
    ));
    statuses
}

/// The entries of a BackendTLSPolicy: one for each Gateway with a route to one of its services.
pub(super) fn of_policy(
    policy: &BackendTlsPolicy,
    result: &PolicyResult,
    gateways: &BTreeMap<ObjectKey, PlannedGateway>,
) -> PlannedStatus {
    let conditions = [
        Condition::new("Accepted", &result.accepted),
        Condition::new("ResolvedRefs", &result.refs),
    ];
    let uses = |gateway: &PlannedGateway| !gateway.services.is_disjoint(&result.services);

    let entry = |key: &ObjectKey| {
        let ancestor = json!({
            "group": "gateway.networking.k8s.io", "kind": "Gateway", "namespace": key.namespace, "name": key.name,
        });
        json!({
            "ancestorRef": ancestor,
            "controllerName": GATEWAY_CONTROLLER,
            "conditions": render(&conditions, policy.state.generation),
        })
    };

    let entries = gateways
        .iter()
        .filter(|(_, gateway)| uses(gateway))
        .map(|(key, _)| entry(key));
    PlannedStatus::new(&policy.state, entries.collect())
}

fn render(conditions: &[Condition], generation: i64) -> Vec<Value> {
    conditions
        .iter()
        .map(|condition| condition.render(generation))
        .collect()
}

fn address(address: &GatewayAddress) -> Value {
    match address {
        GatewayAddress::Ip(ip) => json!({ "type": "IPAddress", "value": ip }),
        GatewayAddress::Hostname(name) => json!({ "type": "Hostname", "value": name }),
    }
}

/// Whether clients can connect.
fn programmed(gateway: &Gateway, state: &EnvoyState) -> Result<(), Cause> {
    let mut requested = gateway
        .spec
        .addresses
        .iter()
        .filter_map(|address| address.value.as_ref());

    let is_assigned = |text: &str| {
        text.parse()
            .is_ok_and(|address| state.addresses.contains(&GatewayAddress::Ip(address)))
    };

    if let Some(address) = requested.find(|address| !is_assigned(address)) {
        Err(Cause::new(
            "AddressNotUsable",
            format!(
                "its Service does not have the address {address}; it can request one free address"
            ),
        ))
    } else if state.addresses.is_empty() {
        Err(Cause::new(
            "AddressNotAssigned",
            "its Service has no address yet",
        ))
    } else if !state.is_ready {
        Err(Cause::new("Pending", "none of its pods is ready"))
    } else {
        Ok(())
    }
}

/// A warning, which only Gateways that let clients in without a valid certificate have.
fn unverified_clients(gateway: &Gateway) -> Option<Condition> {
    let mut validations = gateway.spec.tls.frontend.validations();
    let is_true = validations
        .any(|validation| validation.mode == FrontendValidationMode::AllowInsecureFallback);
    if !is_true {
        return None;
    }

    Some(Condition {
        kind: "InsecureFrontendValidationMode",
        is_true,
        reason: "ConfigurationChanged",
        message: "clients can connect without a valid certificate".to_owned(),
    })
}

fn accept(
    gateway: &Gateway,
    parameters: &Result<(), Cause>,
    listeners: &[PlannedListener<'_>],
) -> Condition {
    let rejected =
        |reason, message: &str| Condition::new("Accepted", &Err(Cause::new(reason, message)));
    if parameters.is_err() {
        return Condition::new("Accepted", parameters);
    }

    if gateway
        .spec
        .addresses
        .iter()
        .any(|address| address.kind != "IPAddress")
    {
        return rejected("UnsupportedAddress", "only the type IPAddress is supported");
    }

    let mut invalid = listeners
        .iter()
        .filter(|listener| listener.accepted.is_err())
        .peekable();
    let accepted = Condition::new("Accepted", &Ok(()));
    let Some(first) = invalid.peek() else {
        return accepted;
    };

    let message = format!("listener {} is not valid", first.listener.name);
    let is_true = invalid.count() < listeners.len();
    Condition {
        is_true,
        reason: "ListenersNotValid",
        message,
        ..accepted
    }
}

fn of_listener(
    listener: &PlannedListener<'_>,
    is_programmed: &Result<(), Cause>,
    generation: i64,
) -> Value {
    let programmed = match &listener.accepted {
        Err(cause) => Err(cause.clone()),
        Ok(()) if !listener.is_programmed() => {
            Err(Cause::new("Invalid", "a reference cannot be resolved"))
        }
        Ok(()) => is_programmed.clone(),
    };

    let conflicted = match &listener.accepted {
        Err(Cause { reason, message }) if listener.has_conflict => Condition {
            kind: "Conflicted",
            is_true: true,
            reason,
            message: message.clone(),
        },
        _ => Condition::new("Conflicted", &Err(Cause::new("NoConflicts", ""))),
    };

    let conditions = [
        Condition::new("Accepted", &listener.accepted),
        Condition::new("Programmed", &programmed),
        Condition::new("ResolvedRefs", &listener.refs),
        conflicted,
    ];

    let kinds = listener
        .kinds
        .iter()
        .map(|kind| json!({ "group": "gateway.networking.k8s.io", "kind": kind }));

    json!({
        "name": listener.listener.name,
        "supportedKinds": kinds.collect::<Vec<_>>(),
        "attachedRoutes": listener.routes.len(),
        "conditions": render(&conditions, generation),
    })
}
