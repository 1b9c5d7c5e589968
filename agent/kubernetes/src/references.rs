//! Reads the Secrets and ConfigMaps that Gateways and DestinationRules refer to.
//!
//! The agent may only read them by name, and not list all Secrets of the cluster. It therefore
//! reads them again periodically.

mod object_name;
mod schedule;

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use agent_inject::gateway::Parameters;
use agent_objects::ObjectKey;
use agent_translate::ingress::contents::{Certificate, Contents, Reference, References};
use base64::Engine;
use base64::prelude::BASE64_STANDARD;
use federation_kit::drain::DrainWatcher;
use futures::StreamExt;
use futures::stream::FuturesUnordered;
use http::StatusCode;
use kube::Client;
use rustls::pki_types::pem::PemObject;
use rustls::pki_types::{CertificateDer, CertificateRevocationListDer, PrivateKeyDer};
use rustls::sign::CertifiedKey;
use serde::Deserialize;
use tokio::sync::watch;
use tokio::time::Instant;

use self::object_name::ObjectName;
use self::schedule::{Attempt, DEADLINE, Outcome, Request, Schedule};
use crate::call::{self, CallError};

/// Time after which a read frees its slot, and is repeated with the longer timeout of all requests.
const SLOW_READ: Duration = Duration::from_secs(3);

type Texts = Result<BTreeMap<String, String>, String>;

#[derive(Deserialize)]
struct Object {
    #[serde(default)]
    data: BTreeMap<String, String>,
}

/// Publishes the contents of `references` until the drain. An object is missing in [`Contents`]
/// until the API server has answered, or until its deadline makes it invalid. Afterwards, a read
/// without an answer changes nothing.
pub async fn run(
    client: Client,
    mut references: watch::Receiver<References>,
    contents: watch::Sender<Arc<Contents>>,
    drain: DrainWatcher,
) {
    let mut schedule = Schedule::default();
    let mut reads = FuturesUnordered::new();
    let publish = |reference: &Reference, texts| {
        contents.send_if_modified(|all| store(all, reference, texts))
    };
    references.mark_changed();

    loop {
        while let Some((attempt, request)) = schedule.start(Instant::now()) {
            reads.push(attempt_read(&client, attempt, request));
        }

        while let Some(reference) = schedule.expire(Instant::now()) {
            if !contents.borrow().has(&reference) {
                let message = format!(
                    "cannot be read: no answer from the API server within {} s",
                    DEADLINE.as_secs()
                );
                publish(&reference, Some(Err(message)));
            }
        }

        let next_event = schedule.next_event();

        tokio::select! {
            Ok(()) = references.changed() => {
                let wanted = references.borrow_and_update().clone();
                for unused in schedule.update(wanted, Instant::now()) {
                    publish(&unused, None);
                }
            }
            Some((attempt, request, result)) = reads.next() => {
                let outcome = match &result {
                    Ok(Ok(_)) => Outcome::Found,
                    Ok(Err(_)) => Outcome::Missing,
                    Err(outcome) => *outcome,
                };
                if schedule.finish(attempt, &request, outcome, Instant::now()) && let Ok(texts) = result {
                    publish(&request.1, Some(texts));
                }
            }
            () = tokio::time::sleep_until(next_event.unwrap_or_else(Instant::now)), if next_event.is_some() => {}
            () = drain.wait() => return,
        }
    }
}

/// Sets the content of an object, or removes it. Returns whether that is a change.
fn store(contents: &mut Arc<Contents>, reference: &Reference, texts: Option<Texts>) -> bool {
    macro_rules! set {
        ($table:ident, $key:expr, $parse:expr) => {{
            let content = texts.map(|texts| texts.and_then(|data| $parse(&data)));
            if contents.$table.get($key) == content.as_ref() {
                return false;
            }
            let table = &mut Arc::make_mut(contents).$table;
            table.remove($key);
            table.extend(content.map(|content| ($key.clone(), content)));
        }};
    }

    match reference {
        Reference::Certificate(key) => set!(certificates, key, certificate),
        Reference::Authorities(key) => set!(authorities, key, authorities),
        Reference::SecretAuthorities(key) => {
            set!(secret_authorities, key, authorities_with_revocations)
        }
        Reference::Parameters(key) => set!(parameters, key, Parameters::from_patches),
    }

    true
}

async fn attempt_read(
    client: &Client,
    attempt: Attempt,
    request: Request,
) -> (Attempt, Request, Result<Texts, Outcome>) {
    let reading = read(client, &request.1);
    let result = match attempt {
        Attempt::Retry => reading.await,
        Attempt::First | Attempt::Refresh => tokio::time::timeout(SLOW_READ, reading)
            .await
            .unwrap_or(Err(Outcome::NoAnswer)),
    };
    (attempt, request, result)
}

/// The texts in an object, or why there are none. Fails without an answer.
async fn read(client: &Client, reference: &Reference) -> Result<Texts, Outcome> {
    let (resource, ObjectKey { namespace, name }) = match reference {
        Reference::Certificate(key) | Reference::SecretAuthorities(key) => ("secrets", key),
        Reference::Authorities(key) | Reference::Parameters(key) => ("configmaps", key),
    };
    let Some((namespace, name)) = ObjectName::parse(namespace).zip(ObjectName::parse(name)) else {
        return Ok(Err(
            "has an invalid name: use lowercase letters, digits, '-' and '.'".to_owned(),
        ));
    };

    let response = call::get(client, &name.path(resource, namespace))
        .await
        .map_err(|error| match error {
            CallError::Transport(_) => Outcome::Unreachable,
            _ => Outcome::NoAnswer,
        })?;

    match response.status {
        StatusCode::NOT_FOUND => Ok(Err("does not exist".to_owned())),
        StatusCode::FORBIDDEN => Ok(Err(
            "cannot be read: the agent's role does not allow it".to_owned()
        )),
        status if status.is_success() => {
            let object: Object = response.object().map_err(|_| Outcome::NoAnswer)?;
            let is_secret = resource == "secrets";
            let decode = |value: String| {
                if !is_secret {
                    return Some(value);
                }
                // A binary revocation list must be invalid, and not missing.
                Some(String::from_utf8_lossy(&BASE64_STANDARD.decode(value).ok()?).into_owned())
            };

            Ok(Ok(object
                .data
                .into_iter()
                .filter_map(|(key, value)| Some((key, decode(value)?)))
                .collect()))
        }
        StatusCode::BAD_REQUEST | StatusCode::UNPROCESSABLE_ENTITY => {
            Ok(Err(format!("cannot be read: {}", response.status)))
        }
        _ => Err(Outcome::NoAnswer),
    }
}

/// The text in the key of Kubernetes, or else in that of Istio. An empty text counts as missing.
fn text<'a>(
    data: &'a BTreeMap<String, String>,
    key: &str,
    of_istio: &str,
) -> Result<&'a String, String> {
    let found = [key, of_istio]
        .into_iter()
        .filter_map(|key| data.get(key))
        .find(|text| !text.is_empty());
    found.ok_or_else(|| format!("has no text in the key {key}"))
}

/// Envoy would reject the whole configuration for one invalid certificate.
fn certificate(data: &BTreeMap<String, String>) -> Result<Arc<Certificate>, String> {
    let chain = text(data, "tls.crt", "cert")?;
    let key = text(data, "tls.key", "key")?;
    let certificates =
        CertificateDer::pem_slice_iter(chain.as_bytes()).collect::<Result<Vec<_>, _>>();
    let certificates = certificates.ok().filter(|chain| is_x509(chain));
    let certificates = certificates.ok_or("has no valid certificate in the key tls.crt")?;
    let private_key = PrivateKeyDer::from_pem_slice(key.as_bytes());
    let private_key = private_key.map_err(|_| "has no valid private key in the key tls.key")?;
    let provider = rustls::crypto::aws_lc_rs::default_provider();
    CertifiedKey::from_der(certificates, private_key, &provider)
        .map_err(|error| format!("has a certificate and a private key that do not fit: {error}"))?;

    Ok(Arc::new(Certificate {
        chain: chain.clone(),
        key: key.clone(),
    }))
}

fn authorities(data: &BTreeMap<String, String>) -> Result<String, String> {
    let pem = text(data, "ca.crt", "cacert")?;
    let certificates =
        CertificateDer::pem_slice_iter(pem.as_bytes()).collect::<Result<Vec<_>, _>>();
    match certificates {
        Ok(certificates) if is_x509(&certificates) => Ok(pem.clone()),
        _ => Err("has no valid CA certificates in the key ca.crt".to_owned()),
    }
}

/// Envoy enforces the certificate revocation lists that follow its CA certificates.
fn authorities_with_revocations(data: &BTreeMap<String, String>) -> Result<String, String> {
    let authorities = authorities(data)?;
    let Ok(pem) = text(data, "ca.crl", "crl") else {
        return Ok(authorities);
    };

    let is_valid =
        |der: &CertificateRevocationListDer<'_>| x509_parser::parse_x509_crl(der).is_ok();

    match CertificateRevocationListDer::pem_slice_iter(pem.as_bytes())
        .collect::<Result<Vec<_>, _>>()
    {
        Ok(lists) if !lists.is_empty() && lists.iter().all(is_valid) => {
            // Another block, such as a certificate, would become trusted.
            let block = |der: &CertificateRevocationListDer<'_>| {
                let encoded = BASE64_STANDARD.encode(der);
                let lines: Vec<_> = encoded
                    .as_bytes()
                    .chunks(64)
                    .map(String::from_utf8_lossy)
                    .collect();

                format!(
                    "-----BEGIN X509 CRL-----\n{}\n-----END X509 CRL-----\n",
                    lines.join("\n")
                )
            };

            Ok(format!(
                "{}\n{}",
                authorities.trim_end(),
                lists.iter().map(block).collect::<String>()
            ))
        }
        _ => Err("has no valid PEM revocation list in the key ca.crl".to_owned()),
    }
}

/// A PEM block can contain any bytes.
fn is_x509(certificates: &[CertificateDer<'_>]) -> bool {
    !certificates.is_empty()
        && certificates
            .iter()
            .all(|der| x509_parser::parse_x509_certificate(der).is_ok())
}

#[cfg(test)]
mod tests;
