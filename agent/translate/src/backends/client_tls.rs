//! Applies the TLS mode and the HTTP version of a DestinationRule to a backend.

use std::collections::BTreeMap;
use std::sync::Arc;

use agent_data_plane::Via;
use agent_ir::{
    Backend, ClientBackends, Credentials, DataPlaneMode, Discovery, Endpoint, IngressGateway,
    SecretError,
};
use agent_objects::{Kind, ObjectKey};
use agent_policy::{
    Client, DestinationRule, Domain, HttpVersion, RuleEntry, ServerTls, Source, TlsFiles, TlsMode,
};
use federation_model::{AppProtocol, Namespace};

use crate::ingress::contents::{Reference, References, authority_secrets, first_valid};
use crate::secrets::{SecretUser, may_use_files, may_use_secret};
use crate::translator::Context;

/// The kind of proxy that uses a backend.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Caller {
    Sidecar,
    /// A gateway whose Deployment a user owns.
    Gateway,
    /// A gateway that the agent runs.
    ManagedGateway,
}

impl Context<'_> {
    /// Removes the endpoints that the client cannot reach with the required encryption.
    pub(crate) fn apply_connection_settings(
        &self,
        backend: &mut Backend,
        owner: &Namespace,
        client: Client<'_>,
        caller: Caller,
    ) {
        match backend.policy.tls.clone() {
            Some(TlsMode::Disable | TlsMode::Server(_))
                if backend.id.domain == Domain::External
                    && (!self
                        .settings
                        .semantics
                        .destinations()
                        .tls_mode_replaces_entry_mtls
                        || backend.port.is_plaintext()) => {}
            Some(TlsMode::Disable | TlsMode::Server(_)) => backend.port.filter_map(|endpoint| {
                Some(Endpoint {
                    via: Via::Plain,
                    ..endpoint
                })
            }),
            Some(TlsMode::Mesh) => self.require_mtls(backend, None),
            Some(TlsMode::MeshWithSni(sni)) => self.require_mtls(backend, Some(&sni)),
            Some(TlsMode::MeshWithNames { sni, .. }) => self.require_mtls(backend, sni.as_ref()),
            None => {}
        }

        if let Some((tls, name)) = backend.policy.origination().zip(backend.secret()) {
            let rule = self
                .routing
                .destination_rules
                .select(&backend.id.host(), owner, client);

            let namespace = self.secret_namespace(rule, name, client, caller);
            let credentials = namespace
                .clone()
                .and_then(|namespace| self.credentials(tls, &secret(namespace, name)));
            backend.credentials = credentials;
            backend.secret_namespace = namespace.ok().cloned();
        }

        self.restrict_files(backend, owner, client, caller);
        if backend.credentials.is_err() {
            backend.discovery = Discovery::Static;
            backend.port.priorities = Arc::default();
        }

        // The sidecar of an endpoint would pass HTTP/2 on to its application, which gets HTTP/1.1
        // in Istio.
        let upgrades = backend
            .policy
            .limits
            .as_ref()
            .is_some_and(|limits| limits.http_version == Some(HttpVersion::Http2));

        if upgrades
            && backend
                .port
                .endpoints()
                .all(|endpoint| endpoint.via == Via::Plain)
        {
            backend.port.app = AppProtocol::Http2;
        }
    }

    /// The namespace of the Secret of a rule: that of the proxy, or else that of the rule.
    fn secret_namespace<'a>(
        &self,
        rule: Option<&'a RuleEntry>,
        name: &str,
        client: Client<'a>,
        caller: Caller,
    ) -> Result<&'a Namespace, SecretError> {
        let (rule, proxy) = rule.zip(client.namespace).ok_or(SecretError::NotAllowed)?;

        // A rule with a selector applies only in its namespace.
        if caller == Caller::Sidecar && rule.rule.selector.is_empty() {
            return Err(SecretError::NotAllowed);
        }

        let namespace = rule.namespace.as_str();
        let settings = self.settings;
        let user = SecretUser::DestinationRule {
            namespace,
            proxy: proxy.as_str(),
            settings,
        };

        let allowed = [proxy, &rule.namespace]
            .into_iter()
            .find(|owner| may_use_secret(user, &secret(owner, name)));

        allowed.ok_or_else(|| {
            SecretError::Invalid(format!(
                "a gateway in {proxy} cannot use its Secret: give that gateway a DestinationRule with a workloadSelector in {proxy}"
            ))
        })
    }

    /// Removes the paths that the proxy may not load. Without them, it must not connect.
    fn restrict_files(
        &self,
        backend: &mut Backend,
        owner: &Namespace,
        client: Client<'_>,
        caller: Caller,
    ) {
        let Some(TlsMode::Server(tls)) = &mut backend.policy.tls else {
            return;
        };
        if *tls.files == TlsFiles::default() {
            return;
        }

        let rule = self
            .routing
            .destination_rules
            .select(&backend.id.host(), owner, client);
        let proxy = client.namespace.map(Namespace::as_str);

        if rule.is_some_and(|rule| {
            may_use_files(rule.namespace.as_str(), proxy, caller, self.settings)
        }) {
            return;
        }

        *tls.files = TlsFiles::default();
        backend.credentials = Err(match proxy {
            Some(proxy) if caller != Caller::Sidecar => SecretError::Invalid(format!(
                "a gateway in {proxy} does not load its files: use credentialName, or give that gateway a DestinationRule with a \
                 workloadSelector in {proxy}"
            )),
            _ => SecretError::NotAllowed,
        });
    }

    /// Gateways get mTLS only on request, because most of their ports expect none.
    fn require_mtls(&self, backend: &mut Backend, gateway_sni: Option<&String>) {
        backend.discovery = Discovery::Static;

        backend.port.filter_map(|mut endpoint| {
            if endpoint.via == Via::Plain {
                let identity = self
                    .workloads
                    .at(endpoint.address.ip())
                    .filter(|pod| pod.mode == DataPlaneMode::Gateway)?
                    .id
                    .clone();

                endpoint.via =
                    Via::sidecar(backend.id.port.port.get(), backend.id.host(), [identity]);
                if let (Via::Mtls { sni, .. }, Some(name)) = (&mut endpoint.via, gateway_sni) {
                    sni.clone_from(name);
                }
            }

            Some(endpoint)
        });
    }

    fn credentials(&self, tls: &ServerTls, secret: &ObjectKey) -> Result<Credentials, SecretError> {
        if !self.settings.may_read_secrets() {
            let message = "the agent reads Secrets only with the chart value sidecars.readSecrets";
            return Err(SecretError::Invalid(message.to_owned()));
        }

        if !references(secret).all(|reference| self.contents.has(&reference)) {
            return Err(SecretError::Unread);
        }

        let certificate = if tls.is_mutual {
            Some(first_valid(&self.contents.certificates, [secret.clone()]))
        } else {
            None
        };

        let authorities = if tls.is_unverified {
            None
        } else {
            Some(first_valid(
                &self.contents.secret_authorities,
                authority_secrets(secret),
            ))
        };

        Ok(Credentials {
            certificate: certificate
                .transpose()
                .map_err(SecretError::Invalid)?
                .map(|(_, certificate)| certificate),
            authorities: authorities
                .transpose()
                .map_err(SecretError::Invalid)?
                .map(|(_, pem)| pem),
        })
    }
}

/// Why a Secret cannot be used, by the resource that names it and by its name. The name is empty
/// for files.
pub(crate) type SecretErrors = BTreeMap<(Source, String), String>;

/// The Secrets that DestinationRules name for clients that may read them.
#[derive(Default)]
pub(crate) struct UsedSecrets {
    /// What the agent must read.
    pub(crate) references: References,
    pub(crate) errors: SecretErrors,
}

pub(crate) fn used_secrets<'a>(
    sidecars: &'a ClientBackends,
    gateways: impl Iterator<Item = &'a Arc<IngressGateway>>,
) -> UsedSecrets {
    let of_sidecars = sidecars.values().flat_map(|all| all.values());
    let of_gateways = gateways.flat_map(|gateway| gateway.backends.values().flatten());
    let mut used = UsedSecrets::default();

    for backend in of_sidecars.chain(of_gateways) {
        let name = backend.secret().map_or("", String::as_str);
        if let Err(SecretError::Invalid(error)) = &backend.credentials {
            let sources = backend.sources.iter();
            used.errors
                .extend(sources.map(|source| ((source.clone(), name.to_owned()), error.clone())));
        }

        if let Some(namespace) = &backend.secret_namespace {
            let rule = backend
                .sources
                .iter()
                .find(|source| source.kind == DestinationRule::RESOURCE.kind);

            let user = rule
                .and_then(|rule| rule.key.split('/').next())
                .unwrap_or(namespace.as_str());
            used.references.extend(
                references(&secret(namespace, name)).map(|reference| (user.into(), reference)),
            );
        }
    }

    used
}

/// What the agent reads for a `credentialName`.
fn references(secret: &ObjectKey) -> impl Iterator<Item = Reference> {
    let authorities = authority_secrets(secret).map(Reference::SecretAuthorities);
    authorities
        .into_iter()
        .chain([Reference::Certificate(secret.clone())])
}

fn secret(namespace: &Namespace, name: &str) -> ObjectKey {
    ObjectKey {
        namespace: namespace.as_str().into(),
        name: name.into(),
    }
}

/// Whether any TLS settings of a rule name a file.
pub(crate) fn names_files(rule: &DestinationRule) -> bool {
    let of_subsets = rule
        .subsets
        .values()
        .flat_map(|subset| subset.ports.values().chain([&subset.policy]));
    let policies = rule.ports.values().chain([&rule.policy]).chain(of_subsets);
    policies
        .filter_map(|policy| policy.origination())
        .any(|tls| *tls.files != TlsFiles::default())
}
