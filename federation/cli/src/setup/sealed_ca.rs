//! Keeps an encrypted copy of the clusterset's CA in each cluster, so that `recover` needs only a
//! kubeconfig and the recovery key.

use std::io::ErrorKind;
use std::path::{Path, PathBuf};

use federation_trust::recovery_key::RecoveryKey;
use serde::{Deserialize, Serialize};
use serde_json::json;
use zeroize::Zeroizing;

use crate::failure::{Failure, Kind};
use crate::home::Home;
use crate::kubectl::Cluster;
use crate::verbs::ca::{self, OutputDir};

pub(crate) const SECRET: &str = "isthmus-recovery";
pub(crate) const SECRET_FILE: &str = "ca";
const KEY_FILE: &str = "recovery-key";

/// The CA that signs the certificates of servers, agents and operators.
pub(crate) struct ClustersetCa {
    pub(crate) certificate: Zeroizing<String>,
    pub(crate) key: Zeroizing<String>,
}

/// What is encrypted.
#[derive(Serialize, Deserialize)]
struct Plaintext {
    certificate: String,
    key: String,
}

impl ClustersetCa {
    /// `None` if this operator has only a certificate.
    pub(crate) fn in_home(home: &Home) -> Option<Self> {
        Some(Self {
            certificate: ca::read(&home.ca().join("ca.pem")).ok()?,
            key: ca::read(&home.ca().join("ca-key.pem")).ok()?,
        })
    }

    /// Decrypts the copy in `cluster`.
    pub(crate) async fn in_cluster(cluster: &Cluster, key_file: &Path) -> Result<Self, Failure> {
        let sealed = cluster.secret_file(SECRET, SECRET_FILE).await?;
        let ca = match sealed {
            Some(sealed) => Self::unseal(&sealed, key_file),
            None => Err(Failure::new(
                Kind::Usage,
                format!("{} has no Secret {SECRET}", cluster.context),
            )),
        };

        ca.map_err(|failure| {
            failure.hint("use --recovery-key-file, or --home with the directory that contains ca/")
        })
    }

    pub(crate) fn unseal(sealed: &str, key_file: &Path) -> Result<Self, Failure> {
        let plaintext = read_key(key_file)?
            .open(sealed)
            .and_then(|bytes| serde_json::from_slice::<Plaintext>(&bytes).ok());
        let plaintext = plaintext.ok_or_else(|| {
            let cause = format!("the recovery key does not decrypt the Secret {SECRET}");
            Failure::new(Kind::Usage, cause)
        })?;

        Ok(Self {
            certificate: plaintext.certificate.into(),
            key: plaintext.key.into(),
        })
    }

    /// The content of the Secret.
    pub(crate) fn seal(&self, key_file: &Path) -> Result<String, Failure> {
        let plaintext = Plaintext {
            certificate: self.certificate.to_string(),
            key: self.key.to_string(),
        };
        let plaintext = Zeroizing::new(json!(plaintext).to_string());

        let sealed = read_key(key_file)?.seal(plaintext.as_bytes());
        sealed.ok_or_else(|| Failure::new(Kind::Refused, "cannot encrypt the CA"))
    }
}

/// The file of the recovery key.
pub(crate) fn key_file(home: &Home) -> PathBuf {
    home.0.join(KEY_FILE)
}

/// Saves a recovery key in `home`, unless it has one. Without `text`, it is a new key.
pub(crate) async fn save_key(home: &Home, text: Option<&str>) -> Result<(), Failure> {
    let _lock = home.lock(KEY_FILE).await?;
    if key_file(home).exists() {
        return Ok(());
    }

    let new = RecoveryKey::generate().to_text();
    let line = Zeroizing::new(format!("{}\n", text.unwrap_or(&new).trim()));

    OutputDir {
        path: &home.0,
        overwrite: false,
    }
    .write(&[(KEY_FILE, &line)])
    .map(drop)
}

/// Deletes the recovery key in `home`, if it has one.
pub(crate) fn delete_key(home: &Home) -> Result<(), Failure> {
    match std::fs::remove_file(key_file(home)) {
        Err(error) if error.kind() != ErrorKind::NotFound => Err(Failure::from_io(error)),
        _ => Ok(()),
    }
}

pub(crate) async fn delete_copy(cluster: &Cluster) -> Result<(), Failure> {
    cluster.delete(&["secret", SECRET]).await
}

/// Whether `cluster` has a copy. A new key would not decrypt the copies in other clusters.
pub(crate) async fn exists_in(cluster: &Cluster) -> Result<bool, Failure> {
    Ok(!cluster.get(&["secret", SECRET]).await?.is_empty())
}

/// Writes the copy of `cluster`. Returns false if `home` lacks the CA or the recovery key.
pub(crate) async fn store(home: &Home, cluster: &Cluster) -> Result<bool, Failure> {
    let Some(ca) = ClustersetCa::in_home(home) else {
        return Ok(false);
    };
    if !key_file(home).exists() {
        return Ok(false);
    }

    let sealed = ca.seal(&key_file(home))?;
    cluster
        .apply_secret(SECRET, json!({SECRET_FILE: sealed}))
        .await?;

    Ok(true)
}

fn read_key(file: &Path) -> Result<RecoveryKey, Failure> {
    let key = ca::read(file)?.parse();

    key.map_err(|error| Failure::new(Kind::Usage, format!("invalid {}: {error}", file.display())))
}
