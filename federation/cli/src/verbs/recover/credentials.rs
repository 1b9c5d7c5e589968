//! Finds the clusterset's CA, and gives it to a machine that has only the recovery key.

use std::path::{Path, PathBuf};

use federation_model::{Bundle, TrustDomain};
use federation_trust::bundle_set::{bundle_from_pem, domain_in_pem};
use federation_trust::{Identity, TrustError};
use zeroize::Zeroizing;

use crate::arguments::{ConnectionArgs, RecoverArgs};
use crate::failure::{Failure, Kind};
use crate::home::Home;
use crate::kubectl::Cluster;
use crate::setup::offline_root;
use crate::setup::sealed_ca::{self, ClustersetCa};
use crate::setup::target::TargetCluster;
use crate::verbs::ca::{self, INTERMEDIATE_DAYS, Intermediate, OutputDir};

const OPERATOR_DAYS: u64 = 365;

pub(super) struct Credentials {
    /// Verifies the copies of the agents.
    pub(super) bundle: Bundle,
    /// The CA and the recovery key, if `--home` lacks the CA.
    decrypted: Option<(ClustersetCa, Zeroizing<String>)>,
    /// The directory with the key of the CA, if that is offline.
    offline_root: Option<PathBuf>,
    /// The operator's certificate, if the key of the CA is not available.
    identity: Option<PathBuf>,
}

impl Credentials {
    pub(super) async fn find(
        connection: &ConnectionArgs,
        arguments: &RecoverArgs,
        target: Option<&Cluster>,
    ) -> Result<Self, Failure> {
        let home = Home::new(connection);
        let offline_root = arguments.offline_root.clone().or(home.load()?.offline_root);
        if let Some(directory) = offline_root {
            // A backup needs no key of the CA.
            let has_certificate = arguments.save.is_some() && arguments.offline_root.is_none();
            let source = if has_certificate {
                home.ca()
            } else {
                directory.clone()
            };
            let certificate = ca::read(&source.join("ca.pem")).map_err(|failure| {
                failure.hint(
                    "mount the offline key of the clusterset CA, or name it with --offline-root",
                )
            })?;

            return Ok(Self {
                offline_root: Some(directory),
                ..Self::new(&certificate, None)?
            });
        }

        if let Some(ca) = ClustersetCa::in_home(&home) {
            return Self::new(&ca.certificate, None);
        }

        let default_key_file = sealed_ca::key_file(&home);
        let has_recovery_key = arguments.recovery_key_file.is_some() || default_key_file.exists();

        // A backup needs no key of the CA, and neither does a server with cert-manager.
        if let Some(identity) = &connection.identity
            && (arguments.save.is_some() || !has_recovery_key)
        {
            return Self::of_operator(identity);
        }

        let target = target.ok_or_else(|| {
            Failure::new(Kind::Usage, "the CA of the clusterset is not known")
                .hint("use --identity, --home, or --context with --recovery-key-file")
        })?;
        let key_file = arguments
            .recovery_key_file
            .clone()
            .unwrap_or(default_key_file);
        let ca = ClustersetCa::in_cluster(target, &key_file).await?;

        Self::new(&ca.certificate.clone(), Some((ca, ca::read(&key_file)?)))
    }

    fn new(
        certificate: &str,
        decrypted: Option<(ClustersetCa, Zeroizing<String>)>,
    ) -> Result<Self, Failure> {
        let domain = domain_in_pem(certificate).ok().flatten();
        let bundle = domain.and_then(|domain| bundle_from_pem(&domain, certificate).ok());
        let bundle = bundle
            .ok_or_else(|| Failure::new(Kind::Usage, "ca.pem is not the CA of a clusterset"))?;

        Ok(Self {
            bundle,
            decrypted,
            offline_root: None,
            identity: None,
        })
    }

    /// The name of the clusterset is in the certificate, because a CA of cert-manager may lack it.
    fn of_operator(identity: &Path) -> Result<Self, Failure> {
        let invalid = |error: TrustError| {
            let cause = format!("invalid certificate in {}: {error}", identity.display());
            Failure::new(Kind::Usage, cause)
        };
        let read = |name| ca::read(&identity.join(name));

        let operator =
            Identity::from_pem(&read("cert.pem")?, &read("key.pem")?).map_err(invalid)?;
        let bundle = bundle_from_pem(operator.id().trust_domain(), &read("ca.pem")?);
        Ok(Self {
            bundle: bundle.map_err(invalid)?,
            decrypted: None,
            offline_root: None,
            identity: Some(identity.to_owned()),
        })
    }

    pub(super) fn identity(&self) -> Option<&Path> {
        self.identity.as_deref()
    }

    /// The server gets its CA from cert-manager, from an existing Secret, or from a key that can sign.
    pub(super) async fn check_server_gets_ca(
        &self,
        target: &TargetCluster<'_>,
    ) -> Result<(), Failure> {
        let ca = &target.values.server.ca;
        let existing = target.cluster.get(&["secret", &ca.secret]).await?;
        if !ca.issuer_ref.is_empty() || !existing.is_empty() {
            return Ok(());
        }

        if let Some(directory) = &self.offline_root {
            return Intermediate::issue(self.clusterset(), directory, INTERMEDIATE_DAYS).map(drop);
        }
        if self.identity.is_none() {
            return Ok(());
        }

        let cause = format!(
            "the new server needs the key of the clusterset CA, and {} has no Secret {}",
            target.name, ca.secret
        );
        Err(Failure::new(Kind::Usage, cause).hint(
            "use --recovery-key-file, --home with the directory that contains ca/, or --offline-root; \
             with cert-manager, pass server.ca.issuerRef with --values",
        ))
    }

    pub(super) fn clusterset(&self) -> &TrustDomain {
        &self.bundle.trust_domain
    }

    /// Writes what `home` lacks. The rename leaves no partial CA after an interruption.
    pub(super) async fn save(&self, home: &Home) -> Result<(), Failure> {
        if let Some(directory) = &self.offline_root {
            return offline_root::adopt(home, self.clusterset(), directory).await;
        }
        let Some((ca, recovery_key)) = &self.decrypted else {
            return Ok(());
        };
        sealed_ca::save_key(home, Some(recovery_key)).await?;

        let directory = home.ca();
        let new = if directory.exists() {
            directory.clone()
        } else {
            directory.with_extension("new")
        };
        let out = OutputDir {
            path: &new,
            overwrite: true,
        };
        out.write(&[("ca.pem", &ca.certificate), ("ca-key.pem", &ca.key)])?;
        ca::admin(
            self.clusterset(),
            &new,
            "operator",
            OutputDir {
                path: &new.join("admin"),
                ..out
            },
            OPERATOR_DAYS,
        )?;

        std::fs::rename(&new, &directory).map_err(Failure::from_io)?;
        crate::home::sync_parents(&directory);

        Ok(())
    }
}
