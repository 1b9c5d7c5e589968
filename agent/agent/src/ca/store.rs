//! The CA files in the data directory: the current CA, and the next one during a rotation.

use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::{Duration, SystemTime};
use std::{fmt, io};

use federation_kit::exit::{Exit, Failure, chain};
use federation_kit::files::{self, FileError};
use federation_model::TrustDomain;
use federation_model::bundle::CaCertificate;
use federation_model::ids::format_unix_seconds;
use federation_model::lifetime::unix_seconds;
use federation_trust::pem::{read_certificates, text_of_file, write_certificates};

use federation_trust::{DomainCa, Lifetime, TrustError};
use rustls_pki_types::CertificateDer;
use zeroize::Zeroizing;

use super::source::SigningError;
use crate::storage::data_dir::{DataDir, read_if_present, remove_if_present};

/// Lifetime of a self-signed CA.
const LIFETIME: Duration = Duration::from_secs(10 * 365 * 24 * 3600);

/// A copy of a new certificate, which exists while its key and the certificate itself are written.
const PENDING: &str = "ca-pending.pem";

/// The files of one CA.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum CaSlot {
    /// The CA in use.
    Current,
    /// The CA that replaces it.
    Next,
}

/// A CA that is stored on disk.
#[derive(Debug, Clone)]
pub struct StoredCa {
    /// Certificate chain and key.
    pub ca: Arc<DomainCa>,
    /// The self-signed certificate of the CA in the bundle. Stored, because re-signing produces a
    /// different certificate.
    pub anchor: CaCertificate,
}

impl StoredCa {
    /// `path` appears in errors only.
    fn new(ca: &DomainCa, anchor: &CertificateDer<'_>, path: &Path) -> Result<Self, CaError> {
        let ca = ca.with_anchor(anchor).map_err(|source| CaError::Trust {
            path: path.to_owned(),
            source,
        })?;

        Ok(Self {
            ca: Arc::new(ca),
            anchor: CaCertificate(anchor.to_vec()),
        })
    }
}

/// The CA cannot be loaded, created or stored.
#[derive(Debug, thiserror::Error)]
pub enum CaError {
    /// A file cannot be read or written.
    #[error("cannot access the CA files")]
    File(#[from] FileError),
    /// Either the certificate or the key is missing. It is not replaced, because clusters trust the
    /// existing CA.
    #[error("{} is missing although {} exists; restore it, or remove both", missing.display(), present.display())]
    Incomplete {
        /// The missing file.
        missing: PathBuf,
        /// The existing file.
        present: PathBuf,
    },
    /// The certificate or the key is invalid.
    #[error("{} cannot be used for the CA", path.display())]
    Trust {
        /// The certificate file.
        path: PathBuf,
        /// The reason.
        #[source]
        source: TrustError,
    },
    /// A rotation was requested, and the configured files still contain the current CA.
    #[error("{} contains the current CA; replace the certificate and its key to rotate the CA", .0.display())]
    NotReplaced(PathBuf),
    /// The signing command failed.
    #[error("the CA certificate was not signed")]
    Signing(#[from] SigningError),
    /// A file of the next CA cannot be removed.
    #[error("cannot remove {}", path.display())]
    Remove {
        /// The file.
        path: PathBuf,
        /// The error of the operating system.
        #[source]
        source: io::Error,
    },
}

impl From<CaError> for Failure {
    fn from(error: CaError) -> Self {
        Self::new(Exit::Io, error)
    }
}

/// Certificate chain and key as text, not verified.
#[derive(Clone, PartialEq, Eq)]
pub struct CaPem {
    cert: Zeroizing<String>,
    key: Zeroizing<String>,
}

impl fmt::Debug for CaPem {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("CaPem").finish_non_exhaustive()
    }
}

impl CaPem {
    /// Reads both files; `None` if neither exists. Blocking.
    ///
    /// # Errors
    /// If only one of them exists, or one cannot be read.
    pub fn read(cert: &Path, key: &Path) -> Result<Option<Self>, CaError> {
        let incomplete = |missing: &Path, present: &Path| CaError::Incomplete {
            missing: missing.to_owned(),
            present: present.to_owned(),
        };

        match (read_text(cert)?, read_text(key)?) {
            (Some(cert), Some(key)) => Ok(Some(Self { cert, key })),
            (None, Some(_)) => Err(incomplete(cert, key)),
            (Some(_), None) => Err(incomplete(key, cert)),
            (None, None) => Ok(None),
        }
    }

    /// Like [`Self::parse`], for a CA that is about to be adopted.
    ///
    /// # Errors
    /// Also if its certificate has expired.
    pub fn parse_unexpired(&self, domain: &TrustDomain, path: &Path) -> Result<DomainCa, CaError> {
        let ca = self.parse(domain, path)?;
        if ca.lifetime().remaining(unix_seconds(SystemTime::now())) >= 0 {
            return Ok(ca);
        }

        Err(CaError::Trust {
            path: path.to_owned(),
            source: TrustError::CaExpired {
                domain: domain.clone(),
            },
        })
    }

    /// Parses and verifies a CA of `domain`. `path` appears in errors only.
    ///
    /// # Errors
    /// If the certificate or the key is not valid for `domain`.
    pub fn parse(&self, domain: &TrustDomain, path: &Path) -> Result<DomainCa, CaError> {
        let loaded = DomainCa::load(domain, &self.cert, &self.key);
        loaded.map_err(|source| CaError::Trust {
            path: path.to_owned(),
            source,
        })
    }
}

impl CaSlot {
    /// Certificate chain, key and trust anchor.
    fn files(self, data: &DataDir) -> [PathBuf; 3] {
        let names = match self {
            Self::Current => ["ca.pem", "ca.key", "ca-anchor.pem"],
            Self::Next => ["ca-next.pem", "ca-next.key", "ca-next-anchor.pem"],
        };
        names.map(|name| data.file(name))
    }

    /// Loads the CA in this slot. Blocking.
    ///
    /// # Errors
    /// If the files are incomplete or invalid.
    pub fn load(self, data: &DataDir, domain: &TrustDomain) -> Result<Option<StoredCa>, CaError> {
        let [cert, key, anchor] = self.files(data);
        let Some(pem) = CaPem::read(&cert, &key)? else {
            return Ok(None);
        };

        let ca = pem.parse(domain, &cert)?;
        let stored =
            read_text(&anchor)?.and_then(|text| read_certificates(&text).ok()?.into_iter().next());

        // A damaged anchor, or the anchor of another CA, is created again.
        let stored = match stored.filter(|anchor| ca.matches_anchor(anchor)) {
            Some(stored) => StoredCa::new(&ca, &stored, &anchor)?,
            None => create_anchor(&ca, &anchor)?,
        };
        Ok(Some(self.extend(data, &stored)?.unwrap_or(stored)))
    }

    /// Replaces the anchor of the CA in this slot, if it ends too early or is not valid now. The
    /// key and the certificate stay. Blocking.
    ///
    /// # Errors
    /// If the key cannot sign.
    pub fn extend(self, data: &DataDir, stored: &StoredCa) -> Result<Option<StoredCa>, CaError> {
        if !stored.ca.needs_extension(SystemTime::now()) {
            return Ok(None);
        }

        let [_, _, anchor] = self.files(data);
        let extended = create_anchor(&stored.ca, &anchor)?;
        let until = format_unix_seconds(extended.ca.signing_lifetime().not_after);
        tracing::info!(ca = %extended.ca.id(), until, "extended the CA of this cluster");
        Ok(Some(extended))
    }

    /// Stores a CA in this slot. After a crash, [`load`] completes that for the current CA.
    /// Blocking.
    ///
    /// # Errors
    /// If a file cannot be written.
    pub fn store(self, data: &DataDir, ca: DomainCa) -> Result<StoredCa, CaError> {
        let [cert, key, anchor] = self.files(data);
        let pending = data.file(PENDING);
        files::write_atomic(&pending, ca.chain().to_pem().as_bytes(), 0o644)?;
        files::write_atomic(&key, ca.key_pem().as_bytes(), 0o600)?;
        files::write_atomic(&cert, ca.chain().to_pem().as_bytes(), 0o644)?;
        remove_if_present(&pending).map_err(|source| CaError::Remove {
            path: pending,
            source,
        })?;

        let stored = create_anchor(&ca, &anchor)?;
        data.identity_changed();
        Ok(stored)
    }

    /// Removes the files of this slot, the key last. Blocking.
    ///
    /// # Errors
    /// If a file cannot be removed.
    pub fn clear(self, data: &DataDir) -> Result<(), CaError> {
        let [cert, key, anchor] = self.files(data);
        for path in [anchor, cert, key] {
            remove_if_present(&path).map_err(|source| CaError::Remove { path, source })?;
        }
        data.identity_changed();
        Ok(())
    }
}

/// Replaces the current CA by the next one. [`load`] completes it after a crash. Blocking.
///
/// # Errors
/// If a file cannot be written or removed.
pub fn promote(data: &DataDir, next: &StoredCa) -> Result<StoredCa, CaError> {
    let [cert, key, anchor] = CaSlot::Current.files(data);
    files::write_atomic(&key, next.ca.key_pem().as_bytes(), 0o600)?;
    files::write_atomic(&cert, next.ca.chain().to_pem().as_bytes(), 0o644)?;
    let der = CertificateDer::from(next.anchor.0.as_slice());
    files::write_atomic(&anchor, write_certificates([&der]).as_bytes(), 0o644)?;
    CaSlot::Next.clear(data)?;
    Ok(next.clone())
}

/// Loads the current and the next CA. Completes an interrupted [`promote`]. Removes an incomplete
/// next CA, which was never published. Blocking.
///
/// # Errors
/// If one of them is invalid, or the current CA is incomplete.
pub fn load(
    data: &DataDir,
    domain: &TrustDomain,
) -> Result<(Option<StoredCa>, Option<StoredCa>), CaError> {
    complete_store(data, domain)?;
    let next = match CaSlot::Next.load(data, domain) {
        Ok(next) => next,
        Err(CaError::Incomplete { .. }) => {
            CaSlot::Next.clear(data)?;
            None
        }
        Err(error) => return Err(error),
    };

    let [_, key, _] = CaSlot::Current.files(data);
    if let Some(next) = &next
        && read_text(&key)?.is_some_and(|key| key == next.ca.key_pem())
    {
        return Ok((Some(promote(data, next)?), None));
    }

    Ok((CaSlot::Current.load(data, domain)?, next))
}

/// Gives the current key its certificate, if a crash came between the two files.
fn complete_store(data: &DataDir, domain: &TrustDomain) -> Result<(), CaError> {
    let path = data.file(PENDING);
    let Some(pending) = read_text(&path)? else {
        return Ok(());
    };

    let [cert, key, _] = CaSlot::Current.files(data);
    if read_text(&key)?.is_some_and(|key| DomainCa::load(domain, &pending, &key).is_ok()) {
        files::write_atomic(&cert, pending.as_bytes(), 0o644)?;
        data.identity_changed();
    }
    remove_if_present(&path).map_err(|source| CaError::Remove { path, source })
}

/// Creates a self-signed CA, not stored yet.
///
/// # Errors
/// If the key or the certificate cannot be created.
pub fn create(data: &DataDir, domain: &TrustDomain) -> Result<DomainCa, CaError> {
    let created = DomainCa::create(domain, Lifetime::starting_at(SystemTime::now(), LIFETIME));
    let ca = created.map_err(|source| {
        let [path, ..] = CaSlot::Current.files(data);
        CaError::Trust { path, source }
    })?;
    tracing::info!(%domain, ca = %ca.id(), "created a CA for this cluster");
    Ok(ca)
}

/// A full disk does not stop the CA: without the file, the next start creates another anchor.
fn create_anchor(ca: &DomainCa, path: &Path) -> Result<StoredCa, CaError> {
    let anchor = ca.anchor(SystemTime::now());
    let anchor = anchor.map_err(|source| CaError::Trust {
        path: path.to_owned(),
        source,
    })?;

    if let Err(error) = files::write_atomic(path, write_certificates([&anchor]).as_bytes(), 0o644) {
        tracing::warn!(error = %chain(&error), "cannot store the trust anchor; it is in use");
    }
    StoredCa::new(ca, &anchor, path)
}

fn read_text(path: &Path) -> Result<Option<Zeroizing<String>>, CaError> {
    let Some(bytes) = read_if_present(path)? else {
        return Ok(None);
    };

    text_of_file(bytes)
        .map(Some)
        .map_err(|source| CaError::Trust {
            path: path.to_owned(),
            source,
        })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn agent_starts_after_a_crash_between_its_ca_key_and_certificate() {
        let dir = tempfile::tempdir().unwrap();
        let domain: TrustDomain = "east.lab".parse().unwrap();
        let data = DataDir::open(
            dir.path(),
            &"lab".parse().unwrap(),
            &"east".parse().unwrap(),
        )
        .unwrap();
        let ca = create(&data, &domain).unwrap();
        let id = ca.id().to_string();

        // A directory in its place stops the write of the certificate.
        std::fs::create_dir(data.file("ca.pem")).unwrap();
        CaSlot::Current.store(&data, ca).unwrap_err();
        std::fs::remove_dir(data.file("ca.pem")).unwrap();
        assert_eq!(
            load(&data, &domain).unwrap().0.unwrap().ca.id().to_string(),
            id
        );

        std::fs::remove_file(data.file("ca.pem")).unwrap();
        assert!(matches!(
            load(&data, &domain),
            Err(CaError::Incomplete { .. })
        ));
    }
}
