//! `ca issue`: issues a cluster's CA from a shared root, in the files that the agent and Istio
//! read.

use std::path::Path;
use std::time::SystemTime;

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use federation_model::TrustDomain;
use federation_trust::DomainCa;
use federation_trust::ca::{KeyKind, RootCa};
use federation_trust::pem::write_certificates;
use zeroize::Zeroizing;

use super::ca_files::CaFiles;
use super::{OutputDir, WrittenCa, ca_failure, failure, lifetime};
use crate::failure::{Failure, Kind};

/// Properties of the new CA.
#[derive(Debug)]
pub struct Options<'a> {
    /// Trust domain of the cluster.
    pub domain: &'a TrustDomain,
    /// Lifetime in days.
    pub days: u64,
    /// Key type.
    pub key_kind: KeyKind,
    /// Whether the CA gets name constraints.
    pub constrains_names: bool,
    /// Also writes a Secret manifest for this namespace.
    pub secret_namespace: Option<&'a str>,
}

/// Creates a CA with a new key, signed by the one in `ca`.
pub(crate) fn sign_new_ca(ca: &Path, options: &Options<'_>) -> Result<DomainCa, Failure> {
    let (signer, key) = CaFiles::with_key(ca)?;
    let chain = signer.chain()?;
    chain.check_validity(SystemTime::now()).map_err(|error| {
        Failure::new(
            Kind::Refused,
            format!("{} cannot sign certificates now: {error}", signer.name),
        )
    })?;

    let root = RootCa::load(&chain.to_pem(), &key).map_err(|error| {
        failure(
            format!("{} cannot sign the CA of a cluster", signer.name),
            &error,
        )
    })?;

    let issued = root
        .with_name_constraints(options.constrains_names)
        .issue(options.domain, options.key_kind, lifetime(options.days))
        .map_err(|error| ca_failure(&error))?;
    if issued.chain().root().is_none() {
        return Err(Failure::new(
            Kind::Refused,
            format!("the root certificate of {} is missing", signer.name),
        )
        .hint(
            "add the certificates up to the root to cert-chain.pem, or the root to root-cert.pem",
        ));
    }

    Ok(issued)
}

/// Issues a CA, signed by the one in `ca`, and writes it with its new key to `out`.
///
/// # Errors
/// When `ca` has no CA that can currently sign it, or a file cannot be written.
pub fn issue(ca: &Path, options: &Options<'_>, out: OutputDir<'_>) -> Result<WrittenCa, Failure> {
    let issued = sign_new_ca(ca, options)?;
    let certificate = issued.cert_pem();
    let key = issued.key_pem();
    let chain = issued.chain().to_pem();
    let root = write_certificates(issued.chain().root());

    let mut files: Vec<(&str, &str)> = vec![
        ("ca-cert.pem", &certificate),
        ("ca-key.pem", &key),
        ("cert-chain.pem", &chain),
        ("root-cert.pem", &root),
    ];

    let secret = options
        .secret_namespace
        .map(|namespace| secret_manifest("cacerts", namespace, &files));
    if let Some(secret) = &secret {
        files.push(("secret.yaml", secret));
    }

    let files = out.write(&files)?;
    Ok(WrittenCa::new(&issued, files))
}

/// File names and base64 need no quotes in YAML.
pub(crate) fn secret_manifest(
    name: &str,
    namespace: &str,
    files: &[(&str, &str)],
) -> Zeroizing<String> {
    let mut text = Zeroizing::new(format!(
        "apiVersion: v1\nkind: Secret\nmetadata:\n  name: {name}\n  namespace: \"{namespace}\"\n\
         type: Opaque\ndata:\n"
    ));
    for (name, content) in files {
        text.push_str(&format!("  {name}: {}\n", STANDARD.encode(content)));
    }
    text
}
