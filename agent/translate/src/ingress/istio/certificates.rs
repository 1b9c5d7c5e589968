//! The Secrets that Istio Gateways name.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use agent_objects::source_state::{Reason, Severity};
use agent_objects::{FieldPath, IstioGateway, Kind, LocalObjects, ObjectKey, ServerKind, ServerTls};
use agent_policy::{Certificate, ClientCertificates};

use super::GatewayWorkload;
use super::servers::PlannedServer;
use crate::analysis::AnalysisFinding;
use crate::ingress::contents::{Contents, Reference, first_valid};

/// Finds certificates, and collects those in use.
pub(super) struct Certificates<'a> {
    contents: &'a Contents,
    lookup: Lookup<'a>,
    pub(super) used: BTreeMap<String, Arc<Certificate>>,
    pub(super) problems: Vec<AnalysisFinding>,
}

/// All Secrets that Istio Gateways may use.
pub fn references(objects: &LocalObjects, workloads: &[GatewayWorkload]) -> BTreeSet<Reference> {
    let mut all = BTreeSet::new();
    let pairs = workloads
        .iter()
        .flat_map(|workload| workload.gateways(objects).map(move |gateway| (workload, gateway)));
    for (workload, (key, gateway)) in pairs {
        let (lookup, servers) = (Lookup { objects, workload }, &gateway.servers);
        for server in servers {
            let (ServerKind::Https(tls) | ServerKind::Tls(tls)) = &server.kind else { continue };
            let certificates = tls.credentials.iter().flat_map(|name| lookup.secrets(key, name));
            all.extend(certificates.map(Reference::Certificate));
            let authorities = tls.clients.iter().flat_map(|(name, _)| lookup.authorities(key, name));
            all.extend(authorities.map(Reference::SecretAuthorities));
        }
    }
    all
}

/// Where Secrets can be.
#[derive(Clone, Copy)]
struct Lookup<'a> {
    objects: &'a LocalObjects,
    workload: &'a GatewayWorkload,
}

impl Lookup<'_> {
    /// The Secrets that can be meant, the preferred one first.
    fn secrets(self, gateway: &ObjectKey, name: &str) -> Vec<ObjectKey> {
        let key = |namespace: &Arc<str>| ObjectKey { namespace: Arc::clone(namespace), name: name.into() };
        let of_pods = self.workload.selector.is_none() || self.is_granted(gateway, name);
        let of_gateway = self.workload.is_shared.then(|| key(&gateway.namespace));
        let mut secrets: Vec<_> =
            of_pods.then(|| key(&self.workload.key.namespace)).into_iter().chain(of_gateway).collect();
        secrets.dedup();
        secrets
    }

    /// In Istio, CA certificates can have a Secret of their own.
    fn authorities(self, gateway: &ObjectKey, name: &str) -> Vec<ObjectKey> {
        let mut secrets =
            [self.secrets(gateway, &format!("{name}-cacert")), self.secrets(gateway, name)].concat();
        secrets.sort_by_key(|secret| secret.namespace != self.workload.key.namespace);
        secrets
    }

    fn is_granted(self, gateway: &ObjectKey, secret: &str) -> bool {
        let Ok(namespace) = gateway.namespace.parse() else { return false };
        let from = (IstioGateway::RESOURCE.group, IstioGateway::RESOURCE.kind);
        let mut grants = self
            .objects
            .reference_grants
            .iter()
            .filter(|(key, _)| key.namespace == self.workload.key.namespace);
        grants.any(|(_, grant)| grant.allows(from, &namespace, ("", "Secret"), secret))
    }
}

impl<'a> Certificates<'a> {
    pub(super) fn new(
        contents: &'a Contents,
        objects: &'a LocalObjects,
        workload: &'a GatewayWorkload,
    ) -> Self {
        Self { contents, lookup: Lookup { objects, workload }, used: BTreeMap::new(), problems: Vec::new() }
    }

    /// The names of the certificates of a server, and those that its clients need. Without a certificate, Envoy refuses connections:
    /// also if clients could not be verified.
    pub(super) fn of_server(
        &mut self,
        server: &PlannedServer<'_>,
        tls: &ServerTls,
    ) -> (Vec<String>, Option<ClientCertificates>) {
        let gateway = server.gateway;
        let mut names = Vec::new();
        for name in &tls.credentials {
            match first_valid(&self.contents.certificates, self.lookup.secrets(gateway, name)) {
                Ok((key, certificate)) => {
                    self.used.insert(key.to_string(), certificate);
                    names.push(key.to_string());
                }
                Err(message) => self.report(server, message),
            }
        }
        let Some((name, mode)) = &tls.clients else { return (names, None) };
        match first_valid(&self.contents.secret_authorities, self.lookup.authorities(gateway, name)) {
            Ok((_, authorities)) => (names, Some(ClientCertificates { authorities, mode: *mode })),
            Err(message) => {
                self.report(server, message);
                (Vec::new(), None)
            }
        }
    }

    fn report(&mut self, server: &PlannedServer<'_>, message: String) {
        self.problems.push(AnalysisFinding {
            kind: &IstioGateway::RESOURCE,
            key: server.gateway.clone(),
            field: FieldPath::of(&["spec", "servers"]).index(server.position).key("tls"),
            severity: Severity::Error,
            reason: Reason::InvalidCertificate,
            message: match self.lookup.workload {
                GatewayWorkload { selector: Some(_), key, .. } => format!(
                    "{message}; a Secret in {} needs a ReferenceGrant for Gateways of other namespaces",
                    key.namespace
                ),
                _ => message,
            },
        });
    }
}
