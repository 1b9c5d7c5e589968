//! `ca inspect`: shows certificates and their problems.

use std::path::Path;
use std::time::SystemTime;

use federation_trust::ca::{self, CaChain, CertificateInfo, CertificateKind};
use federation_trust::pem::read_certificates;
use federation_trust::{PrivateKey, TrustError};
use rustls_pki_types::CertificateDer;
use serde::Serialize;

use super::ca_files::CaFiles;
use super::failure;
use crate::failure::{Failure, Kind};
use crate::output::{Report, counted, format_unix_seconds};

/// Result of an inspection.
#[derive(Debug, Clone, PartialEq, Eq, Serialize)]
pub struct Inspection {
    /// One entry for each CA or PEM file.
    #[serde(rename = "found")]
    pub files: Vec<InspectedFile>,
}

/// The certificates of one file.
#[derive(Debug, Clone, PartialEq, Eq, Serialize)]
pub struct InspectedFile {
    /// Name of the file.
    pub file: String,
    /// The certificates in file order.
    pub certificates: Vec<Certificate>,
    /// Problems with the chain or its private key.
    pub problems: Vec<String>,
}

/// One certificate.
#[derive(Debug, Clone, PartialEq, Eq, Serialize)]
pub struct Certificate {
    /// `root`, `intermediate` or `leaf`.
    pub kind: String,
    /// URI subject alternative names.
    pub names: Vec<String>,
    /// Distinguished name.
    pub subject: String,
    /// Distinguished name of the issuer.
    pub issuer: String,
    /// Key type.
    pub key: String,
    /// Start of the validity period, RFC 3339.
    pub not_before: String,
    /// Expiry time, RFC 3339.
    pub not_after: String,
    /// Whole days until the certificate expires; negative afterwards.
    pub days_left: i64,
    /// Serial number in hex.
    pub serial: String,
    /// SHA-256 of the certificate in hex.
    pub sha256: String,
    /// Id of the CA, as in `trust status` and in the agent's `/status`; absent for other
    /// certificates.
    pub ca_id: Option<String>,
    /// Maximum number of CAs below this one.
    pub path_length: Option<u32>,
    /// Problems with the certificate, including that it expires soon.
    pub warnings: Vec<String>,
}

/// Inspects certificates in PEM files, directories and Secret manifests.
///
/// # Errors
/// When a file cannot be read. Problems with its content are part of the result.
pub fn inspect(paths: &[impl AsRef<Path>]) -> Result<Inspection, Failure> {
    let mut inspected = Vec::new();
    for path in paths {
        let path = path.as_ref();
        for files in CaFiles::find(path)? {
            let mut file = inspect_file(&files)?;
            if paths.len() > 1 && path.is_dir() {
                file.file = path.join(&file.file).display().to_string();
            }
            inspected.push(file);
        }
    }

    Ok(Inspection { files: inspected })
}

fn inspect_file(files: &CaFiles) -> Result<InspectedFile, Failure> {
    let now = SystemTime::now();
    let ders = read_certificates(&files.certificates)
        .map_err(|error| failure(format!("cannot read {}", files.name), &error))?;
    let key_problem = files
        .key
        .as_ref()
        .zip(ders.first())
        .and_then(|(key, first)| key_problem(key, first));

    let mut certificates = Vec::new();
    let mut problems = Vec::new();
    let mut is_ca = files.is_ca;

    for (index, der) in ders.iter().enumerate() {
        match ca::inspect(der, now) {
            Ok(info) => {
                is_ca |= index == 0 && info.kind != CertificateKind::Leaf;
                certificates.push(Certificate::new(info, now));
            }
            Err(problem) => problems.push(format!("certificate {}: {problem}", index + 1)),
        }
    }

    if is_ca {
        problems.extend(
            files
                .chain()
                .err()
                .map(|failure| failure.cause().to_owned()),
        );
    } else {
        problems.extend(issuer_problem(ders));
    }

    problems.extend(key_problem);
    Ok(InspectedFile {
        file: files.name.clone(),
        certificates,
        problems,
    })
}

/// Checks the CA certificates that follow a leaf certificate.
fn issuer_problem(mut ders: Vec<CertificateDer<'static>>) -> Option<String> {
    if ders.len() < 3 {
        return None;
    }
    ders.remove(0);
    let issuer = ders.remove(0);
    CaChain::new(issuer, ders)
        .err()
        .map(|error| format!("issuers of the leaf certificate: {error}"))
}

/// Checks that a private key belongs to a certificate.
fn key_problem(key: &str, certificate: &CertificateDer<'static>) -> Option<String> {
    let error = PrivateKey::from_pem(key)
        .and_then(|key| key.matches_certificate(certificate))
        .err()?;

    Some(match error {
        TrustError::KeyMismatch(_) => {
            "the private key does not belong to the first certificate; use the matching key"
                .to_owned()
        }
        error => failure("invalid private key", &error).cause().to_owned(),
    })
}

impl Certificate {
    fn new(info: CertificateInfo, now: SystemTime) -> Self {
        let now_seconds = now
            .duration_since(SystemTime::UNIX_EPOCH)
            .map_or(0, |since| since.as_secs());

        let seconds_left = info.lifetime.not_after.saturating_sub_unsigned(now_seconds);
        Self {
            kind: info.kind.to_string(),
            names: info.uris,
            subject: info.subject,
            issuer: info.issuer,
            key: info.key,
            not_before: format_unix_seconds(info.lifetime.not_before),
            not_after: format_unix_seconds(info.lifetime.not_after),
            days_left: seconds_left.div_euclid(24 * 3600),
            serial: info.serial,
            sha256: info.sha256,
            ca_id: info.ca_id.map(|id| id.to_string()),
            path_length: info.path_len,
            warnings: info.warnings.iter().map(ToString::to_string).collect(),
        }
    }

    fn to_text(&self, number: usize) -> String {
        let name = if self.names.is_empty() {
            self.subject.clone()
        } else {
            self.names.join(", ")
        };

        let path_length = self
            .path_length
            .map_or(String::new(), |length| format!(", path length {length}"));

        let mut text = format!(
            "  {number}  {:<12}  {name}\n     Key:      {}{path_length}\n     Expires:  {} ({} days left)\n     \
             Issuer:   {}\n     SHA-256:  {}\n",
            self.kind, self.key, self.not_after, self.days_left, self.issuer, self.sha256
        );

        if let Some(id) = &self.ca_id {
            text.push_str(&format!("     CA:       {id}\n"));
        }

        for warning in &self.warnings {
            text.push_str(&format!("     Warning:  {warning}\n"));
        }

        text
    }
}

impl Inspection {
    /// Returns a failure if there are problems or warnings.
    pub fn to_result(&self) -> Result<(), Failure> {
        let problems = self.files.iter().map(|file| {
            file.problems.len()
                + file
                    .certificates
                    .iter()
                    .map(|certificate| certificate.warnings.len())
                    .sum::<usize>()
        });

        match problems.sum::<usize>() {
            0 => Ok(()),
            count => Err(Failure::new(
                Kind::Refused,
                counted(count, "problem") + " found, see above",
            )),
        }
    }
}

impl Report for Inspection {
    fn to_text(&self) -> String {
        let mut text = String::new();
        for file in &self.files {
            text.push_str(&format!("{}\n", file.file));
            for (index, certificate) in file.certificates.iter().enumerate() {
                text.push_str(&certificate.to_text(index + 1));
            }
            for problem in &file.problems {
                text.push_str(&format!("  Problem: {problem}\n"));
            }
        }

        text
    }
}
