//! The Secrets that Istio Gateways name: in the system namespace if a ReferenceGrant allows it, or in that of the Gateway.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use agent_objects::{FieldPath, IstioGateway, Kind, LocalObjects, ObjectKey, ServerKind, ServerTls};
use agent_policy::{Certificate, ClientCertificates};
use federation_model::Namespace;

use super::servers::PlannedServer;
use crate::ingress::contents::{Contents, Reference};
use crate::mesh::RouteFinding;
use crate::source_state::{Reason, Severity};

/// Finds certificates, and collects those in use.
pub(super) struct Certificates<'a> {
    contents: &'a Contents,
    lookup: Lookup<'a>,
    pub(super) used: BTreeMap<String, Arc<Certificate>>,
    pub(super) problems: Vec<RouteFinding>,
}

/// All Secrets that Istio Gateways may use.
pub fn references(objects: &LocalObjects, root: &Namespace) -> BTreeSet<Reference> {
    let mut all = BTreeSet::new();
    let lookup = Lookup { objects, system: root };
    for (key, IstioGateway { servers, .. }) in objects.istio_gateways.iter().map(|(key, one)| (key, &**one)) {
        for server in servers {
            let (ServerKind::Https(tls) | ServerKind::Tls(tls)) = &server.kind else { continue };
            let certificates = tls.credentials.iter().flat_map(|name| lookup.secrets(key, &[name]));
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
    system: &'a Namespace,
}

impl Lookup<'_> {
    /// The Secrets that can be meant, the preferred one first.
    fn secrets(self, gateway: &ObjectKey, names: &[&str]) -> Vec<ObjectKey> {
        let key = |namespace: &str, name: &str| ObjectKey { namespace: namespace.into(), name: name.into() };
        let granted = names
            .iter()
            .filter(|name| self.is_granted(gateway, name))
            .map(|name| key(self.system.as_str(), name));
        granted.chain(names.iter().map(|name| key(&gateway.namespace, name))).collect()
    }

    /// In Istio, CA certificates can have a Secret of their own.
    fn authorities(self, gateway: &ObjectKey, name: &str) -> Vec<ObjectKey> {
        self.secrets(gateway, &[&format!("{name}-cacert"), name])
    }

    fn is_granted(self, gateway: &ObjectKey, secret: &str) -> bool {
        let Ok(namespace) = gateway.namespace.parse() else { return false };
        let from = (IstioGateway::RESOURCE.group, IstioGateway::RESOURCE.kind);
        let mut grants =
            self.objects.reference_grants.iter().filter(|(key, _)| *key.namespace == *self.system.as_str());
        grants.any(|(_, grant)| grant.allows(from, &namespace, ("", "Secret"), secret))
    }
}

impl<'a> Certificates<'a> {
    pub(super) fn new(contents: &'a Contents, objects: &'a LocalObjects, system: &'a Namespace) -> Self {
        Self { contents, lookup: Lookup { objects, system }, used: BTreeMap::new(), problems: Vec::new() }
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
            match find(&self.contents.certificates, self.lookup.secrets(gateway, &[name])) {
                Ok((key, certificate)) => {
                    self.used.insert(key.to_string(), certificate);
                    names.push(key.to_string());
                }
                Err(message) => self.report(server, message),
            }
        }
        let Some((name, mode)) = &tls.clients else { return (names, None) };
        match find(&self.contents.secret_authorities, self.lookup.authorities(gateway, name)) {
            Ok((_, authorities)) => (names, Some(ClientCertificates { authorities, mode: *mode })),
            Err(message) => {
                self.report(server, message);
                (Vec::new(), None)
            }
        }
    }

    fn report(&mut self, server: &PlannedServer<'_>, message: String) {
        self.problems.push(RouteFinding {
            kind: &IstioGateway::RESOURCE,
            key: server.gateway.clone(),
            field: FieldPath::of(&["spec", "servers"]).index(server.position).key("tls"),
            severity: Severity::Error,
            reason: Reason::InvalidCertificate,
            message: format!(
                "{message}; a Secret in {} needs a ReferenceGrant for Gateways of other namespaces",
                self.lookup.system
            ),
        });
    }
}

/// The first valid content, or what is wrong with all.
fn find<T: Clone>(
    contents: &BTreeMap<ObjectKey, Result<T, String>>,
    secrets: Vec<ObjectKey>,
) -> Result<(ObjectKey, T), String> {
    let mut errors = Vec::new();
    for key in secrets {
        match contents.get(&key) {
            Some(Ok(found)) => return Ok((key, found.clone())),
            Some(Err(message)) => errors.push(format!("Secret {key} {message}")),
            None => errors.push(format!("Secret {key} does not exist")),
        }
    }
    Err(errors.join("; "))
}
