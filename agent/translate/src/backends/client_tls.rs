//! Applies the TLS mode and the HTTP version of a DestinationRule to a backend.

use std::collections::BTreeMap;
use std::sync::Arc;

use agent_data_plane::Via;
use agent_ir::{
    Backend, ClientBackends, Credentials, DataPlaneMode, Discovery, Endpoint, IngressGateway, SecretError,
};
use agent_objects::ObjectKey;
use agent_policy::{Client, Domain, HttpVersion, RuleEntry, ServerTls, Source, TlsMode};
use federation_model::{AppProtocol, Namespace};

use crate::ingress::contents::{Reference, authority_secrets, first_valid};
use crate::translator::Context;

/// The kind of proxy that uses a backend.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Caller {
    Sidecar,
    Gateway,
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
                    && (!self.settings.semantics.is_istio() || backend.port.is_plaintext()) => {}
            Some(TlsMode::Disable | TlsMode::Server(_)) => {
                backend.port.filter_map(|endpoint| Some(Endpoint { via: Via::Plain, ..endpoint }))
            }
            Some(TlsMode::Mesh) if self.settings.semantics.is_istio() => self.require_mtls(backend, None),
            Some(TlsMode::MeshWithSni(sni)) => self.require_mtls(backend, Some(&sni)),
            Some(TlsMode::Mesh) | None => {}
        }
        if let Some((tls, name)) = backend.policy.origination().zip(backend.secret()) {
            let rule = self.routing.destination_rules.select(&backend.id.host(), owner, client);
            let namespace = self.secret_namespace(rule, client, caller);
            let credentials = namespace.clone().and_then(|namespace| {
                self.credentials(tls, &secret(namespace, name)).map_err(SecretError::Invalid)
            });
            (backend.credentials, backend.secret_namespace) = (credentials, namespace.ok().cloned());
        }
        if backend.credentials.is_err() {
            (backend.discovery, backend.port.priorities) = (Discovery::Static, Arc::default());
        }
        // The sidecar of an endpoint would pass HTTP/2 on to its application, which gets HTTP/1.1 in Istio.
        let upgrades = backend
            .policy
            .limits
            .as_ref()
            .is_some_and(|limits| limits.http_version == Some(HttpVersion::Http2));
        if upgrades && backend.port.endpoints().all(|endpoint| endpoint.via == Via::Plain) {
            backend.port.app = AppProtocol::Http2;
        }
    }

    /// Decides each use of a Secret by a DestinationRule. A rule must not make a proxy use the Secrets of another namespace, and a key must
    /// not reach the pods of another namespace. Root namespaces are trusted with both.
    fn secret_namespace<'a>(
        &self,
        rule: Option<&'a RuleEntry>,
        client: Client<'a>,
        caller: Caller,
    ) -> Result<&'a Namespace, SecretError> {
        let (rule, proxy) = rule.zip(client.namespace).ok_or(SecretError::NotAllowed)?;
        let is_root = |namespace: &Namespace| self.settings.root.contains(namespace.as_str());
        match caller {
            // A rule with a selector applies only in its namespace.
            Caller::Sidecar if rule.rule.selector.is_empty() => Err(SecretError::NotAllowed),
            _ if rule.namespace == *proxy
                || is_root(&rule.namespace)
                || self.settings.semantics.is_istio() =>
            {
                Ok(proxy)
            }
            _ if is_root(proxy) => Ok(&rule.namespace),
            _ => Err(SecretError::Invalid(format!(
                "a gateway in {proxy} cannot use its Secret: give that gateway a DestinationRule with a workloadSelector in {proxy}"
            ))),
        }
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
                endpoint.via = Via::sidecar(backend.id.port.port.get(), backend.id.host(), [identity]);
                if let (Via::Mtls { sni, .. }, Some(name)) = (&mut endpoint.via, gateway_sni) {
                    sni.clone_from(name);
                }
            }
            Some(endpoint)
        });
    }

    fn credentials(&self, tls: &ServerTls, secret: &ObjectKey) -> Result<Credentials, String> {
        if !self.settings.may_read_secrets() {
            return Err("the agent reads Secrets only with the chart value sidecars.readSecrets".to_owned());
        }
        let certificate = tls.is_mutual.then(|| first_valid(&self.contents.certificates, [secret.clone()]));
        let authorities = (!tls.is_unverified)
            .then(|| first_valid(&self.contents.secret_authorities, authority_secrets(secret)));
        Ok(Credentials {
            certificate: certificate.transpose()?.map(|(_, certificate)| certificate),
            authorities: authorities.transpose()?.map(|(_, pem)| pem),
        })
    }
}

/// Why a Secret cannot be used, by the resource that names it and by its name.
pub(crate) type SecretErrors = BTreeMap<(Source, String), String>;

/// The Secrets that DestinationRules name for clients that may read them.
#[derive(Default)]
pub(crate) struct UsedSecrets {
    /// What the agent must read.
    pub(crate) references: Vec<Reference>,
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
        let Some(name) = backend.secret() else { continue };
        if let Err(SecretError::Invalid(error)) = &backend.credentials {
            used.errors
                .extend(backend.sources.iter().map(|source| ((source.clone(), name.clone()), error.clone())));
        }
        if let Some(namespace) = &backend.secret_namespace {
            let secret = secret(namespace, name);
            used.references.extend(authority_secrets(&secret).map(Reference::SecretAuthorities));
            used.references.push(Reference::Certificate(secret));
        }
    }
    used
}

fn secret(namespace: &Namespace, name: &str) -> ObjectKey {
    ObjectKey { namespace: namespace.as_str().into(), name: name.into() }
}
