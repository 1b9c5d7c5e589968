//! Creates the certificates that a lab starts with: the clusterset's CA, an operator's certificate
//! and, with a shared root, the clusters' CAs. The daemons issue all other certificates themselves.

use std::io::Write;
use std::os::unix::fs::OpenOptionsExt;
use std::path::Path;
use std::time::{Duration, SystemTime};

use anyhow::Context;
use federation_model::{SpiffeId, TrustDomain};
use federation_trust::ca::{KeyKind, RootCa};
use federation_trust::csr;
use federation_trust::domain_ca::DomainCa;
use federation_trust::identity::Identity;
use federation_trust::infra::admin_id;
use federation_trust::key::PrivateKey;
use federation_trust::lifetime::Lifetime;

use crate::layout::{Layout, create_private_dir};
use crate::topology::Topology;

/// Lifetime of all certificates created here.
const LIFETIME: Duration = Duration::from_secs(30 * 24 * 3600);

/// Creates the CA of the clusterset in `ca/` and an operator's identity in `admin/`.
pub fn create(layout: &Layout, clusterset: &TrustDomain) -> anyhow::Result<()> {
    write(layout, &new_ca(clusterset)?)
}

/// Creates the same files, with all CAs issued by a new root, and a CA for each cluster. The root's
/// files are those of `isthmus ca init`, so that `isthmus ca issue` can issue more CAs.
pub fn create_shared(layout: &Layout, topology: &Topology) -> anyhow::Result<()> {
    let lifetime = Lifetime::starting_at(SystemTime::now(), LIFETIME);
    let root = RootCa::create(KeyKind::EcdsaP256, lifetime)?;
    write(
        layout,
        &root.issue(&topology.clusterset, KeyKind::EcdsaP256, lifetime)?,
    )?;
    write_secret(&layout.ca().join("root-cert.pem"), &root.chain().to_pem())?;
    write_secret(&layout.ca().join("root-key.pem"), &root.key_pem())?;

    for cluster in &topology.clusters {
        issue_cluster_ca(layout, topology, cluster.id.as_str(), &root)?;
    }

    Ok(())
}

/// Issues the CA of a cluster from `root`, in the directory that the cluster's agent reads.
pub fn issue_cluster_ca(
    layout: &Layout,
    topology: &Topology,
    cluster: &str,
    root: &RootCa,
) -> anyhow::Result<()> {
    let lifetime = Lifetime::starting_at(SystemTime::now(), LIFETIME);
    let domain = TrustDomain::of_cluster(&cluster.parse()?, &topology.clusterset)?;
    let cluster_ca = root.issue(&domain, KeyKind::EcdsaP256, lifetime)?;
    let dir = layout.cluster_ca(cluster);
    create_private_dir(&dir)?;
    write_secret(&dir.join("ca-key.pem"), &cluster_ca.key_pem())?;
    write_secret(&dir.join("cert-chain.pem"), &cluster_ca.chain().to_pem())
}

/// Creates a root CA that no cluster trusts yet.
pub fn new_root_ca() -> anyhow::Result<RootCa> {
    Ok(RootCa::create(
        KeyKind::EcdsaP256,
        Lifetime::starting_at(SystemTime::now(), LIFETIME),
    )?)
}

fn write(layout: &Layout, ca: &DomainCa) -> anyhow::Result<()> {
    let clusterset = ca.domain();
    create_private_dir(&layout.ca())?;
    write_secret(&layout.ca().join("cert.pem"), &ca.cert_pem())?;
    write_secret(&layout.ca().join("key.pem"), &ca.key_pem())?;

    let admin = issue(ca, &admin_id(clusterset, "lab")?)?;
    let (chain, key) = admin.to_pem();
    create_private_dir(&layout.admin())?;
    write_secret(&layout.admin().join("cert.pem"), &chain)?;
    write_secret(&layout.admin().join("key.pem"), &key)?;
    write_secret(&layout.admin().join("ca.pem"), &ca.cert_pem())
}

/// Creates a CA for `domain`. The checks also use it to sign certificates that must be rejected.
pub fn new_ca(domain: &TrustDomain) -> anyhow::Result<DomainCa> {
    Ok(DomainCa::create(
        domain,
        Lifetime::starting_at(SystemTime::now(), LIFETIME),
    )?)
}

/// Issues a certificate for `id` with a new key.
pub fn issue(ca: &DomainCa, id: &SpiffeId) -> anyhow::Result<Identity> {
    let key = PrivateKey::generate()?;
    let request = csr::verify_csr(&key.csr()?.0)?;
    let chain = ca.issue(
        &request,
        id,
        Lifetime::starting_at(SystemTime::now(), LIFETIME),
    )?;
    Ok(Identity::new(chain, &key)?)
}

/// Issues a certificate for `id` from the CA of another trust domain, as the owner of that CA's key
/// could.
pub fn forge(ca: &DomainCa, id: &SpiffeId) -> anyhow::Result<Identity> {
    let key = PrivateKey::generate()?;
    let pair = rcgen::KeyPair::from_pem(&key.to_pem())?;
    let signer = rcgen::KeyPair::from_pem(&ca.key_pem())?;
    let mut params = rcgen::CertificateParams::default();
    params.distinguished_name = rcgen::DistinguishedName::new();
    params.subject_alt_names = vec![rcgen::SanType::URI(id.to_string().try_into()?)];
    params.key_usages = vec![rcgen::KeyUsagePurpose::DigitalSignature];

    let issuer = rcgen::Issuer::from_ca_cert_der(ca.certificate(), signer)?;
    let certificate = params.signed_by(&pair, &issuer)?.der().clone();

    // Includes the root, so that rejection cannot be due to an incomplete chain.
    let chain = std::iter::once(&certificate)
        .chain(ca.chain().certificates())
        .cloned()
        .collect();
    Ok(Identity::new(chain, &key)?)
}

/// Writes a file with mode 0600.
pub fn write_secret(path: &Path, text: &str) -> anyhow::Result<()> {
    std::fs::OpenOptions::new()
        .create(true)
        .truncate(true)
        .write(true)
        .mode(0o600)
        .open(path)
        .and_then(|mut file| file.write_all(text.as_bytes()))
        .with_context(|| format!("cannot write {}", path.display()))
}
