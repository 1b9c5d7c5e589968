//! What the Envoys of an ingress gateway accept.

use std::collections::{BTreeMap, BTreeSet};
use std::num::NonZeroU16;
use std::sync::Arc;

use agent_objects::listener::ListenerTlsMode;
use agent_objects::{Gateway, ObjectKey};
use agent_policy::{
    Certificate, ClusterDomain, Decrypted, Destination, Hostname, Ingress, Source, Targets,
    TcpPort, TlsHost, TlsOptions,
};

use super::IngressPlanner;
use super::attachment::{Attached, GatewayRoute, Rules};
use super::contents::Reasons;
use super::grants::Referrer;
use super::listeners::{ListenerProtocol, PlannedListener};
use crate::status::conditions::Cause;

/// A certificate with its name in [`Ingress::certificates`].
type NamedCertificate = (String, Arc<Certificate>);

impl<'a> IngressPlanner<'a> {
    /// The certificate of a Gateway for services that ask for one, with its name.
    pub(super) fn client_certificate(
        &self,
        (key, gateway): (&ObjectKey, &Gateway),
    ) -> (Option<NamedCertificate>, Result<(), Cause>) {
        let Some(reference) = &gateway.spec.tls.backend.client_certificate_ref else {
            return (None, Ok(()));
        };

        let from = Referrer {
            kind: "Gateway",
            namespace: &key.namespace,
        };
        let invalid = "InvalidClientCertificateRef";
        let reasons = Reasons {
            invalid,
            invalid_kind: invalid,
        };

        match self
            .contents
            .certificate(self.grants, from, reference, reasons)
        {
            Ok(certificate) => (Some(certificate), Ok(())),
            Err(cause) => (None, Err(cause)),
        }
    }

    /// The configuration for the listeners that can be used. `certificate` is that for services.
    pub(super) fn ingress(
        &self,
        certificate: Option<NamedCertificate>,
        listeners: &[PlannedListener<'a>],
    ) -> Ingress {
        let mut ports: BTreeMap<(bool, NonZeroU16), Vec<&PlannedListener<'_>>> = BTreeMap::new();
        let name = certificate.as_ref().map(|(name, _)| name);
        let mut ingress = Ingress {
            backend_tls: self.backends.settings(name),
            ..Ingress::default()
        };
        ingress.certificates.extend(certificate);

        for listener in listeners.iter().filter(|listener| listener.is_programmed()) {
            let is_udp = listener.protocol == Some(ListenerProtocol::Udp);
            ports
                .entry((is_udp, listener.listener.port))
                .or_default()
                .push(listener);
            ingress
                .certificates
                .extend(listener.certificates.iter().cloned());
        }

        for ((is_udp, port), listeners) in ports {
            if is_udp {
                ingress.udp.insert(port, self.oldest(&listeners));
            } else {
                ingress.tcp.insert(port, self.tcp_port(&listeners));
            }
        }

        ingress
    }

    fn tcp_port(&self, listeners: &[&PlannedListener<'a>]) -> TcpPort {
        match listeners.first().and_then(|listener| listener.protocol) {
            Some(ListenerProtocol::Http) => TcpPort::Http(
                listeners
                    .iter()
                    .flat_map(|listener| self.hosts(listener, listeners))
                    .collect(),
            ),
            Some(ListenerProtocol::Https | ListenerProtocol::Tls(_)) => TcpPort::Tls(
                listeners
                    .iter()
                    .flat_map(|listener| self.tls_hosts(listener, listeners))
                    .collect(),
            ),
            _ => TcpPort::Tcp(self.oldest(listeners)),
        }
    }

    fn tls_hosts(
        &self,
        listener: &PlannedListener<'a>,
        listeners: &[&PlannedListener<'a>],
    ) -> BTreeMap<Hostname, TlsHost> {
        let terminate = |then| {
            if listener.is_mesh_mtls {
                TlsHost::Mesh(then)
            } else {
                TlsHost::Terminate {
                    source: Source::new(listener.owner.0, listener.owner.1),
                    certificates: listener
                        .certificates
                        .iter()
                        .map(|(name, _)| name.clone())
                        .collect(),
                    clients: listener.clients.clone(),
                    options: TlsOptions::default(),
                    then,
                }
            }
        };

        if listener.protocol == Some(ListenerProtocol::Https) {
            let hosts = Decrypted::Http(self.hosts(listener, listeners));
            return [(listener.hostname.clone(), terminate(hosts))].into();
        }

        let mut hosts = BTreeMap::new();
        for Attached { route, hostnames } in &listener.routes {
            for host in hostnames
                .iter()
                .filter(|host| super::hosts::is_own(listener, listeners, host))
            {
                let to = || self.targets(route);
                hosts
                    .entry(host.clone())
                    .or_insert_with(|| match listener.protocol {
                        Some(ListenerProtocol::Tls(ListenerTlsMode::Passthrough)) => {
                            TlsHost::Passthrough(to())
                        }
                        _ => terminate(Decrypted::Tcp(to())),
                    });
            }
        }

        hosts
    }

    /// The destinations of the oldest route. Routes for TCP and UDP cannot share a port.
    fn oldest(&self, listeners: &[&PlannedListener<'a>]) -> Targets {
        let mut routes = listeners.iter().flat_map(|listener| &listener.routes);
        routes
            .next()
            .map(|attached| self.targets(&attached.route))
            .unwrap_or_default()
    }

    fn targets(&self, route: &GatewayRoute<'_>) -> Targets {
        let Rules::Stream(rules) = &route.rules else {
            return Targets::new();
        };

        let from = referrer(route);
        let allow = |to: &Destination| self.can_use(from, to);
        rules
            .to
            .iter()
            .map(|(to, weight)| (to.clone().filter(allow), *weight))
            .collect()
    }

    /// Whether a route can send requests to a service.
    pub(super) fn can_use(&self, from: Referrer<'_>, to: &Destination) -> bool {
        self.grants.allow_destination(from, to) && !self.backends.forbid(to)
    }

    /// Why the route must not use one of its destinations.
    pub(super) fn check_destinations(
        &self,
        route: &GatewayRoute<'_>,
        cluster_domain: &ClusterDomain,
    ) -> Option<Cause> {
        let denied = destinations(&route.rules)
            .into_iter()
            .find(|to| !self.grants.allow_destination(referrer(route), to))?;
        let denied = denied.describe(cluster_domain);
        let message = format!("no ReferenceGrant allows the reference to {denied}");
        Some(Cause::new("RefNotPermitted", message))
    }
}

/// The services that get requests, connections or datagrams.
pub(super) fn destinations<'r>(rules: &Rules<'r>) -> BTreeSet<&'r Destination> {
    match rules {
        Rules::Stream(rules) => rules.to.iter().filter_map(|(to, _)| to.as_ref()).collect(),
        Rules::Http(_, rules) => rules
            .rules
            .iter()
            .flat_map(|rule| rule.action.destinations())
            .collect(),
    }
}

pub(super) fn referrer<'r>(route: &'r GatewayRoute<'_>) -> Referrer<'r> {
    let (resource, key) = &route.key;
    Referrer {
        kind: resource.kind,
        namespace: &key.namespace,
    }
}
