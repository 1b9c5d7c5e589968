//! Istio's `ClientTLSSettings`.

use agent_policy::{ServerTls, TlsFiles, TlsMode};
use serde::Deserialize;

use super::gateway_tls::SecretName;
use super::values::Line;
use crate::list::List;

/// Values of `caCertificates` for the CA certificates of the system.
const SYSTEM: [&str; 2] = ["system", "/etc/ssl/certs/ca-certificates.crt"];

/// How connections are encrypted.
#[derive(Deserialize)]
#[serde(try_from = "Fields")]
pub(super) struct Tls(pub(super) TlsMode);

#[derive(Deserialize)]
#[serde(rename_all = "camelCase", deny_unknown_fields)]
struct Fields {
    mode: Option<Mode>,
    client_certificate: Option<Line>,
    private_key: Option<Line>,
    ca_certificates: Option<Line>,
    ca_crl: Option<Line>,
    credential_name: Option<SecretName>,
    #[serde(default)]
    subject_alt_names: List<Line, 100>,
    sni: Option<Line>,
    #[serde(default)]
    insecure_skip_verify: bool,
}

#[derive(Clone, Copy, PartialEq, Eq, Deserialize)]
#[serde(try_from = "String")]
enum Mode {
    Disable,
    Simple,
    Mutual,
    IstioMutual,
}

impl TryFrom<String> for Mode {
    type Error = &'static str;

    fn try_from(name: String) -> Result<Self, Self::Error> {
        match name.as_str() {
            "DISABLE" => Ok(Self::Disable),
            "SIMPLE" => Ok(Self::Simple),
            "MUTUAL" => Ok(Self::Mutual),
            "ISTIO_MUTUAL" => Ok(Self::IstioMutual),
            _ => Err("is not DISABLE, SIMPLE, MUTUAL or ISTIO_MUTUAL"),
        }
    }
}

impl TryFrom<Fields> for Tls {
    type Error = &'static str;

    fn try_from(fields: Fields) -> Result<Self, Self::Error> {
        let text = |line: Option<Line>| line.and_then(Line::non_empty);

        // Istio reads it as DISABLE, which its author hardly means.
        let mode = fields
            .mode
            .ok_or("is not supported without a mode: set DISABLE for plaintext")?;
        let is_mutual = mode == Mode::Mutual;
        let sni = text(fields.sni);
        let certificate = text(fields.client_certificate).zip(text(fields.private_key));

        let files = TlsFiles {
            certificate: if is_mutual { certificate } else { None },
            authorities: text(fields.ca_certificates)
                .filter(|path| !SYSTEM.contains(&path.as_str())),
            crl: text(fields.ca_crl),
        };

        let server = ServerTls {
            sni: None,
            names: fields
                .subject_alt_names
                .0
                .into_iter()
                .filter_map(Line::non_empty)
                .collect(),
            is_unverified: fields.insecure_skip_verify,
            credential: fields.credential_name.and_then(|SecretName(name)| name),
            is_mutual,
            files: files.into(),
        };

        match mode {
            _ if sni.as_ref().is_some_and(|name| name.len() > 255) => {
                Err("has an sni of more than 255 bytes")
            }
            Mode::Disable => Ok(Self(TlsMode::Disable)),
            Mode::IstioMutual if server.names.is_empty() => {
                Ok(Self(sni.map_or(TlsMode::Mesh, TlsMode::MeshWithSni)))
            }
            Mode::IstioMutual => Ok(Self(TlsMode::MeshWithNames {
                sni,
                names: server.names,
            })),
            _ if server.credential.is_some() && *server.files != TlsFiles::default() => {
                Err("has both credentialName and files")
            }
            Mode::Mutual if server.credential.is_none() && server.files.certificate.is_none() => {
                Err("MUTUAL requires credentialName, or clientCertificate and privateKey")
            }
            Mode::Simple | Mode::Mutual => Ok(Self(TlsMode::Server(ServerTls { sni, ..server }))),
        }
    }
}
