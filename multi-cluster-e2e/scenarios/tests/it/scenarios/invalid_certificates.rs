//! A gateway refuses clients with invalid certificates, and counts them by reason. Most
//! certificates are signed by the CA of a member cluster, as if its operator were the attacker.

use std::sync::Arc;
use std::time::{Duration, SystemTime};

use anyhow::{Context, ensure};
use federation_model::SpiffeId;
use federation_trust::authorize::AllowAll;
use federation_trust::tls::{ClientTls, ServerAuth, client_config};
use federation_trust::{BundleSet, DomainCa, SharedBundles, provider};
use multi_cluster_e2e_lab::client::mtls::{Refusal, call_with};
use multi_cluster_e2e_lab::lab::Lab;
use multi_cluster_e2e_lab::topology::SERVICE_PORT;
use multi_cluster_e2e_lab::wait::{Condition, wait_until};
use multi_cluster_e2e_scenarios::{TIMEOUT, start_small_lab};
use rcgen::{
    BasicConstraints, CertificateParams, CustomExtension, DistinguishedName,
    ExtendedKeyUsagePurpose, IsCa, Issuer, KeyPair, KeyUsagePurpose, SanType,
};
use rustls::ClientConfig;
use rustls::pki_types::CertificateDer;

const ID: &str = "spiffe://east.lab/isthmus/gateway";
const HOUR: Duration = Duration::from_secs(3_600);

/// A certificate chain with the private key of its leaf.
struct Credentials {
    chain: Vec<CertificateDer<'static>>,
    key: KeyPair,
}

/// A CA that signs any certificate.
struct Forger {
    certificate: CertificateDer<'static>,
    key: KeyPair,
}

impl Forger {
    /// Uses the CA of a cluster.
    fn from_cluster(lab: &Lab, cluster: &str) -> anyhow::Result<Self> {
        let data = lab.layout().cluster(cluster).join("data");
        let read = |name: &str| std::fs::read_to_string(data.join(name));
        let domain = format!("{cluster}.lab").parse()?;
        let ca = DomainCa::load(&domain, &read("ca.pem")?, &read("ca.key")?)?;
        Self::with(&ca)
    }

    fn with(ca: &DomainCa) -> anyhow::Result<Self> {
        let key = KeyPair::from_pem(&ca.key_pem())?;
        Ok(Self {
            certificate: ca.certificate().clone(),
            key,
        })
    }

    /// Signs a valid certificate after `modify` has changed it.
    fn sign(&self, modify: impl FnOnce(&mut CertificateParams)) -> anyhow::Result<Credentials> {
        let key = KeyPair::generate()?;
        let mut params = CertificateParams::default();
        let now = SystemTime::now();
        params.not_before = (now - HOUR).into();
        params.not_after = (now + HOUR).into();
        params.distinguished_name = DistinguishedName::new();
        params.subject_alt_names = vec![uri(ID)];
        params.key_usages = vec![KeyUsagePurpose::DigitalSignature];

        params.extended_key_usages = vec![
            ExtendedKeyUsagePurpose::ServerAuth,
            ExtendedKeyUsagePurpose::ClientAuth,
        ];
        modify(&mut params);

        let signer = KeyPair::from_pem(&self.key.serialize_pem())?;
        let issuer = Issuer::from_ca_cert_der(&self.certificate, signer)?;
        let leaf = params.signed_by(&key, &issuer)?.der().clone();
        Ok(Credentials {
            chain: vec![leaf, self.certificate.clone()],
            key,
        })
    }

    /// Creates an intermediate signer.
    fn intermediate(&self, modify: impl FnOnce(&mut CertificateParams)) -> anyhow::Result<Self> {
        let Credentials { mut chain, key } = self.sign(modify)?;
        Ok(Self {
            certificate: chain.remove(0),
            key,
        })
    }
}

fn uri(text: &str) -> SanType {
    SanType::URI(
        text.try_into()
            .unwrap_or_else(|_| unreachable!("{text} is ASCII")),
    )
}

fn make_ca(params: &mut CertificateParams) {
    params.is_ca = IsCa::Ca(BasicConstraints::Unconstrained);
    params.key_usages = vec![
        KeyUsagePurpose::KeyCertSign,
        KeyUsagePurpose::DigitalSignature,
    ];
}

/// TLS configuration of a client that accepts the gateway of `west` and presents these credentials.
fn client(
    lab: &Lab,
    credentials: Option<Credentials>,
    alpn: &[&str],
) -> anyhow::Result<Arc<ClientConfig>> {
    let west = DomainCa::load(
        &"west.lab".parse()?,
        &std::fs::read_to_string(lab.layout().cluster("west").join("data/ca.pem"))?,
        &std::fs::read_to_string(lab.layout().cluster("west").join("data/ca.key"))?,
    )?;

    let bundle =
        federation_model::Bundle::new("west.lab".parse()?, vec![west.ca_certificate()], 1, 1);
    let bundles = SharedBundles::new(BundleSet::from_bundles([&bundle]).0);
    let server = ServerAuth::Bundles {
        bundles,
        authorize: Arc::new(AllowAll),
    };
    let alpn = alpn.iter().map(|name| name.as_bytes().to_vec()).collect();

    let mut config = (*client_config(ClientTls {
        identity: None,
        server,
        alpn,
    })?)
    .clone();

    if let Some(Credentials { chain, key }) = credentials {
        let key = rustls::pki_types::PrivateKeyDer::try_from(key.serialize_der())
            .map_err(anyhow::Error::msg)?;
        let key = provider().key_provider.load_private_key(key)?;
        config.client_auth_cert_resolver = Arc::new(rustls::sign::SingleCertAndKey::from(
            rustls::sign::CertifiedKey::new(chain, key),
        ));
    }

    Ok(Arc::new(config))
}

/// Description, credentials, and the reason in the gateway's metric.
type Case = (&'static str, Option<Credentials>, &'static str);

fn cases(east: &Forger, west: &Forger) -> anyhow::Result<Vec<Case>> {
    let id = |text: String| {
        east.sign(move |params| params.subject_alt_names = vec![uri(&text)])
            .map(Some)
    };

    let unknown_ca = DomainCa::create(
        &"east.lab".parse()?,
        federation_trust::Lifetime::starting_at(SystemTime::now(), HOUR),
    )?;
    let gateway_id = |params: &mut CertificateParams| params.subject_alt_names = vec![uri(ID)];
    let leaf = east.intermediate(gateway_id)?;
    let mut signed_by_leaf = leaf.sign(gateway_id)?;
    signed_by_leaf.chain.push(east.certificate.clone());

    let intermediate = east.intermediate(make_ca)?;
    let mut excess_path_length = intermediate.sign(gateway_id)?;
    excess_path_length.chain.push(east.certificate.clone());

    let critical_extension = |params: &mut CertificateParams| {
        let mut extension =
            CustomExtension::from_oid_content(&[1, 3, 6, 1, 4, 1, 99_999, 1], vec![0x05, 0x00]);
        extension.set_criticality(true);
        params.custom_extensions.push(extension);
    };

    let now = SystemTime::now();
    Ok(vec![
        ("no certificate", None, "no_certificate"),
        (
            "a valid id from an unknown CA",
            Some(Forger::with(&unknown_ca)?.sign(gateway_id)?),
            "unknown_issuer",
        ),
        (
            "the CA of another cluster",
            Some(west.sign(gateway_id)?),
            "unknown_issuer",
        ),
        (
            "the CA of another cluster, with the domain in capitals",
            Some(
                west.sign(|p| {
                    p.subject_alt_names = vec![uri("spiffe://EAST.LAB/isthmus/gateway")]
                })?,
            ),
            "unknown_issuer",
        ),
        (
            "expired",
            Some(east.sign(|p| p.not_after = (now - HOUR / 2).into())?),
            "bad_certificate",
        ),
        (
            "not yet valid",
            Some(east.sign(|p| p.not_before = (now + HOUR / 2).into())?),
            "bad_certificate",
        ),
        (
            "two names",
            Some(east.sign(|p| p.subject_alt_names.push(uri("spiffe://east.lab/b")))?),
            "bad_certificate",
        ),
        (
            "a CA certificate as leaf",
            Some(east.sign(|p| {
                gateway_id(p);
                make_ca(p);
            })?),
            "bad_certificate",
        ),
        (
            "a leaf certificate as CA",
            Some(signed_by_leaf),
            "unknown_issuer",
        ),
        (
            "an intermediate CA despite a path length of zero",
            Some(excess_path_length),
            "unknown_issuer",
        ),
        (
            "only for servers",
            Some(east.sign(|p| p.extended_key_usages = vec![ExtendedKeyUsagePurpose::ServerAuth])?),
            "bad_certificate",
        ),
        (
            "an unknown critical extension",
            Some(east.sign(critical_extension)?),
            "bad_certificate",
        ),
        (
            "an id with a user",
            id("spiffe://me@east.lab/isthmus/gateway".into())?,
            "bad_certificate",
        ),
        (
            "an id with a port",
            id("spiffe://east.lab:443/isthmus/gateway".into())?,
            "bad_certificate",
        ),
        (
            "an id with ..",
            id("spiffe://east.lab/x/../isthmus/gateway".into())?,
            "bad_certificate",
        ),
        (
            "an id with an empty segment",
            id("spiffe://east.lab//isthmus/gateway".into())?,
            "bad_certificate",
        ),
        (
            "an id of 3,000 bytes",
            id(format!("spiffe://east.lab/{}", "a".repeat(2_982)))?,
            "bad_certificate",
        ),
        (
            "the path in capitals",
            id("spiffe://east.lab/ISTHMUS/GATEWAY".into())?,
            "not_a_workload",
        ),
        (
            "the id of a trust domain",
            id("spiffe://east.lab".into())?,
            "bad_certificate",
        ),
    ])
}

#[tokio::test(flavor = "multi_thread")]
async fn invalid_certificates_are_refused_and_counted() -> anyhow::Result<()> {
    let lab = start_small_lab().await?;
    let east = Forger::from_cluster(&lab, "east")?;
    let west = Forger::from_cluster(&lab, "west")?;
    let west_gateway = lab.cluster("west")?;
    let sni =
        |service: &str| format!("outbound_.{SERVICE_PORT}_._.{service}.demo.svc.clusterset.local");
    let refusals = async |reason: &str| {
        let labels = format!("reason=\"{reason}\"");
        lab.observer()
            .metric(
                west_gateway.gateway_http,
                "isthmus_gateway_refused_total",
                &labels,
            )
            .await
    };
    let attempt = async |what: &str, config, service: &str, reason: &str| -> anyhow::Result<()> {
        let before = refusals(reason).await?;
        let result = call_with(config, west_gateway.gateway, &sni(service)).await?;
        let alert = match &result.answer {
            Err(Refusal::Alert(alert)) => alert,
            other => anyhow::bail!("{what}: {other:?} instead of a TLS alert"),
        };

        // The gateway counts the refusal after it has sent the alert.
        let counted = || async {
            let more = refusals(reason).await? - before;
            Ok(if more > 0.5 {
                Condition::Met(more)
            } else {
                Condition::NotMet("not counted".to_owned())
            })
        };

        let (counted, _) = wait_until(
            &format!("{what} to be counted as {reason}"),
            TIMEOUT,
            counted,
        )
        .await?;

        ensure!(counted < 1.5, "{what}: counted {counted} times as {reason}");
        println!("{what}: {alert}, counted as {reason}");
        Ok(())
    };

    // The unmodified certificate is accepted.
    let valid = client(&lab, Some(east.sign(|_| ())?), &["istio"])?;
    let result = call_with(valid, west_gateway.gateway, &sni("echo")).await?;
    ensure!(
        result
            .answer
            .as_ref()
            .is_ok_and(|text| text.starts_with("HTTP/1.1 200")),
        "{:?}",
        result.answer
    );
    let gateway: SpiffeId = "spiffe://west.lab/isthmus/gateway".parse()?;
    assert_eq!(
        result
            .server
            .context("the gateway presented no certificate")?,
        gateway
    );

    for (what, credentials, reason) in cases(&east, &west)? {
        attempt(what, client(&lab, credentials, &["istio"])?, "echo", reason).await?;
    }
    let valid = || east.sign(|_| ()).map(Some);
    attempt(
        "a service that is not exported",
        client(&lab, valid()?, &["istio"])?,
        "private",
        "unknown_name",
    )
    .await?;
    attempt(
        "another protocol",
        client(&lab, valid()?, &["smtp"])?,
        "echo",
        "wrong_alpn",
    )
    .await?;
    attempt(
        "no protocol",
        client(&lab, valid()?, &[])?,
        "echo",
        "wrong_alpn",
    )
    .await?;

    // The gateway issues no session tickets, because a resumed session would skip the verification.
    let config = client(&lab, valid()?, &["istio"])?;
    let mut resumable = (*config).clone();
    resumable.resumption = rustls::client::Resumption::in_memory_sessions(8);
    let resumable = Arc::new(resumable);
    for _ in 0..2 {
        let result = call_with(Arc::clone(&resumable), west_gateway.gateway, &sni("echo")).await?;
        ensure!(result.answer.is_ok() && !result.resumed, "{result:?}");
    }
    lab.down().await
}
