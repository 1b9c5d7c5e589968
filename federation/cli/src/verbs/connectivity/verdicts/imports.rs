//! The verdicts of the checks `dns` and `import`.

use serde::Deserialize;
use serde_json::Value;

use super::{Route, UNTIL_TIMEOUT, Verdict, detail};
use crate::json::decode_lossy;
use crate::kubernetes::ServiceImport;
use crate::verbs::probe::Calls;

/// The time in which an export reaches the agents, kube-proxy and the gateways of a busy cluster.
const PROPAGATION_SECONDS: u64 = 60;
/// The kubelet updates a mounted ConfigMap, and then CoreDNS reloads it.
const RELOAD_SECONDS: u64 = 180;
/// Twice the TTL of a negative answer.
const DNS_CACHE_SECONDS: u64 = 10;

/// The requests from one probe to another.
#[derive(Debug, Clone, Default)]
pub(crate) struct Request {
    pub(crate) from: String,
    pub(crate) to: String,
    pub(crate) route: Route,
    /// The SPIFFE ID of the east-west gateways of `from`.
    pub(crate) identity: Option<String>,
    /// The ServiceImport in `from`; empty if it does not exist.
    pub(crate) import: ServiceImport,
    pub(crate) calls: Calls,
    /// Why the mesh policies of `to` deny the client.
    pub(crate) denial: Option<String>,
}

impl Request {
    pub(crate) fn address(&self) -> Option<&str> {
        self.import.spec.ips.first().map(String::as_str)
    }

    pub(crate) fn has_identity(&self) -> bool {
        self.identity.as_ref() == Some(&self.calls.identity)
    }
}

/// How the zone `clusterset.local` gets into the DNS of a cluster.
#[derive(Debug, Clone, Default)]
pub(crate) struct ForwardedZone {
    /// Whether the agent adds it.
    pub(crate) is_managed: bool,
    /// The problem that an agent reports.
    pub(crate) reported: Option<String>,
    /// The beginning of a command in the system namespace.
    pub(crate) kubectl: String,
    pub(crate) namespace: String,
}

pub(crate) fn dns(request: &Request, zone: &ForwardedZone) -> Verdict {
    let Request {
        from, to, calls, ..
    } = request;
    let Some(error) = &calls.dns.error else {
        return if calls.dns.micros.is_some() {
            Verdict::PASSED
        } else {
            Verdict::SKIPPED
        };
    };

    let ForwardedZone {
        kubectl, namespace, ..
    } = zone;
    let step = format!(
        "this command prints the configuration: {kubectl} exec deploy/isthmus-agent -- isthmus-agent coredns print --dns-service {namespace}/isthmus-dns"
    );

    let (next, patience) = match &zone.reported {
        Some(reported) => (detail(reported), 0),
        None if zone.is_managed => (
            format!(
                "check that the DNS of {from} forwards clusterset.local to the Service isthmus-dns, and can reach it; {step}"
            ),
            RELOAD_SECONDS,
        ),
        None => (
            format!("let the DNS of {from} forward clusterset.local to the agent; {step}"),
            DNS_CACHE_SECONDS,
        ),
    };

    let failed = Verdict::failed(
        format!("pods in {from} cannot resolve a service of {to}: {error}"),
        format!(
            "{next}; or set dns.coredns=none, and call imports at NAME-clusterset.NAMESPACE.svc.cluster.local; see docs/tasks/dns.md"
        ),
        patience,
    );

    Verdict {
        needs_manual_step: !zone.is_managed,
        ..failed
    }
}

pub(crate) fn import(request: &Request) -> Verdict {
    let Request {
        from, to, calls, ..
    } = request;
    let next_on_path = match &request.route {
        Route::Expected { next, .. } => next,
        Route::Missing(verdict) => return verdict.clone(),
    };

    let conditions = &request.import.status.conditions;
    let rejection = conditions
        .iter()
        .find(|condition| condition.reason == "WriteRefused");

    if let (Some(rejection), None) = (rejection, calls.tcp.micros) {
        return Verdict::failed(
            format!(
                "the API server of {from} rejects the objects of an import: {}",
                detail(&rejection.message)
            ),
            "allow the Services and EndpointSlices of the agent in this quota or policy",
            5,
        );
    }

    if request.address().is_none() {
        let problem = format!("the agent of {from} has not imported a service of {to}");
        return Verdict::failed(problem, "isthmus check", PROPAGATION_SECONDS);
    }

    // A new load balancer before the gateways of another cluster can need minutes.
    let patience = if from == to {
        PROPAGATION_SECONDS
    } else {
        UNTIL_TIMEOUT
    };

    match (&calls.tcp.error, &calls.udp.error, &request.denial) {
        (Some(_), _, Some(denial)) => Verdict::inconclusive(
            format!(
                "the mesh policies of {to} deny the probe of {from}, so this path is not tested: {denial}"
            ),
            format!(
                "to test it, allow {} to reach port 8080 in the system namespace of {to}",
                request
                    .identity
                    .as_deref()
                    .unwrap_or("its east-west gateways")
            ),
            0,
        ),
        (Some(error), ..) => {
            let next = if from == to {
                "allow connections from pods to the east-west gateways at agent.egressPorts, and from the gateways to pods; also check the NetworkPolicies of the system namespace".to_owned()
            } else {
                format!("{next_on_path}; also check the NetworkPolicies of the system namespace")
            };

            Verdict::failed(
                format!("pods in {from} cannot connect to a service of {to}: {error}"),
                next,
                patience,
            )
        }
        (_, Some(error), _) => Verdict::failed(
            format!("datagrams from {from} to a service of {to} get no answer: {error}"),
            format!(
                "allow UDP from pods to the east-west gateways in {from}, and from the gateways to pods in {to}"
            ),
            patience,
        ),
        _ if !request.has_identity() && from != to => Verdict::failed(
            format!(
                "connections from {from} reach {to} with the identity {:?}, not with that of its gateways",
                calls.identity
            ),
            "isthmus trust status",
            0,
        ),
        _ => Verdict::PASSED,
    }
}

#[derive(Default, Deserialize)]
#[serde(default)]
struct AccessPage {
    ports: Vec<PortAccess>,
}

#[derive(Default, Deserialize)]
#[serde(default)]
struct PortAccess {
    decisions: Vec<Decision>,
}

#[derive(Default, Deserialize)]
#[serde(default)]
struct Decision {
    verdict: String,
    reason: String,
}

/// The reason on an agent's page `access`, if a mesh policy denies the client. Other denials, such
/// as a revocation, are failures.
pub(crate) fn denial(page: &Value) -> Option<String> {
    let page: AccessPage = decode_lossy(page);
    let decisions = page.ports.iter().flat_map(|port| &port.decisions);
    let mut reasons = decisions
        .filter(|it| it.verdict == "refused")
        .map(|it| it.reason.as_str());

    reasons
        .find(|it| it.contains("AuthorizationPolic") || it.contains("PeerAuthentication"))
        .map(detail)
}
