//! Secrets and ConfigMaps that Gateways refer to.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use agent_inject::gateway::Parameters;
use agent_objects::listener::{Listener, ObjectRef, TerminateMode};
use agent_objects::{
    BackendTlsPolicy, Gateway, Kind, ListenerSet, LocalObjects, ObjectKey, Resource,
};

use super::deployment::parameters_ref;
use super::grants::{Grants, Referrer};
use super::owned_gateways;
use crate::cluster::RouteKey;
use crate::secrets::{SecretUser, may_use_secret};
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

/// References, each with the namespace of a resource that names it. Namespaces have equal shares of
/// the reads.
pub type References = BTreeSet<(Arc<str>, Reference)>;
/// References, each with a resource that names it.
pub(super) type ResourceReferences = BTreeSet<(RouteKey, Reference)>;

/// What the Secrets and ConfigMaps contain, or why it cannot be used. An object that the agent has
/// not read yet has no entry.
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
pub(super) fn references(objects: &LocalObjects) -> ResourceReferences {
    if owned_gateways(objects).next().is_none() {
        return ResourceReferences::new();
    }

    let grants = Grants(&objects.reference_grants);
    let mut all = ResourceReferences::new();
    let mut add = |resource: &'static Resource, key: &ObjectKey, references: Vec<Reference>| {
        all.extend(
            references
                .into_iter()
                .map(|reference| ((resource, key.clone()), reference)),
        );
    };

    for (key, gateway) in owned_gateways(objects) {
        add(
            &Gateway::RESOURCE,
            key,
            gateway_references(grants, key, gateway),
        );
    }

    for (key, set) in &objects.listener_sets {
        let from = Referrer {
            kind: "ListenerSet",
            namespace: &key.namespace,
        };

        add(
            &ListenerSet::RESOURCE,
            key,
            listener_references(grants, from, &set.spec.listeners),
        );
    }

    for (key, policy) in &objects.backend_tls_policies {
        let from = Referrer {
            kind: "BackendTLSPolicy",
            namespace: &key.namespace,
        };

        let own = policy
            .spec
            .validation
            .ca_certificate_refs
            .iter()
            .filter_map(|one| authorities_reference(grants, from, one));
        add(&BackendTlsPolicy::RESOURCE, key, own.collect());
    }

    all
}

fn gateway_references(grants: Grants<'_>, key: &ObjectKey, gateway: &Gateway) -> Vec<Reference> {
    let from = Referrer {
        kind: "Gateway",
        namespace: &key.namespace,
    };
    let tls = &gateway.spec.tls;
    let mut own = listener_references(grants, from, &gateway.spec.listeners);

    own.extend(
        parameters_ref(key, gateway)
            .and_then(Result::ok)
            .map(Reference::Parameters),
    );

    own.extend(
        tls.backend
            .client_certificate_ref
            .iter()
            .filter_map(|one| certificate_reference(grants, from, one)),
    );

    let of_clients = tls
        .frontend
        .validations()
        .flat_map(|validation| &validation.ca_certificate_refs);
    own.extend(of_clients.filter_map(|one| authorities_reference(grants, from, one)));
    own
}

fn listener_references(
    grants: Grants<'_>,
    from: Referrer<'_>,
    listeners: &[Listener],
) -> Vec<Reference> {
    let tls = listeners
        .iter()
        .filter_map(|listener| listener.tls.as_ref());
    let certificates = tls
        .flat_map(|tls| &tls.certificate_refs)
        .filter_map(|one| certificate_reference(grants, from, one));
    let of_clients = listeners
        .iter()
        .flat_map(|listener| client_ca_secrets(grants, from, listener));

    certificates
        .chain(of_clients.map(Reference::SecretAuthorities))
        .collect()
}

fn certificate_reference(
    grants: Grants<'_>,
    from: Referrer<'_>,
    one: &ObjectRef,
) -> Option<Reference> {
    locate(grants, from, one, "Secret")
        .ok()
        .map(Reference::Certificate)
}

fn authorities_reference(
    grants: Grants<'_>,
    from: Referrer<'_>,
    one: &ObjectRef,
) -> Option<Reference> {
    locate(grants, from, one, "ConfigMap")
        .ok()
        .map(Reference::Authorities)
}

/// Where the CA certificates for the clients of a listener can be, with Istio's option
/// `tls-terminate-mode`.
pub(super) fn client_ca_secrets(
    grants: Grants<'_>,
    from: Referrer<'_>,
    listener: &Listener,
) -> Vec<ObjectKey> {
    let reference = listener
        .tls
        .iter()
        .filter(|tls| tls.terminate_mode() != TerminateMode::Simple)
        .find_map(|tls| tls.certificate_refs.first());

    let secrets = reference
        .and_then(|one| locate(grants, from, one, "Secret").ok())
        .into_iter()
        .flat_map(|key| authority_secrets(&key));
    secrets
        .filter(|key| may_use_secret(SecretUser::GatewayApi { from, grants }, key))
        .collect()
}

/// In Istio, CA certificates can have a Secret of their own, which takes precedence.
pub(crate) fn authority_secrets(key: &ObjectKey) -> [ObjectKey; 2] {
    [
        ObjectKey {
            name: format!("{}-cacert", key.name).into(),
            ..key.clone()
        },
        key.clone(),
    ]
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

    let namespace = reference
        .namespace
        .as_ref()
        .map_or(from.namespace, |namespace| namespace.as_str());

    let key = ObjectKey {
        namespace: namespace.into(),
        name: reference.name.as_str().into(),
    };
    let is_permitted = match kind {
        "Secret" => may_use_secret(SecretUser::GatewayApi { from, grants }, &key),
        _ => grants.allow(from, ("", kind), namespace, &reference.name),
    };

    if is_permitted {
        Ok(key)
    } else {
        Err(WrongRef::NotPermitted)
    }
}

enum WrongRef {
    Kind,
    NotPermitted,
}

impl WrongRef {
    fn cause(&self, reference: &ObjectRef, kind: &str, reasons: Reasons) -> Cause {
        match self {
            Self::Kind => {
                let message = format!(
                    "{} {}: only a {kind} is supported",
                    reference.kind, reference.name
                );
                Cause::new(reasons.invalid_kind, message)
            }
            Self::NotPermitted => {
                let message = format!(
                    "no ReferenceGrant allows the reference to {kind} {}",
                    reference.name
                );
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
        match content(&self.certificates, &key) {
            Ok(certificate) => Ok((key.to_string(), certificate)),
            Err(message) => Err(Cause::new(
                reasons.invalid,
                format!("Secret {key} {message}"),
            )),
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
        let mut pem = String::new();

        let mut result = Ok(());
        for reference in references {
            let found = locate(grants, from, reference, "ConfigMap")
                .map_err(|wrong| wrong.cause(reference, "ConfigMap", reasons))
                .and_then(|key| {
                    let found = content(&self.authorities, &key);
                    found.map_err(|message| {
                        Cause::new(reasons.invalid, format!("ConfigMap {key} {message}"))
                    })
                });

            match found {
                Ok(found) => pem = pem + found.trim_end() + "\n",
                Err(cause) => result = result.and(Err(cause)),
            }
        }

        (pem, result)
    }
}

/// The content of an object. An unread one is invalid.
pub(super) fn content<T: Clone>(
    contents: &BTreeMap<ObjectKey, Result<T, String>>,
    key: &ObjectKey,
) -> Result<T, String> {
    contents
        .get(key)
        .cloned()
        .unwrap_or_else(|| Err("has not been read yet".to_owned()))
}

/// The first valid content, or what is wrong with all. No Secret replaces a preferred one that is
/// only unread.
pub(crate) fn first_valid<T: Clone>(
    contents: &BTreeMap<ObjectKey, Result<T, String>>,
    secrets: impl IntoIterator<Item = ObjectKey>,
) -> Result<(ObjectKey, T), String> {
    let mut errors = Vec::new();
    for key in secrets {
        match content(contents, &key) {
            Ok(found) => return Ok((key, found)),
            Err(message) => errors.push(format!("Secret {key} {message}")),
        }
        if !contents.contains_key(&key) {
            break;
        }
    }

    Err(errors.join("; "))
}
