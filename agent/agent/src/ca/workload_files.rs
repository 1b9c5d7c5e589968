//! Certificate files for workloads without a proxy, for example processes on virtual machines.

use std::path::PathBuf;
use std::sync::Arc;

use federation_kit::drain::DrainWatcher;
use federation_kit::exit::chain;
use federation_kit::files::{self, FileError};
use federation_kit::renewal::RenewalSchedule;
use federation_model::{Bundle, Lifetime, SpiffeId, TrustDomain};
use federation_trust::bundle_set::bundle_to_pem;
use federation_trust::{CertificateIssuer, Identity, IssueError};
use tokio::sync::watch;

use crate::ca::ClusterTrust;

/// A workload that reads its certificate from a directory: `cert.pem` (chain, leaf first),
/// `key.pem` (mode 0600) and `bundle.pem` (the CA certificates of the cluster's trust domain).
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct FileWorkload {
    /// The identity in the certificate.
    pub id: SpiffeId,
    /// The directory of the files.
    pub directory: PathBuf,
}

/// The certificate files were not updated.
#[derive(Debug, thiserror::Error)]
enum WorkloadError {
    #[error("cannot issue the certificate")]
    Issue(#[from] IssueError),
    #[error("cannot write the certificate files")]
    File(#[from] FileError),
}

impl FileWorkload {
    /// Writes the files at start, when the certificate is due, and whenever the trust configuration
    /// changes, until the drain. `written` receives the dates of the certificate in the files.
    pub async fn maintain_files(
        self,
        issuer: Arc<dyn CertificateIssuer>,
        mut trust: watch::Receiver<Arc<ClusterTrust>>,
        written: watch::Sender<Option<Lifetime>>,
        drain: DrainWatcher,
    ) {
        let mut schedule = RenewalSchedule::default();

        loop {
            let bundle = trust.borrow_and_update().bundle.clone();
            let current = match self.write(&*issuer, &bundle) {
                Ok(identity) => {
                    tracing::info!(id = %self.id, directory = %self.directory.display(), "wrote workload certificate");
                    schedule.succeeded(identity.lifetime());
                    written.send_replace(Some(identity.lifetime()));
                    Some(identity.lifetime())
                }
                Err(error) => {
                    tracing::error!(id = %self.id, error = %chain(&error), "workload certificate not written, retrying");
                    schedule.failed();
                    None
                }
            };

            tokio::select! {
                () = schedule.due(current) => {}
                Ok(()) = trust.changed() => {}
                () = drain.wait() => return,
            }
        }
    }

    /// Writes `cert.pem` last: a process that watches it finds the other files updated.
    fn write(
        &self,
        issuer: &dyn CertificateIssuer,
        bundle: &Bundle,
    ) -> Result<Identity, WorkloadError> {
        let identity = issuer.issue_identity(&self.id)?;
        let (certificate, key) = identity.to_pem();
        let file = |name| self.directory.join(name);
        files::write_atomic(&file("bundle.pem"), bundle_to_pem(bundle).as_bytes(), 0o644)?;
        files::write_atomic(&file("key.pem"), key.as_bytes(), 0o600)?;
        files::write_atomic(&file("cert.pem"), certificate.as_bytes(), 0o644)?;
        Ok(identity)
    }
}

/// The SPIFFE id of a service account in `domain`.
///
/// # Errors
/// If the namespace or the service account has an invalid name.
pub fn workload_id(
    domain: &TrustDomain,
    namespace: &str,
    account: &str,
) -> Result<SpiffeId, String> {
    let namespace = namespace.parse().map_err(|error| format!("{error}"))?;
    SpiffeId::workload(domain, &namespace, account).map_err(|error| format!("{error}"))
}

#[cfg(test)]
mod tests {
    use std::time::{Duration, SystemTime};

    use std::os::unix::fs::PermissionsExt;

    use federation_trust::{BundleSet, DomainCa, Lifetime, LocalCa};
    use rustls_pki_types::UnixTime;

    use super::*;

    #[tokio::test]
    async fn workload_files_are_consistent_and_follow_a_ca_rotation() {
        let directory = tempfile::tempdir().unwrap();
        let domain: TrustDomain = "east.lab".parse().unwrap();
        let lifetime = Lifetime::starting_at(SystemTime::now(), Duration::from_secs(100_000));
        let new_trust = || {
            let signing_ca = Arc::new(DomainCa::create(&domain, lifetime).unwrap());
            let bundle = Bundle::new(domain.clone(), vec![signing_ca.ca_certificate()], 1, 1);
            Arc::new(ClusterTrust {
                bundle,
                signing_ca,
                rotation: None,
            })
        };
        let first = new_trust();
        let (sender, receiver) = watch::channel(Arc::clone(&first));
        let issuer = Arc::new(LocalCa::new(
            Arc::clone(&first.signing_ca),
            Duration::from_secs(3_600),
        ));
        let id = workload_id(&domain, "demo", "echo").unwrap();
        let workload = FileWorkload {
            id: id.clone(),
            directory: directory.path().to_owned(),
        };
        let (trigger, drain) = federation_kit::drain::channel();
        let task = tokio::spawn(workload.maintain_files(
            Arc::clone(&issuer) as _,
            receiver,
            watch::Sender::default(),
            drain,
        ));

        let issued_by = async |trust: &ClusterTrust| {
            let read = |name: &str| std::fs::read_to_string(directory.path().join(name)).ok();
            let identity = Identity::from_pem(&read("cert.pem")?, &read("key.pem")?).ok()?;
            let (bundles, _) = BundleSet::from_bundles([&trust.bundle]);
            let verified = identity.verify(&bundles, UnixTime::now()).ok()?;

            if verified.id == id && read("bundle.pem")? == bundle_to_pem(&trust.bundle) {
                Some(verified)
            } else {
                None
            }
        };
        let timeout = Duration::from_secs(60);
        federation_testkit::eventually(timeout, async || issued_by(&first).await)
            .await
            .unwrap();
        let mode = std::fs::metadata(directory.path().join("key.pem"))
            .unwrap()
            .permissions()
            .mode();
        assert_eq!(mode & 0o777, 0o600);
        let second = new_trust();
        issuer.replace_ca(Arc::clone(&second.signing_ca));
        sender.send_replace(Arc::clone(&second));
        federation_testkit::eventually(timeout, async || issued_by(&second).await)
            .await
            .unwrap();
        trigger.drain(Duration::from_secs(60)).await;
        task.await.unwrap();
    }
}
