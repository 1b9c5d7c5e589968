//! The Secrets that Istio Gateways name.

use std::collections::BTreeMap;
use std::sync::Arc;

use agent_objects::source_state::{Problem, Reason, Severity};
use agent_objects::{
    FieldPath, IstioGateway, Kind, LocalObjects, ObjectKey, ServerKind, ServerTls,
};
use agent_policy::{Certificate, ClientCertificates};

use super::GatewayWorkload;
use super::servers::PlannedServer;
use crate::MeshSettings;
use crate::ingress::contents::{Contents, Reference, ResourceReferences, first_valid};
use crate::ingress::grants::Grants;
use crate::secrets::{SecretUser, may_use_secret};

/// Finds certificates, and collects those in use.
pub(super) struct Certificates<'a> {
    contents: &'a Contents,
    lookup: Lookup<'a>,
    pub(super) used: BTreeMap<String, Arc<Certificate>>,
    pub(super) problems: Vec<Problem>,
}

/// All Secrets that Istio Gateways may use.
pub(in crate::ingress) fn references(
    objects: &LocalObjects,
    workloads: &[GatewayWorkload],
    settings: &MeshSettings,
) -> ResourceReferences {
    let mut all = ResourceReferences::new();
    let pairs = workloads.iter().flat_map(|workload| {
        workload
            .gateways(objects)
            .map(move |gateway| (workload, gateway))
    });

    for (workload, (key, gateway)) in pairs {
        let lookup = Lookup {
            objects,
            workload,
            settings,
        };

        let servers = &gateway.servers;
        let of_gateway = |reference| ((&IstioGateway::RESOURCE, key.clone()), reference);

        for server in servers {
            let (ServerKind::Https(tls) | ServerKind::Tls(tls)) = &server.kind else {
                continue;
            };

            let certificates = tls
                .credentials
                .iter()
                .flat_map(|name| lookup.secrets(key, name));
            all.extend(certificates.map(Reference::Certificate).map(of_gateway));

            let authorities = tls
                .clients
                .iter()
                .flat_map(|(name, _)| lookup.authorities(key, name));

            all.extend(
                authorities
                    .map(Reference::SecretAuthorities)
                    .map(of_gateway),
            );
        }
    }

    all
}

/// Where Secrets can be.
#[derive(Clone, Copy)]
struct Lookup<'a> {
    objects: &'a LocalObjects,
    workload: &'a GatewayWorkload,
    settings: &'a MeshSettings,
}

impl Lookup<'_> {
    /// The Secrets that can be meant, the preferred one first.
    fn secrets(self, gateway: &ObjectKey, name: &str) -> Vec<ObjectKey> {
        let Self {
            objects,
            workload,
            settings,
        } = self;

        let proxy = &workload.key.namespace;
        let grants = Grants(&objects.reference_grants);

        let user = SecretUser::IstioGateway {
            namespace: &gateway.namespace,
            proxy,
            grants,
            settings,
        };

        let namespaces = [proxy].into_iter().chain(
            workload
                .reads_gateway_namespace
                .then_some(&gateway.namespace),
        );

        let secrets = namespaces.map(|namespace| ObjectKey {
            namespace: Arc::clone(namespace),
            name: name.into(),
        });
        let mut secrets: Vec<_> = secrets
            .filter(|secret| may_use_secret(user, secret))
            .collect();
        secrets.dedup();
        secrets
    }

    /// In Istio, CA certificates can have a Secret of their own.
    fn authorities(self, gateway: &ObjectKey, name: &str) -> Vec<ObjectKey> {
        let mut secrets = [
            self.secrets(gateway, &format!("{name}-cacert")),
            self.secrets(gateway, name),
        ]
        .concat();
        secrets.sort_by_key(|secret| secret.namespace != self.workload.key.namespace);
        secrets
    }
}

impl<'a> Certificates<'a> {
    pub(super) fn new(
        contents: &'a Contents,
        objects: &'a LocalObjects,
        workload: &'a GatewayWorkload,
        settings: &'a MeshSettings,
    ) -> Self {
        Self {
            contents,
            lookup: Lookup {
                objects,
                workload,
                settings,
            },
            used: BTreeMap::new(),
            problems: Vec::new(),
        }
    }

    /// The names of the certificates of a server, and those that its clients need. Without a
    /// certificate, Envoy refuses connections: also if clients could not be verified.
    pub(super) fn of_server(
        &mut self,
        server: &PlannedServer<'_>,
        tls: &ServerTls,
    ) -> (Vec<String>, Option<ClientCertificates>) {
        let gateway = server.gateway;

        let mut names = Vec::new();
        for name in &tls.credentials {
            // A new ReferenceGrant adds a preferred Secret. Until that is read, the server keeps
            // its certificate.
            let mut secrets = self.lookup.secrets(gateway, name);
            secrets.sort_by_key(|secret| !self.contents.certificates.contains_key(secret));

            match first_valid(&self.contents.certificates, secrets) {
                Ok((key, certificate)) => {
                    self.used.insert(key.to_string(), certificate);
                    names.push(key.to_string());
                }
                Err(message) => self.report(server, message),
            }
        }

        let Some((name, mode)) = &tls.clients else {
            return (names, None);
        };

        match first_valid(
            &self.contents.secret_authorities,
            self.lookup.authorities(gateway, name),
        ) {
            Ok((_, authorities)) => (
                names,
                Some(ClientCertificates {
                    authorities,
                    mode: *mode,
                }),
            ),
            Err(message) => {
                self.report(server, message);
                (Vec::new(), None)
            }
        }
    }

    fn report(&mut self, server: &PlannedServer<'_>, mut message: String) {
        let Lookup {
            workload, settings, ..
        } = self.lookup;

        if let Some(system) = &settings.ingress_namespace
            && !settings.semantics.gateways().acts_in_pod_namespace
        {
            let pods = &workload.key.namespace;
            message += &if settings.is_root(pods) {
                format!(
                    "; a Secret in {pods} needs a ReferenceGrant for Gateways of other namespaces"
                )
            } else {
                format!(
                    "; a Secret in {system} needs a selector of the chart value ingress.sharedSelectors, and a ReferenceGrant"
                )
            };
        }

        self.problems.push(Problem::in_field(
            Severity::Error,
            Reason::InvalidCertificate,
            &IstioGateway::RESOURCE,
            server.gateway.clone(),
            FieldPath::of(&["spec", "servers"])
                .index(server.position)
                .key("tls"),
            message,
        ));
    }
}
