//! Reads the Secrets and ConfigMaps that Gateways and DestinationRules refer to.
//!
//! The agent may only read them by name, and not list all Secrets of the cluster. It therefore reads them again periodically.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use agent_inject::gateway::Parameters;
use agent_objects::ObjectKey;
use agent_translate::ingress::contents::{Certificate, Contents, Reference};
use base64::Engine;
use base64::prelude::BASE64_STANDARD;
use federation_kit::channel::send_if_changed;
use federation_kit::drain::DrainWatcher;
use futures::StreamExt;
use http::StatusCode;
use kube::Client;
use rustls::pki_types::pem::PemObject;
use rustls::pki_types::{CertificateDer, PrivateKeyDer};
use rustls::sign::CertifiedKey;
use serde::Deserialize;
use tokio::sync::watch;
use tokio::time::Instant;

use crate::call;

/// Time between two reads of an object, at least.
const INTERVAL: Duration = Duration::from_secs(10);
/// The same for each object, so that many objects cause no more than ten reads per second.
const INTERVAL_PER_OBJECT: Duration = Duration::from_millis(100);
/// Pause after a read without an answer, and before a missing object is read again: it is often created after the Gateway.
const RETRY: Duration = Duration::from_secs(1);
/// Maximum number of concurrent reads.
const MAX_IN_FLIGHT: usize = 8;

type Texts = Result<BTreeMap<String, String>, String>;

#[derive(Deserialize)]
struct Object {
    #[serde(default)]
    data: BTreeMap<String, String>,
}

/// Publishes the contents of `references` until the drain. An object is missing in [`Contents`] until the API server has answered.
pub async fn run(
    client: Client,
    mut references: watch::Receiver<BTreeSet<Reference>>,
    contents: watch::Sender<Arc<Contents>>,
    drain: DrainWatcher,
) {
    let client = &client;
    let mut known = BTreeSet::new();
    let mut refresh_at = Instant::now();
    loop {
        let wanted = references.borrow_and_update().clone();
        let count = u32::try_from(wanted.len()).unwrap_or(u32::MAX);
        let is_due = refresh_at <= Instant::now();
        if is_due {
            refresh_at = Instant::now() + INTERVAL.max(INTERVAL_PER_OBJECT.saturating_mul(count));
        }
        let mut reads = Vec::new();
        for reference in &wanted {
            if is_due || !known.contains(reference) {
                reads.push(async move { (reference, read(client, reference).await) });
            }
        }
        let reads = futures::stream::iter(reads).buffer_unordered(MAX_IN_FLIGHT).collect::<Vec<_>>();
        let results = tokio::select! {
            results = reads => results,
            () = drain.wait() => return,
        };
        let mut next = Contents::clone(&contents.borrow());
        let mut missing_until = None;
        next.certificates.retain(|key, _| wanted.contains(&Reference::Certificate(key.clone())));
        next.authorities.retain(|key, _| wanted.contains(&Reference::Authorities(key.clone())));
        next.secret_authorities.retain(|key, _| wanted.contains(&Reference::SecretAuthorities(key.clone())));
        next.parameters.retain(|key, _| wanted.contains(&Reference::Parameters(key.clone())));
        known.retain(|reference| wanted.contains(reference));
        for (reference, result) in results {
            // Without an answer, the last content remains.
            let Some(result) = result else {
                refresh_at = refresh_at.min(Instant::now() + RETRY);
                continue;
            };
            if result.is_ok() {
                known.insert(reference.clone());
            } else {
                known.remove(reference);
                missing_until = Some(Instant::now() + RETRY.max(INTERVAL_PER_OBJECT.saturating_mul(count)));
            }
            match reference {
                Reference::Certificate(key) => {
                    next.certificates.insert(key.clone(), result.and_then(|data| certificate(&data)));
                }
                Reference::Authorities(key) => {
                    next.authorities.insert(key.clone(), result.and_then(|data| authorities(&data)));
                }
                Reference::Parameters(key) => {
                    next.parameters
                        .insert(key.clone(), result.and_then(|data| Parameters::from_patches(&data)));
                }
                Reference::SecretAuthorities(key) => {
                    next.secret_authorities.insert(key.clone(), result.and_then(|data| authorities(&data)));
                }
            }
        }
        send_if_changed(&contents, Arc::new(next));
        tokio::select! {
            Ok(()) = references.changed() => {}
            () = tokio::time::sleep_until(missing_until.unwrap_or(refresh_at).min(refresh_at)), if !wanted.is_empty() => {}
            () = drain.wait() => return,
        }
    }
}

/// The texts in an object, or why there are none. `None` without an answer.
async fn read(client: &Client, reference: &Reference) -> Option<Texts> {
    let (resource, ObjectKey { namespace, name }) = match reference {
        Reference::Certificate(key) | Reference::SecretAuthorities(key) => ("secrets", key),
        Reference::Authorities(key) | Reference::Parameters(key) => ("configmaps", key),
    };
    // Any other text could change the path, or never get an answer.
    if !is_object_name(namespace) || !is_object_name(name) {
        return Some(Err("has an invalid name: use lowercase letters, digits, '-' and '.'".to_owned()));
    }
    let response =
        call::get(client, &format!("/api/v1/namespaces/{namespace}/{resource}/{name}")).await.ok()?;
    match response.status {
        StatusCode::NOT_FOUND => Some(Err("does not exist".to_owned())),
        StatusCode::FORBIDDEN => Some(Err("cannot be read: the agent's role does not allow it".to_owned())),
        status if status.is_success() => {
            let object: Object = response.object().ok()?;
            let is_secret = resource == "secrets";
            let decode = |value: String| {
                if !is_secret {
                    return Some(value);
                }
                String::from_utf8(BASE64_STANDARD.decode(value).ok()?).ok()
            };
            Some(Ok(object.data.into_iter().filter_map(|(key, value)| Some((key, decode(value)?))).collect()))
        }
        StatusCode::BAD_REQUEST | StatusCode::UNPROCESSABLE_ENTITY => {
            Some(Err(format!("cannot be read: {}", response.status)))
        }
        _ => None,
    }
}

/// Whether it is a DNS subdomain, as Kubernetes requires for the names of Secrets and ConfigMaps.
fn is_object_name(name: &str) -> bool {
    let is_label = |label: &str| {
        let is_allowed = |byte: u8| byte.is_ascii_lowercase() || byte.is_ascii_digit() || byte == b'-';
        !label.is_empty() && label.bytes().all(is_allowed)
    };
    name.len() <= 253 && name.split('.').all(is_label)
}

/// Envoy would reject the whole configuration for one invalid certificate.
fn certificate(data: &BTreeMap<String, String>) -> Result<Arc<Certificate>, String> {
    let text = |key: &str, of_istio| {
        let found = data.get(key).or_else(|| data.get(of_istio));
        found.ok_or_else(|| format!("has no text in the key {key}"))
    };
    let (chain, key) = (text("tls.crt", "cert")?, text("tls.key", "key")?);
    let certificates = CertificateDer::pem_slice_iter(chain.as_bytes()).collect::<Result<Vec<_>, _>>();
    let certificates = certificates.ok().filter(|chain| is_x509(chain));
    let certificates = certificates.ok_or("has no valid certificate in the key tls.crt")?;
    let private_key = PrivateKeyDer::from_pem_slice(key.as_bytes());
    let private_key = private_key.map_err(|_| "has no valid private key in the key tls.key")?;
    let provider = rustls::crypto::aws_lc_rs::default_provider();
    CertifiedKey::from_der(certificates, private_key, &provider)
        .map_err(|error| format!("has a certificate and a private key that do not fit: {error}"))?;
    Ok(Arc::new(Certificate { chain: chain.clone(), key: key.clone() }))
}

fn authorities(data: &BTreeMap<String, String>) -> Result<String, String> {
    let pem = data.get("ca.crt").or_else(|| data.get("cacert")).ok_or("has no text in the key ca.crt")?;
    let certificates = CertificateDer::pem_slice_iter(pem.as_bytes()).collect::<Result<Vec<_>, _>>();
    match certificates {
        Ok(certificates) if is_x509(&certificates) => Ok(pem.clone()),
        _ => Err("has no valid CA certificates in the key ca.crt".to_owned()),
    }
}

/// A PEM block can contain any bytes.
fn is_x509(certificates: &[CertificateDer<'_>]) -> bool {
    !certificates.is_empty()
        && certificates.iter().all(|der| x509_parser::parse_x509_certificate(der).is_ok())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn invalid_name_is_an_error_without_a_request() {
        let server = tower::service_fn(async |request: http::Request<kube::client::Body>| -> Result<http::Response<kube::client::Body>, String> {
            Err(format!("unexpected request for {}", request.uri()))
        });
        let client = Client::new(server, "demo");
        for name in ["my-cert ", "../../shop/secrets/private", "a?watch=true", "..", ""] {
            let key = ObjectKey { namespace: "demo".into(), name: name.into() };
            let result = read(&client, &Reference::Certificate(key)).await;
            assert!(
                matches!(&result, Some(Err(error)) if error.contains("invalid name")),
                "{name:?}: {result:?}"
            );
        }
    }

    #[test]
    fn ca_certificate_must_be_x509() {
        let pem = "-----BEGIN CERTIFICATE-----\nAAAA\n-----END CERTIFICATE-----\n";
        assert!(authorities(&[("ca.crt".to_owned(), pem.to_owned())].into()).is_err());
    }
}
