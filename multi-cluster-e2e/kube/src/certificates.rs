//! Creates the certificates of one API server: a CA, and a server certificate for its loopback
//! address.

use std::net::IpAddr;
use std::path::Path;

use anyhow::Context;
use multi_cluster_e2e_lab::ca::write_secret;
use rcgen::{
    BasicConstraints, CertificateParams, DnType, ExtendedKeyUsagePurpose, IsCa, Issuer, KeyPair,
    KeyUsagePurpose, SanType,
};

/// Writes `ca.crt`, `tls.crt` and `tls.key`, and the key pair for service account tokens, `sa.key`
/// and `sa.pub`, into `dir`.
///
/// # Errors
/// If a file cannot be written.
pub fn create(dir: &Path, address: IpAddr) -> anyhow::Result<()> {
    let (ca, issuer) = create_ca()?;
    let key = KeyPair::generate()?;

    let mut params = CertificateParams::new(vec![
        "localhost".to_owned(),
        "kubernetes".to_owned(),
        "kubernetes.default.svc".to_owned(),
    ])?;

    params.subject_alt_names.push(SanType::IpAddress(address));
    params.extended_key_usages = vec![ExtendedKeyUsagePurpose::ServerAuth];
    params.use_authority_key_identifier_extension = true;

    let certificate = params
        .signed_by(&key, &issuer)
        .context("cannot sign the API server's certificate")?;
    write_secret(&dir.join("ca.crt"), &ca)?;
    write_secret(&dir.join("tls.crt"), &certificate.pem())?;
    write_secret(&dir.join("tls.key"), &key.serialize_pem())?;

    let accounts = KeyPair::generate()?;
    write_secret(&dir.join("sa.key"), &accounts.serialize_pem())?;
    write_secret(&dir.join("sa.pub"), &accounts.public_key_pem())
}

/// Returns the certificate (PEM) of a new CA that signed nothing, for tests with the wrong CA.
///
/// # Errors
/// If no key can be generated.
pub fn untrusted_ca() -> anyhow::Result<String> {
    Ok(create_ca()?.0)
}

fn create_ca() -> anyhow::Result<(String, Issuer<'static, KeyPair>)> {
    let key = KeyPair::generate()?;
    let mut params = CertificateParams::default();
    params
        .distinguished_name
        .push(DnType::CommonName, "kubernetes-ca");
    params.is_ca = IsCa::Ca(BasicConstraints::Unconstrained);
    params.key_usages = vec![KeyUsagePurpose::KeyCertSign, KeyUsagePurpose::CrlSign];

    let pem = params.self_signed(&key)?.pem();
    Ok((pem, Issuer::new(params, key)))
}
