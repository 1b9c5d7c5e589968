//! Secrets and ConfigMaps that Gateways refer to.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use agent_inject::gateway::Parameters;
use agent_objects::listener::{Listener, ObjectRef};
use agent_objects::{LocalObjects, ObjectKey};

use super::deployment::parameters_ref;
use super::grants::{Grants, Referrer};
use super::owned_gateways;
use crate::status::conditions::Cause;

pub use agent_policy::Certificate;

/// A Secret with a certificate, or a ConfigMap with CA certificates.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum Reference {
    /// The key `tls.crt` and `tls.key` of a Secret.
    Certificate(ObjectKey),
    /// The key `ca.crt` of a ConfigMap.
    Authorities(ObjectKey),
    /// The same of a Secret, which Istio also calls `cacert`.
    SecretAuthorities(ObjectKey),
    /// A ConfigMap with changes of the objects of a Gateway.
    Parameters(ObjectKey),
}

/// What the Secrets and ConfigMaps contain, or why it cannot be used.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Contents {
    /// Certificates with their private keys.
    pub certificates: BTreeMap<ObjectKey, Result<Arc<Certificate>, String>>,
    /// CA certificates in PEM.
    pub authorities: BTreeMap<ObjectKey, Result<String, String>>,
    /// The same of Secrets.
    pub secret_authorities: BTreeMap<ObjectKey, Result<String, String>>,
    /// Changes of the objects of Gateways.
    pub parameters: BTreeMap<ObjectKey, Result<Parameters, String>>,
}

/// The reasons of conditions for a kind of reference.
#[derive(Debug, Clone, Copy)]
pub(super) struct Reasons {
    pub(super) invalid: &'static str,
    pub(super) invalid_kind: &'static str,
}

/// All Secrets and ConfigMaps that Gateways of this controller may use.
pub fn references(objects: &LocalObjects) -> BTreeSet<Reference> {
    let grants = Grants(&objects.reference_grants);
    let parameters = owned_gateways(objects).filter_map(|(key, gateway)| parameters_ref(key, gateway)?.ok());
    let mut all: BTreeSet<_> = parameters.map(Reference::Parameters).collect();
    let of_gateways = owned_gateways(objects).map(|(key, gateway)| ("Gateway", key, &gateway.spec.listeners));
    let of_sets = objects.listener_sets.iter().map(|(key, set)| ("ListenerSet", key, &set.spec.listeners));
    for (kind, key, listeners) in of_gateways.chain(of_sets) {
        let secrets = listeners.iter().flat_map(|listener| {
            client_ca_secrets(grants, Referrer { kind, namespace: &key.namespace }, listener)
        });
        all.extend(secrets.map(Reference::SecretAuthorities));
    }
    let mut add = |from: Referrer<'_>, reference: &ObjectRef, is_secret: bool| {
        let expected = if is_secret { "Secret" } else { "ConfigMap" };
        let kind = if is_secret { Reference::Certificate } else { Reference::Authorities };
        all.extend(locate(grants, from, reference, expected).ok().map(kind));
    };
    let mut has_gateways = false;
    for (key, gateway) in owned_gateways(objects) {
        has_gateways = true;
        let from = Referrer { kind: "Gateway", namespace: &key.namespace };
        for listener in &gateway.spec.listeners {
            listener.tls.iter().flat_map(|tls| &tls.certificate_refs).for_each(|one| add(from, one, true));
        }
        gateway.spec.tls.backend.client_certificate_ref.iter().for_each(|one| add(from, one, true));
        let validations = gateway.spec.tls.frontend.validations();
        validations
            .flat_map(|validation| &validation.ca_certificate_refs)
            .for_each(|one| add(from, one, false));
    }
    if !has_gateways {
        return all;
    }
    for (key, set) in &objects.listener_sets {
        let from = Referrer { kind: "ListenerSet", namespace: &key.namespace };
        let tls = set.spec.listeners.iter().filter_map(|listener| listener.tls.as_ref());
        tls.flat_map(|tls| &tls.certificate_refs).for_each(|one| add(from, one, true));
    }
    for (key, policy) in &objects.backend_tls_policies {
        let from = Referrer { kind: "BackendTLSPolicy", namespace: &key.namespace };
        policy.spec.validation.ca_certificate_refs.iter().for_each(|one| add(from, one, false));
    }
    all
}

/// Where the CA certificates for the clients of a listener can be, with Istio's option `tls-terminate-mode`.
pub(super) fn client_ca_secrets(
    grants: Grants<'_>,
    from: Referrer<'_>,
    listener: &Listener,
) -> Vec<ObjectKey> {
    let reference = listener
        .tls
        .iter()
        .filter(|tls| tls.terminate_mode().is_some())
        .find_map(|tls| tls.certificate_refs.first());
    let secrets = reference
        .and_then(|one| locate(grants, from, one, "Secret").ok())
        .into_iter()
        .flat_map(|key| authority_secrets(&key));
    secrets.filter(|key| grants.allow(from, ("", "Secret"), &key.namespace, &key.name)).collect()
}

/// In Istio, CA certificates can have a Secret of their own, which takes precedence.
pub(crate) fn authority_secrets(key: &ObjectKey) -> [ObjectKey; 2] {
    [ObjectKey { name: format!("{}-cacert", key.name).into(), ..key.clone() }, key.clone()]
}

/// The key of a referenced object, or what is wrong with the reference.
fn locate(
    grants: Grants<'_>,
    from: Referrer<'_>,
    reference: &ObjectRef,
    kind: &str,
) -> Result<ObjectKey, WrongRef> {
    if (reference.group.as_str(), reference.kind.as_str()) != ("", kind) {
        return Err(WrongRef::Kind);
    }
    let namespace = reference.namespace.as_ref().map_or(from.namespace, |namespace| namespace.as_str());
    if !grants.allow(from, ("", kind), namespace, &reference.name) {
        return Err(WrongRef::NotPermitted);
    }
    Ok(ObjectKey { namespace: namespace.into(), name: reference.name.as_str().into() })
}

enum WrongRef {
    Kind,
    NotPermitted,
}

impl WrongRef {
    fn cause(&self, reference: &ObjectRef, kind: &str, reasons: Reasons) -> Cause {
        match self {
            Self::Kind => {
                let message = format!("{} {}: only a {kind} is supported", reference.kind, reference.name);
                Cause::new(reasons.invalid_kind, message)
            }
            Self::NotPermitted => {
                let message = format!("no ReferenceGrant allows the reference to {kind} {}", reference.name);
                Cause::new("RefNotPermitted", message)
            }
        }
    }
}

impl Contents {
    /// Whether the object has been read.
    pub fn has(&self, reference: &Reference) -> bool {
        match reference {
            Reference::Certificate(key) => self.certificates.contains_key(key),
            Reference::Authorities(key) => self.authorities.contains_key(key),
            Reference::SecretAuthorities(key) => self.secret_authorities.contains_key(key),
            Reference::Parameters(key) => self.parameters.contains_key(key),
        }
    }

    /// The certificate that `reference` means, with its name.
    pub(super) fn certificate(
        &self,
        grants: Grants<'_>,
        from: Referrer<'_>,
        reference: &ObjectRef,
        reasons: Reasons,
    ) -> Result<(String, Arc<Certificate>), Cause> {
        let key = locate(grants, from, reference, "Secret");
        let key = key.map_err(|wrong| wrong.cause(reference, "Secret", reasons))?;
        let found = self.certificates.get(&key).cloned();
        match found.unwrap_or_else(|| Err("does not exist".to_owned())) {
            Ok(certificate) => Ok((key.to_string(), certificate)),
            Err(message) => Err(Cause::new(reasons.invalid, format!("Secret {key} {message}"))),
        }
    }

    /// The CA certificates of all `references` that are valid, and the first validation error.
    pub(super) fn authorities(
        &self,
        grants: Grants<'_>,
        from: Referrer<'_>,
        references: &[ObjectRef],
        reasons: Reasons,
    ) -> (String, Result<(), Cause>) {
        let (mut pem, mut result) = (String::new(), Ok(()));
        for reference in references {
            let found = locate(grants, from, reference, "ConfigMap")
                .map_err(|wrong| wrong.cause(reference, "ConfigMap", reasons))
                .and_then(|key| {
                    let found = self.authorities.get(&key).cloned();
                    let found = found.unwrap_or_else(|| Err("does not exist".to_owned()));
                    found.map_err(|message| Cause::new(reasons.invalid, format!("ConfigMap {key} {message}")))
                });
            match found {
                Ok(found) => pem = pem + found.trim_end() + "\n",
                Err(cause) => result = result.and(Err(cause)),
            }
        }
        (pem, result)
    }
}

/// The first valid content, or what is wrong with all.
pub(crate) fn first_valid<T: Clone>(
    contents: &BTreeMap<ObjectKey, Result<T, String>>,
    secrets: impl IntoIterator<Item = ObjectKey>,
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
