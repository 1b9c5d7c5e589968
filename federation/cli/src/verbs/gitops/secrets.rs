//! The Secrets of one cluster: its credential, the encrypted CA for a recovery, and the CA of its
//! server.

use std::path::{Path, PathBuf};

use federation_model::ClusterId;
use federation_trust::JoinTokenText;
use federation_trust::pem::read_certificates;
use serde::Serialize;
use sha2::{Digest, Sha256};
use zeroize::Zeroizing;

use crate::failure::{Failure, Kind};
use crate::home::Home;
use crate::output::{Report, note};
use crate::setup::helm::with_defaults;
use crate::setup::problem;
use crate::setup::sealed_ca::{self, ClustersetCa};
use crate::verbs::ca::{self, OutputDir, secret_manifest};

pub(super) struct ClusterSecrets<'a> {
    /// Has the clusterset CA. Without the key of that CA, only the credential is written.
    pub(super) home: &'a Home,
    pub(super) cluster: &'a ClusterId,
    pub(super) namespace: &'a str,
    pub(super) with_server: bool,
}

/// The result of `gitops secrets`.
#[derive(Debug, Serialize)]
pub(super) struct WrittenSecrets {
    cluster: ClusterId,
    /// The public half of the credential, in hex.
    pub(super) credential_sha256: String,
    pub(super) files: Vec<PathBuf>,
}

impl ClusterSecrets<'_> {
    /// Writes one file for each Secret into `directory/CLUSTER`.
    pub(super) async fn write(
        &self,
        directory: &Path,
        overwrite: bool,
    ) -> Result<WrittenSecrets, Failure> {
        let own = directory.join(self.cluster.as_str());
        if own.exists() && !overwrite {
            return Err(problem(
                format!("{} already exists", own.display()),
                "use --force to replace the credential, and then declare the new one",
            ));
        }

        let credential = JoinTokenText::generate(self.cluster.clone(), self.ca_sha256()?);
        let manifests = self.manifests(&credential).await?;
        let files: Vec<(&str, &str)> = manifests
            .iter()
            .map(|(name, text)| (name.as_str(), text.as_str()))
            .collect();

        let out = OutputDir {
            path: &own,
            overwrite: true,
        };
        // The directory can be inside the work tree of a larger repository.
        out.write(&[(".gitignore", "*\n")])?;

        Ok(WrittenSecrets {
            cluster: self.cluster.clone(),
            credential_sha256: hex::encode(credential.secret_hash().0),
            files: out.write(&files)?,
        })
    }

    /// An agent accepts only servers with this CA when it joins.
    fn ca_sha256(&self) -> Result<[u8; 32], Failure> {
        let file = self.home.ca().join("ca.pem");
        let text = ca::read(&file)
            .map_err(|failure| failure.hint("select the directory with ca/ca.pem with --home"))?;

        let certificates = read_certificates(&text).unwrap_or_default();
        match certificates.first() {
            Some(certificate) => Ok(Sha256::digest(certificate).into()),
            None => Err(Failure::new(
                Kind::Usage,
                format!("{} has no certificate", file.display()),
            )),
        }
    }

    /// The name and the content of each file.
    async fn manifests(
        &self,
        credential: &JoinTokenText,
    ) -> Result<Vec<(String, Zeroizing<String>)>, Failure> {
        let defaults = with_defaults(&serde_json::Value::Null)?;
        let token = Zeroizing::new(credential.to_string());
        let mut manifests = vec![self.manifest(&defaults.agent.join.secret, &[("token", &token)])];

        let Some(ca) = ClustersetCa::in_home(self.home) else {
            return Ok(manifests);
        };

        let key_file = sealed_ca::key_file(self.home);
        if !key_file.exists() {
            sealed_ca::save_key(self.home, None).await?;
            note(format_args!(
                "created the recovery key {}; keep a copy in a safe place",
                key_file.display()
            ));
        }
        let sealed = ca.seal(&key_file)?;
        manifests.push(self.manifest(sealed_ca::SECRET, &[(sealed_ca::SECRET_FILE, &sealed)]));

        if self.with_server {
            let files = [("ca.pem", &**ca.certificate), ("ca-key.pem", &**ca.key)];
            manifests.push(self.manifest(&defaults.server.ca.secret, &files));
        }
        Ok(manifests)
    }

    fn manifest(&self, name: &str, files: &[(&str, &str)]) -> (String, Zeroizing<String>) {
        let text = secret_manifest(name, self.namespace, files);
        (format!("{name}.yaml"), text)
    }
}

impl Report for WrittenSecrets {
    fn to_text(&self) -> String {
        let mut text = "Put these Secrets into your secret store, and never into Git:\n".to_owned();
        for file in &self.files {
            text += &format!("  {}\n", file.display());
        }

        text +=
            "Raise server.declared.generation, and add this entry to server.declared.clusters:\n";
        text + &super::repository::entry(&self.cluster, &self.credential_sha256)
    }
}
