//! Reads CAs in the file names of Istio, cert-manager and `ca init`, from a directory, a Kubernetes
//! Secret or a PEM file.

use std::collections::BTreeMap;
use std::path::Path;

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use federation_model::TrustDomain;
use federation_trust::ca::CaChain;
use federation_trust::pem::{read_certificates, text_of_file};
use federation_trust::{DomainCa, TrustError};
use serde::Deserialize;
use zeroize::Zeroizing;

use super::{failure, read};
use crate::failure::{Failure, Kind};

/// File names of a CA.
struct Layout {
    /// The CA certificate.
    certificate: &'static str,
    key: &'static str,
    /// The CA certificate and its issuers up to the root.
    chain: Option<&'static str>,
    root: Option<&'static str>,
}

/// Supported layouts in search order. The root of `ca init` comes first, because its directory also
/// has a `ca.pem`.
const LAYOUTS: [Layout; 4] = [
    Layout {
        certificate: "root-cert.pem",
        key: "root-key.pem",
        chain: None,
        root: None,
    },
    Layout {
        certificate: "ca-cert.pem",
        key: "ca-key.pem",
        chain: Some("cert-chain.pem"),
        root: Some("root-cert.pem"),
    },
    Layout {
        certificate: "tls.crt",
        key: "tls.key",
        chain: None,
        root: Some("ca.crt"),
    },
    Layout {
        certificate: "ca.pem",
        key: "ca-key.pem",
        chain: None,
        root: None,
    },
];

/// File contents by name.
type Contents = BTreeMap<String, Zeroizing<String>>;

/// The files of one CA. Only [`CaFiles::chain`] checks their content.
#[derive(Debug)]
pub(super) struct CaFiles {
    /// Name of the certificate file.
    pub name: String,
    /// PEM certificates, the CA's own first.
    pub certificates: Zeroizing<String>,
    /// PEM private key.
    pub key: Option<Zeroizing<String>>,
    /// The CA certificate from a separate file, if `certificates` is a chain.
    certificate: Option<Zeroizing<String>>,
    /// PEM root certificates.
    root: Option<Zeroizing<String>>,
    /// Whether the file name says that the certificate is a CA.
    pub is_ca: bool,
}

impl CaFiles {
    /// Finds all CAs in a directory, Secret manifest or PEM file. Never returns an empty list.
    ///
    /// # Errors
    /// When there is no CA, or a file cannot be read.
    pub(super) fn find(path: &Path) -> Result<Vec<Self>, Failure> {
        let mut contents = if path.is_dir() {
            read_directory(path)?
        } else {
            let text = read(path)?;
            match parse_secret(&text) {
                Some(contents) => contents?,
                None => return Ok(vec![Self::from_pem(path, text)]),
            }
        };

        // Istio and cert-manager leave entries empty that they do not use.
        contents.retain(|_, text| !text.trim().is_empty());

        let found: Vec<Self> = LAYOUTS
            .iter()
            .filter_map(|layout| Self::new(layout, &contents))
            .collect();
        if found.is_empty() {
            let names: Vec<_> = LAYOUTS.iter().map(|layout| layout.certificate).collect();
            return Err(
                Failure::new(Kind::Usage, format!("no CA found in {}", path.display())).hint(
                    format!("it must contain one of these files: {}", names.join(", ")),
                ),
            );
        }

        Ok(found)
    }

    /// Finds the first CA that has a private key.
    ///
    /// # Errors
    /// When there is none.
    pub(super) fn with_key(path: &Path) -> Result<(Self, Zeroizing<String>), Failure> {
        let found = Self::find(path)?
            .into_iter()
            .find_map(|mut files| Some((files.key.take()?, files)));
        let (key, files) = found.ok_or_else(|| {
            Failure::new(Kind::Usage, format!("no private key of a CA found in {}", path.display()))
                .hint("use the output directory of `isthmus ca init`, or one with ca-cert.pem and ca-key.pem")
        })?;
        Ok((files, key))
    }

    fn new(layout: &Layout, contents: &Contents) -> Option<Self> {
        let certificate = contents.get(layout.certificate);
        let key = contents.get(layout.key).cloned();
        let chain = layout
            .chain
            .and_then(|name| contents.get(name).map(|text| (name, text)));

        // Without its key, root-cert.pem is only the root of another CA.
        if key.is_none() && layout.key == "root-key.pem" {
            return None;
        }

        let (name, certificates) =
            chain.or_else(|| certificate.map(|text| (layout.certificate, text)))?;
        Some(Self {
            name: name.to_owned(),
            certificates: certificates.clone(),
            key,
            certificate: chain.and(certificate).cloned(),
            root: layout.root.and_then(|name| contents.get(name)).cloned(),
            is_ca: true,
        })
    }

    fn from_pem(path: &Path, text: Zeroizing<String>) -> Self {
        let key = if text.contains("PRIVATE KEY-----") {
            Some(text.clone())
        } else {
            None
        };

        Self {
            name: path.display().to_string(),
            certificates: text,
            key,
            certificate: None,
            root: None,
            is_ca: false,
        }
    }

    /// The certificate chain of the CA, including its root if that is known.
    ///
    /// # Errors
    /// When a certificate is not a valid CA, or the files do not belong together.
    pub(super) fn chain(&self) -> Result<CaChain, Failure> {
        let invalid =
            |error: &TrustError| failure(format!("{} is not a valid CA", self.name), error);
        let chain = CaChain::from_pem(&self.certificates).map_err(|error| invalid(&error))?;

        if let Some(certificate) = &self.certificate {
            let certificate = read_certificates(certificate).map_err(|error| invalid(&error))?;
            if certificate.first() != Some(chain.ca()) {
                let cause = format!(
                    "{} does not start with the certificate of ca-cert.pem",
                    self.name
                );
                return Err(Failure::new(Kind::Refused, cause).hint(
                    "cert-chain.pem must contain ca-cert.pem, then its issuers, the root last",
                ));
            }
        }

        let Some(root) = &self.root else {
            return Ok(chain);
        };

        let roots = read_certificates(root).map_err(|error| invalid(&error))?;
        chain
            .complete_with(&roots)
            .map_err(|error| invalid(&TrustError::Ca(error)))
    }
}

/// The CA of a cluster in a Secret manifest of Istio or cert-manager.
pub(crate) fn ca_in_secret(manifest: &str, domain: &TrustDomain) -> Result<DomainCa, Failure> {
    let mut contents = parse_secret(manifest).transpose()?.unwrap_or_default();
    contents.retain(|name, text| name != "root-key.pem" && !text.trim().is_empty());

    let mut found = LAYOUTS
        .iter()
        .filter_map(|layout| CaFiles::new(layout, &contents));
    let Some((key, files)) = found.find_map(|mut files| Some((files.key.take()?, files))) else {
        return Err(Failure::new(
            Kind::Usage,
            "it has neither cert-chain.pem and ca-key.pem, nor tls.crt and tls.key",
        ));
    };

    DomainCa::load(domain, &files.chain()?.to_pem(), &key)
        .map_err(|error| failure(&files.name, &error))
}

/// All file names of the layouts.
fn names() -> impl Iterator<Item = &'static str> {
    LAYOUTS.iter().flat_map(|layout| {
        [
            Some(layout.certificate),
            Some(layout.key),
            layout.chain,
            layout.root,
        ]
        .into_iter()
        .flatten()
    })
}

fn read_directory(path: &Path) -> Result<Contents, Failure> {
    let mut contents = Contents::new();
    for name in names() {
        let file = path.join(name);
        if !contents.contains_key(name) && file.exists() {
            contents.insert(name.to_owned(), read(&file)?);
        }
    }
    Ok(contents)
}

#[derive(Deserialize)]
#[serde(rename_all = "camelCase")]
struct Secret {
    kind: String,
    #[serde(default)]
    data: BTreeMap<String, String>,
    #[serde(default)]
    string_data: BTreeMap<String, String>,
}

/// The CA files in a Secret manifest, YAML or JSON. None if the text is not a Secret. Other
/// entries, such as keystores, are ignored.
fn parse_secret(text: &str) -> Option<Result<Contents, Failure>> {
    if text.trim_start().starts_with("-----BEGIN") {
        return None;
    }

    let secret: Secret = serde_saphyr::from_str(text)
        .ok()
        .filter(|secret: &Secret| secret.kind == "Secret")?;
    let plain = secret.string_data.into_iter();
    let mut contents: Contents = plain
        .map(|(name, text)| (name, Zeroizing::new(text)))
        .collect();

    for (name, value) in secret.data {
        let value = Zeroizing::new(value);
        if contents.contains_key(&name) || !names().any(|known| known == name) {
            continue;
        }

        let unusable =
            |cause: &str| Failure::new(Kind::Usage, format!("{name} in the Secret: {cause}"));
        let packed = Zeroizing::new(value.split_whitespace().collect::<String>());
        let decoded = match STANDARD.decode(packed.as_bytes()) {
            Ok(bytes) => text_of_file(bytes).map_err(|error| unusable(&error.to_string())),
            Err(_) => Err(unusable("the value is not base64")),
        };

        match decoded {
            Ok(text) => contents.insert(name, text),
            Err(failure) => return Some(Err(failure)),
        };
    }

    Some(Ok(contents))
}
