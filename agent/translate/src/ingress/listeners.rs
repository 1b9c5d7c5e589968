//! The listeners of a Gateway, with those that ListenerSets add: which are valid, and which routes
//! they accept.

mod tls;

use std::collections::BTreeMap;
use std::num::NonZeroU16;
use std::sync::Arc;

use agent_objects::gateway::{FrontendValidation, FrontendValidationMode};
use agent_objects::listener::{Listener, ListenerTlsMode};
use agent_objects::{Gateway, ObjectKey};
use agent_policy::{Certificate, ClientCertificateMode, ClientCertificates, ENVOY_PORTS, Hostname};

use super::IngressPlanner;
use super::attachment::Attached;
use super::contents::Reasons;
use super::grants::Referrer;
use crate::status::conditions::Cause;

/// The object that a listener belongs to: its kind and key.
pub(super) type Owner<'a> = (&'static str, &'a ObjectKey);

/// What the listener does with connections. Listeners with different protocols cannot share a port.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum ListenerProtocol {
    Http,
    /// HTTP over TLS.
    Https,
    /// TLS that ends at the Gateway, or is passed through.
    Tls(ListenerTlsMode),
    Tcp,
    Udp,
    /// Routes attach to the Services of a waypoint, not to its listener.
    Waypoint,
}

/// A listener with its state.
#[derive(Debug)]
pub(super) struct PlannedListener<'a> {
    pub(super) owner: Owner<'a>,
    pub(super) listener: &'a Listener,
    /// `None` if it is not supported.
    pub(super) protocol: Option<ListenerProtocol>,
    pub(super) hostname: Hostname,
    /// The kinds of routes that it accepts.
    pub(super) kinds: Vec<&'static str>,
    pub(super) accepted: Result<(), Cause>,
    pub(super) has_conflict: bool,
    /// Whether it terminates TLS with the identities of the mesh.
    pub(super) is_mesh_mtls: bool,
    pub(super) refs: Result<(), Cause>,
    pub(super) certificates: Vec<(String, Arc<Certificate>)>,
    pub(super) clients: Option<ClientCertificates>,
    pub(super) routes: Vec<Attached<'a>>,
}

impl ListenerProtocol {
    fn parse(listener: &Listener) -> Option<Self> {
        let mode = listener
            .tls
            .as_ref()
            .map(|tls| tls.mode)
            .unwrap_or_default();

        match listener.protocol.as_str() {
            "HTTP" => Some(Self::Http),
            "HTTPS" if mode == ListenerTlsMode::Terminate => Some(Self::Https),
            "TLS" => Some(Self::Tls(mode)),
            "TCP" => Some(Self::Tcp),
            "UDP" => Some(Self::Udp),
            _ => None,
        }
    }

    /// Istio's manifests name HBONE.
    fn of_waypoint(Listener { port, protocol, .. }: &Listener) -> Option<Self> {
        if port.get() == agent_ir::waypoint::PORT
            && ["isthmus.dev/mesh", "HBONE"].contains(&protocol.as_str())
        {
            Some(Self::Waypoint)
        } else {
            None
        }
    }

    fn kinds(self) -> &'static [&'static str] {
        match self {
            Self::Http | Self::Https => &["HTTPRoute", "GRPCRoute"],
            Self::Tls(_) => &["TLSRoute"],
            Self::Tcp => &["TCPRoute"],
            Self::Udp => &["UDPRoute"],
            Self::Waypoint => &[],
        }
    }

    /// Whether hosts distinguish listeners with both protocols on the same port.
    fn shares_port_with(self, other: Self) -> bool {
        let is_tls = |protocol| matches!(protocol, Self::Https | Self::Tls(_));
        (self == Self::Http && other == Self::Http) || (is_tls(self) && is_tls(other))
    }
}

impl<'a> PlannedListener<'a> {
    pub(super) fn is_programmed(&self) -> bool {
        let ends_tls = matches!(
            self.protocol,
            Some(ListenerProtocol::Https | ListenerProtocol::Tls(ListenerTlsMode::Terminate))
        );
        self.accepted.is_ok()
            && (!self.kinds.is_empty() || self.protocol == Some(ListenerProtocol::Waypoint))
            && (!ends_tls || self.is_mesh_mtls || !self.certificates.is_empty())
    }
}

impl<'a> IngressPlanner<'a> {
    /// The listeners of `gateway` and of the `sets` that it allows. If two conflict, the first one
    /// is used.
    pub(super) fn listeners(
        &self,
        gateway: (&'a ObjectKey, &'a Gateway),
        sets: &[(&'a ObjectKey, &'a [Listener])],
    ) -> Vec<PlannedListener<'a>> {
        let (key, of_gateway) = gateway;
        let own = of_gateway
            .spec
            .listeners
            .iter()
            .map(|listener| (("Gateway", key), listener));

        let of_sets = sets.iter().flat_map(|(key, listeners)| {
            listeners
                .iter()
                .map(move |listener| (("ListenerSet", *key), listener))
        });

        let mut used: BTreeMap<(bool, NonZeroU16), Vec<(ListenerProtocol, Hostname)>> =
            BTreeMap::new();

        let plan = |(owner, listener): (Owner<'a>, &'a Listener)| {
            let mut planned = self.listener(gateway, owner, listener);
            let Some(protocol) = planned.protocol else {
                return planned;
            };

            let others = used
                .entry((protocol == ListenerProtocol::Udp, listener.port))
                .or_default();

            match conflict(protocol, &planned.hostname, others) {
                Some(cause) => {
                    planned.accepted = Err(cause);
                    planned.has_conflict = true;
                }
                None if planned.accepted.is_ok() => {
                    others.push((protocol, planned.hostname.clone()))
                }
                None => {}
            }

            planned
        };

        own.chain(of_sets).map(plan).collect()
    }

    fn listener(
        &self,
        (key, gateway): (&ObjectKey, &Gateway),
        owner: Owner<'a>,
        listener: &'a Listener,
    ) -> PlannedListener<'a> {
        let is_waypoint = super::is_waypoint(gateway);
        let protocol = if is_waypoint {
            ListenerProtocol::of_waypoint(listener)
        } else {
            ListenerProtocol::parse(listener)
        };

        let accepted = match protocol {
            None if is_waypoint => Err(Cause::new(
                "UnsupportedProtocol",
                "a waypoint needs the port 15008 with the protocol isthmus.dev/mesh",
            )),
            None => Err(Cause::new(
                "UnsupportedProtocol",
                "supported are HTTP, HTTPS (without passthrough), TLS, TCP and UDP",
            )),
            Some(_) if ENVOY_PORTS.contains(&listener.port.get()) => Err(Cause::new(
                "PortUnavailable",
                format!("Envoy itself uses the port {}", listener.port),
            )),
            Some(_) => Ok(()),
        };

        let supported = protocol.map(ListenerProtocol::kinds).unwrap_or_default();
        let (kinds, refs) = kinds(listener, supported);

        let mut planned = PlannedListener {
            owner,
            listener,
            protocol,
            hostname: listener.hostname.clone().unwrap_or_else(Hostname::any),
            kinds,
            accepted,
            has_conflict: false,
            is_mesh_mtls: false,
            refs,
            certificates: Vec::new(),
            clients: None,
            routes: Vec::new(),
        };
        self.add_tls(&mut planned, key, gateway);
        planned
    }

    fn clients(
        &self,
        gateway: &ObjectKey,
        validation: &FrontendValidation,
    ) -> (ClientCertificates, Result<(), Cause>) {
        let from = Referrer {
            kind: "Gateway",
            namespace: &gateway.namespace,
        };
        let reasons = Reasons {
            invalid: "InvalidCACertificateRef",
            invalid_kind: "InvalidCACertificateKind",
        };

        let (authorities, result) =
            self.contents
                .authorities(self.grants, from, &validation.ca_certificate_refs, reasons);
        let mode = match validation.mode {
            FrontendValidationMode::AllowInsecureFallback => ClientCertificateMode::Unverified,
            FrontendValidationMode::AllowValidOnly => ClientCertificateMode::Required,
        };
        (ClientCertificates { authorities, mode }, result)
    }
}

/// The supported kinds among those that the listener allows.
fn kinds(
    listener: &Listener,
    supported: &[&'static str],
) -> (Vec<&'static str>, Result<(), Cause>) {
    let allowed = &listener.allowed_routes.kinds;
    if allowed.is_empty() {
        return (supported.to_vec(), Ok(()));
    }

    let find = |group: &str, kind: &str| {
        supported
            .iter()
            .copied()
            .find(|one| group == "gateway.networking.k8s.io" && *one == kind)
    };

    let found = allowed
        .iter()
        .filter_map(|kind| find(&kind.group, &kind.kind))
        .collect();
    let unknown = allowed
        .iter()
        .find(|kind| find(&kind.group, &kind.kind).is_none());

    let result = unknown.map_or(Ok(()), |kind| {
        let message = format!(
            "{} cannot use a listener with the protocol {}",
            kind.kind, listener.protocol
        );
        Err(Cause::new("InvalidRouteKinds", message))
    });
    (found, result)
}

fn conflict(
    protocol: ListenerProtocol,
    hostname: &Hostname,
    others: &[(ListenerProtocol, Hostname)],
) -> Option<Cause> {
    if others
        .iter()
        .any(|(other, _)| !protocol.shares_port_with(*other))
    {
        return Some(Cause::new(
            "ProtocolConflict",
            "another listener uses the port with another protocol",
        ));
    }
    let is_same = others.iter().any(|(_, other)| other == hostname);
    if !is_same {
        return None;
    }

    Some(Cause::new(
        "HostnameConflict",
        "another listener uses the port with the same host",
    ))
}
