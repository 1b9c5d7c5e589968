use std::os::unix::fs::PermissionsExt;

use federation_model::rotation::Progress;
use federation_trust::Lifetime;
use federation_trust::ca::{KeyKind, RootCa};

use super::super::source::SigningCommand;
use super::CaSource::SelfSigned;
use federation_trust::infra::gateway_id;
use federation_trust::{BundleSet, CertificateIssuer, LocalCa};
use rustls_pki_types::UnixTime;

use super::*;

fn data(path: &Path) -> Arc<DataDir> {
    Arc::new(DataDir::open(path, &"lab".parse().unwrap(), &"east".parse().unwrap()).unwrap())
}

fn domain() -> TrustDomain {
    "east.lab".parse().unwrap()
}

async fn open(data: &Arc<DataDir>, source: &CaSource) -> Result<CaManager, CaError> {
    CaManager::open(Arc::clone(data), &domain(), source, None).await
}

fn signing_ca(manager: &CaManager) -> CaId {
    manager.trust.borrow().signing_ca.id()
}

/// The bundle as the federation returns it at `step`.
fn published_at(manager: &mut CaManager, step: Step) -> Bundle {
    let rotation = Some(Progress {
        step,
        target: RotationTarget::New,
    });
    Bundle {
        rotation,
        ..manager.rotation.trust(None, 1).bundle
    }
}

/// Writes a CA signed by `root` into the configured files.
fn write_configured_ca(root: &RootCa, directory: &Path) -> (CaId, CaSource) {
    let lifetime = Lifetime::starting_at(SystemTime::now(), Duration::from_secs(3_600));
    let ca: DomainCa = root.issue(&domain(), KeyKind::EcdsaP256, lifetime).unwrap();
    let cert = directory.join("given.pem");
    let key = directory.join("given.key");
    std::fs::write(&cert, ca.chain().to_pem()).unwrap();
    std::fs::write(&key, ca.key_pem().as_bytes()).unwrap();
    (ca.id(), CaSource::Files { cert, key })
}

fn root() -> RootCa {
    let lifetime = Lifetime::starting_at(SystemTime::now(), Duration::from_secs(3_600));
    RootCa::create(KeyKind::EcdsaP256, lifetime).unwrap()
}

#[tokio::test]
async fn self_signed_ca_is_created_once_with_private_key_file() {
    let directory = tempfile::tempdir().unwrap();
    let data = data(directory.path());
    let first = open(&data, &SelfSigned).await.unwrap();
    let second = open(&data, &SelfSigned).await.unwrap();
    assert_eq!(signing_ca(&first), signing_ca(&second));
    assert_eq!(
        first.trust.borrow().bundle.authorities,
        second.trust.borrow().bundle.authorities
    );

    let mode = std::fs::metadata(data.file("ca.key"))
        .unwrap()
        .permissions()
        .mode();
    assert_eq!(mode & 0o777, 0o600);
}

#[tokio::test(start_paused = true)]
async fn ca_rotation_survives_a_crash_between_file_writes() {
    let directory = tempfile::tempdir().unwrap();
    let data = data(directory.path());
    let mut manager = open(&data, &SelfSigned).await.unwrap();
    let old = signing_ca(&manager);
    let requested = published_at(&mut manager, Step::Requested);
    manager.advance(Some(&requested), false).await;
    let next = manager.rotation.next.clone().unwrap();

    // A restarted agent loads both CAs.
    let mut manager = open(&data, &SelfSigned).await.unwrap();
    assert_eq!(
        (
            signing_ca(&manager),
            manager.rotation.trust(None, 1).bundle.incoming
        ),
        (old, Some(next.ca.id()))
    );

    // The agent crashed after it replaced the key and before it replaced the certificate.
    std::fs::write(data.file("ca.key"), next.ca.key_pem().as_bytes()).unwrap();
    let manager = open(&data, &SelfSigned).await.unwrap();
    assert_eq!(signing_ca(&manager), next.ca.id());
    assert!(manager.rotation.next.is_none() && !data.file("ca-next.key").exists());
}

#[tokio::test(start_paused = true)]
async fn old_ca_is_kept_until_pending_handshakes_end() {
    let directory = tempfile::tempdir().unwrap();
    let data = data(directory.path());
    let mut manager = open(&data, &SelfSigned).await.unwrap();
    let requested = published_at(&mut manager, Step::Requested);
    manager.advance(Some(&requested), false).await;

    let next = manager.rotation.next.clone().unwrap().ca.id();
    let retiring = published_at(&mut manager, Step::Retiring);
    assert!(
        manager.advance(Some(&retiring), false).await.is_some() && manager.rotation.next.is_some()
    );

    tokio::time::advance(HANDSHAKE_TIMEOUT).await;
    assert_eq!(manager.advance(Some(&retiring), false).await, None);
    assert_eq!(
        (
            manager.rotation.current.ca.id(),
            manager.rotation.next.is_none()
        ),
        (next, true)
    );
    assert_eq!(signing_ca(&open(&data, &SelfSigned).await.unwrap()), next);
}

#[tokio::test(start_paused = true)]
async fn configured_ca_is_used_at_first_start_and_rotated_after_a_change() {
    let directory = tempfile::tempdir().unwrap();
    let data = data(directory.path());
    let root = root();
    let (first, files) = write_configured_ca(&root, directory.path());
    let mut manager = open(&data, &files).await.unwrap();
    assert_eq!(signing_ca(&manager), first);
    assert!(!manager.should_replace());

    // An operator requests a rotation before the files are replaced.
    let requested = published_at(&mut manager, Step::Requested);
    manager.advance(Some(&requested), false).await;

    let problem = manager.problem.borrow().clone().unwrap();
    assert!(
        problem.contains("replace the certificate and its key"),
        "{problem}"
    );

    let (second, _) = write_configured_ca(&root, directory.path());
    assert!(manager.should_replace());

    tokio::time::advance(CHECK_INTERVAL).await;
    manager.advance(None, true).await;
    assert_eq!(
        manager.rotation.next.as_ref().map(|next| next.ca.id()),
        Some(second)
    );

    assert_eq!(
        (signing_ca(&manager), manager.problem.borrow().clone()),
        (first, None)
    );
}

#[tokio::test]
async fn incomplete_ca_and_ca_of_other_domain_are_rejected() {
    let directory = tempfile::tempdir().unwrap();
    let data = data(directory.path());
    open(&data, &SelfSigned).await.unwrap();

    let other = CaManager::open(
        Arc::clone(&data),
        &"west.lab".parse().unwrap(),
        &SelfSigned,
        None,
    )
    .await;
    assert!(matches!(other, Err(CaError::Trust { .. })));

    std::fs::remove_file(data.file("ca.key")).unwrap();
    assert!(matches!(
        open(&data, &SelfSigned).await,
        Err(CaError::Incomplete { .. })
    ));

    std::fs::remove_file(data.file("ca.pem")).unwrap();
    let missing = CaSource::Files {
        cert: directory.path().join("no.pem"),
        key: directory.path().join("no.key"),
    };
    assert!(matches!(
        open(&data, &missing).await,
        Err(CaError::Incomplete { .. })
    ));
}

/// Signs with `openssl x509 -req`, as operators with only a root certificate and key do.
fn openssl(directory: &Path, extensions: &str) -> CaSource {
    let root = root();
    std::fs::write(directory.join("root.pem"), root.chain().to_pem()).unwrap();
    std::fs::write(directory.join("root.key"), root.key_pem().as_bytes()).unwrap();
    let sign = format!(
        "openssl x509 -req -CA root.pem -CAkey root.key -days 9 {extensions} 2>/dev/null && cat root.pem"
    );
    shell(&format!("cd {} && {sign}", directory.display()))
}

fn shell(script: &str) -> CaSource {
    let arguments = vec!["-c".to_owned(), script.to_owned()];
    CaSource::Command(SigningCommand {
        program: "sh".into(),
        arguments,
    })
}

#[tokio::test]
async fn signing_command_signs_ca_whose_key_stays_with_the_agent() {
    let directory = tempfile::tempdir().unwrap();
    let data = data(directory.path());
    let command = openssl(directory.path(), "-copy_extensions copyall");
    let mut manager = open(&data, &command).await.unwrap();
    let first = signing_ca(&manager);
    let chain = manager.rotation.current.ca.chain().certificates().count();
    assert_eq!(chain, 2, "the chain ends with the root");

    // A restart keeps the CA; an operator request replaces it.
    assert_eq!(signing_ca(&open(&data, &command).await.unwrap()), first);

    let requested = published_at(&mut manager, Step::Requested);
    manager.advance(Some(&requested), false).await;
    assert!(
        manager
            .rotation
            .next
            .as_ref()
            .is_some_and(|next| next.ca.id() != first)
    );
}

#[tokio::test]
async fn failure_of_signing_command_is_reported() {
    let directory = tempfile::tempdir().unwrap();
    let data = data(directory.path());
    let missing = SigningCommand {
        program: "/nowhere/sign".into(),
        arguments: vec![],
    };

    for (source, expected) in [
        // The certificate lacks the CA extensions.
        (openssl(directory.path(), ""), "cannot be used"),
        (
            shell("echo 'the vault is sealed' >&2; exit 3"),
            "exit status: 3: the vault is sealed",
        ),
        (shell("true"), "cannot be used"),
        (CaSource::Command(missing), "cannot be run"),
    ] {
        let error = chain(&open(&data, &source).await.unwrap_err()).to_string();
        assert!(error.contains(expected), "{error}");
        assert!(
            !data.file("ca.key").exists(),
            "nothing is stored after a failure"
        );
    }
}

#[tokio::test]
async fn renewed_certificate_of_the_same_key_is_adopted_without_a_rotation() {
    let directory = tempfile::tempdir().unwrap();
    let cert = directory.path().join("tls.crt");
    let key = directory.path().join("tls.key");
    std::fs::write(
        &key,
        federation_trust::PrivateKey::generate()
            .unwrap()
            .to_pem()
            .as_bytes(),
    )
    .unwrap();
    let issue = |days: &str| {
        let mut openssl = std::process::Command::new("openssl");
        openssl.args([
            "req",
            "-x509",
            "-subj",
            "/CN=east",
            "-addext",
            "keyUsage=keyCertSign",
            "-days",
            days,
        ]);

        assert!(
            openssl
                .arg("-key")
                .arg(&key)
                .arg("-out")
                .arg(&cert)
                .status()
                .unwrap()
                .success()
        );
    };
    issue("1");
    let data = data(directory.path());
    let files = CaSource::Files {
        cert: cert.clone(),
        key: key.clone(),
    };
    let mut manager = open(&data, &files).await.unwrap();
    let before = manager.rotation.trust(None, 1);
    assert!(!manager.adopt_renewed_certificate().unwrap());

    issue("2");
    assert!(manager.adopt_renewed_certificate().unwrap() && !manager.should_replace());
    let after = manager.rotation.trust(Some(&before.bundle), 1);
    assert!(after.signing_ca.lifetime().not_after > before.signing_ca.lifetime().not_after);
    assert_ne!(after.bundle.authorities, before.bundle.authorities);
    assert!(after.bundle.sequence > before.bundle.sequence && after.bundle.incoming.is_none());
    let restarted = open(&data, &files).await.unwrap();
    assert_eq!(
        restarted.trust.borrow().bundle.authorities,
        after.bundle.authorities
    );
}

#[tokio::test]
async fn ca_keeps_its_key_and_signs_whatever_the_date_is() {
    let year = Duration::from_secs(365 * 86_400);

    for created in [SystemTime::now() - 11 * year, SystemTime::now() + 11 * year] {
        let directory = tempfile::tempdir().unwrap();
        let data = data(directory.path());
        let ca = DomainCa::create(&domain(), Lifetime::starting_at(created, 10 * year)).unwrap();
        std::fs::write(data.file("ca.pem"), ca.cert_pem()).unwrap();
        std::fs::write(data.file("ca.key"), ca.key_pem()).unwrap();

        let trust = open(&data, &SelfSigned).await.unwrap().trust();
        let trust = Arc::clone(&trust.borrow());
        assert_eq!(trust.signing_ca.id(), ca.id());
        assert_eq!(
            std::fs::read_to_string(data.file("ca.pem")).unwrap(),
            ca.cert_pem()
        );

        let issuer = LocalCa::new(Arc::clone(&trust.signing_ca), Duration::from_secs(3_600));
        let identity = issuer.issue_identity(&gateway_id(&domain())).unwrap();
        let (bundles, _) = BundleSet::from_bundles([&trust.bundle]);
        identity.verify(&bundles, UnixTime::now()).unwrap();

        let restarted = open(&data, &SelfSigned).await.unwrap().trust();
        assert_eq!(
            restarted.borrow().bundle.authorities,
            trust.bundle.authorities
        );
    }
}
