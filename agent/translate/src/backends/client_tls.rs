//! Applies the TLS mode and the HTTP version of a DestinationRule to a backend.

use std::collections::BTreeMap;
use std::sync::Arc;

use agent_data_plane::Via;
use agent_ir::{
    Backend, ClientBackends, Credentials, DataPlaneMode, Discovery, Endpoint, IngressGateway, SecretError,
};
use agent_objects::ObjectKey;
use agent_policy::{Client, Domain, HttpVersion, ServerTls, TlsMode};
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
                if backend.id.domain == Domain::External && !self.settings.semantics.is_istio() => {}
            Some(TlsMode::Disable | TlsMode::Server(_)) => {
                backend.port.filter_map(|endpoint| Some(Endpoint { via: Via::Plain, ..endpoint }))
            }
            Some(TlsMode::Mesh) if self.settings.semantics.is_istio() => self.require_mtls(backend, None),
            Some(TlsMode::MeshWithSni(sni)) => self.require_mtls(backend, Some(&sni)),
            Some(TlsMode::Mesh) | None => {}
        }
        if let Some((tls, name)) = backend.policy.origination().zip(backend.secret()) {
            // Otherwise, a rule could make the pods of other namespaces use their Secrets.
            let rule = self.routing.destination_rules.select(&backend.id.host(), owner, client);
            let may_read =
                caller == Caller::Gateway || rule.is_some_and(|entry| !entry.rule.selector.is_empty());
            backend.credentials = match client.namespace {
                Some(namespace) if may_read => {
                    self.credentials(tls, &secret(namespace, name)).map_err(SecretError::Invalid)
                }
                _ => Err(SecretError::NotAllowed),
            };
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

/// The Secrets that DestinationRules name for clients that may read them.
#[derive(Default)]
pub(crate) struct UsedSecrets {
    /// What the agent must read.
    pub(crate) references: Vec<Reference>,
    /// Why a Secret cannot be used, by its name.
    pub(crate) errors: BTreeMap<String, String>,
}

pub(crate) fn used_secrets<'a>(
    sidecars: &'a ClientBackends,
    gateways: impl Iterator<Item = &'a Arc<IngressGateway>>,
) -> UsedSecrets {
    let of_sidecars =
        sidecars.iter().flat_map(|(class, all)| all.values().map(|backend| (&class.namespace, backend)));
    let of_gateways = gateways.flat_map(|gateway| {
        let (namespace, _) = gateway.class.target();
        gateway.backends.values().flatten().map(move |backend| (namespace, backend))
    });
    let mut used = UsedSecrets::default();
    for (namespace, backend) in of_sidecars.chain(of_gateways) {
        let Some(name) = backend.secret() else { continue };
        match &backend.credentials {
            Err(SecretError::NotAllowed) => continue,
            Err(SecretError::Invalid(error)) => drop(used.errors.insert(name.clone(), error.clone())),
            Ok(_) => {}
        }
        let secret = secret(namespace, name);
        used.references.extend(authority_secrets(&secret).map(Reference::SecretAuthorities));
        used.references.push(Reference::Certificate(secret));
    }
    used
}

fn secret(namespace: &Namespace, name: &str) -> ObjectKey {
    ObjectKey { namespace: namespace.as_str().into(), name: name.into() }
}
