//! Istio's `ServerTLSSettings`.

use agent_policy::{ClientCertificateMode, TlsVersion};
use serde::Deserialize;

use super::gateway::{Protocol, ServerKind, ServerTls};
use super::values::Unsupported;
use crate::checks::{self, short};
use crate::list::List;
use crate::{FieldPath, Finding};

/// Maximum number of certificates of a server.
const MAX_CERTIFICATES: usize = 10;

/// How a server terminates TLS, or that it forwards it.
#[derive(Default, Deserialize)]
#[serde(default, rename_all = "camelCase", deny_unknown_fields)]
pub(super) struct TlsFields {
    https_redirect: bool,
    mode: Mode,
    credential_name: Option<SecretName>,
    credential_names: List<SecretName, MAX_CERTIFICATES>,
    ca_cert_credential_name: Option<SecretName>,
    min_protocol_version: MinVersion,
    max_protocol_version: MaxVersion,
    server_certificate: Unsupported,
    private_key: Unsupported,
    ca_certificates: Unsupported,
    ca_crl: Unsupported,
    tls_certificates: Unsupported,
    subject_alt_names: Unsupported,
    verify_certificate_spki: Unsupported,
    verify_certificate_hash: Unsupported,
    cipher_suites: Unsupported,
}

#[derive(Clone, Copy, Default, PartialEq, Eq, Deserialize)]
#[serde(try_from = "String")]
enum Mode {
    #[default]
    Passthrough,
    Terminate(Option<ClientCertificateMode>),
}

impl TryFrom<String> for Mode {
    type Error = String;

    fn try_from(name: String) -> Result<Self, String> {
        match name.as_str() {
            "PASSTHROUGH" => Ok(Self::Passthrough),
            "SIMPLE" => Ok(Self::Terminate(None)),
            "MUTUAL" => Ok(Self::Terminate(Some(ClientCertificateMode::Required))),
            "OPTIONAL_MUTUAL" => Ok(Self::Terminate(Some(ClientCertificateMode::Optional))),
            "AUTO_PASSTHROUGH" | "ISTIO_MUTUAL" => Err(format!("{name} is not supported")),
            _ => Err(format!("{:?} is not PASSTHROUGH, SIMPLE, MUTUAL or OPTIONAL_MUTUAL", short(&name))),
        }
    }
}

#[derive(Deserialize)]
#[serde(try_from = "String")]
struct SecretName(String);

impl TryFrom<String> for SecretName {
    type Error = String;

    fn try_from(name: String) -> Result<Self, String> {
        match checks::subdomain(&name) {
            Ok(()) => Ok(Self(name)),
            Err(_) => Err(format!("{:?} is not the name of a Secret", short(&name))),
        }
    }
}

#[derive(Default, Deserialize)]
#[serde(try_from = "String")]
struct MinVersion(TlsVersion);

impl TryFrom<String> for MinVersion {
    type Error = &'static str;

    fn try_from(name: String) -> Result<Self, Self::Error> {
        match name.as_str() {
            "TLS_AUTO" | "TLSV1_2" => Ok(Self(TlsVersion::V1_2)),
            "TLSV1_3" => Ok(Self(TlsVersion::V1_3)),
            _ => Err("is not TLS_AUTO, TLSV1_2 or TLSV1_3, which are supported"),
        }
    }
}

#[derive(Default, Deserialize)]
#[serde(try_from = "String")]
struct MaxVersion;

impl TryFrom<String> for MaxVersion {
    type Error = &'static str;

    fn try_from(name: String) -> Result<Self, Self::Error> {
        let is_supported = matches!(name.as_str(), "TLS_AUTO" | "TLSV1_3");
        if is_supported { Ok(Self) } else { Err("is not TLS_AUTO or TLSV1_3, which are supported") }
    }
}

impl TlsFields {
    /// What a server with this protocol does.
    ///
    /// # Errors
    /// With a field below that of the server.
    pub(super) fn into_kind(tls: Option<Self>, protocol: Protocol) -> Result<ServerKind, Finding> {
        let error = |field: &[&str], message: &str| Err(Finding::new(FieldPath::of(field), message));
        let Some(tls) = tls else {
            return match protocol {
                Protocol::Http => Ok(ServerKind::Http { redirect: false }),
                Protocol::Tcp => Ok(ServerKind::Tcp),
                Protocol::Https | Protocol::Tls => error(&["tls"], "is missing"),
            };
        };
        if protocol == Protocol::Http {
            return match tls.mode {
                Mode::Passthrough => Ok(ServerKind::Http { redirect: tls.https_redirect }),
                Mode::Terminate(_) => error(&["tls", "mode"], "needs the protocol HTTPS or TLS"),
            };
        }
        if tls.https_redirect {
            return error(&["tls", "httpsRedirect"], "needs the protocol HTTP");
        }
        let Mode::Terminate(clients) = tls.mode else { return Ok(ServerKind::Passthrough) };
        let names = tls.credential_names.0.into_iter().chain(tls.credential_name);
        let credentials: Vec<String> = names.map(|SecretName(name)| name).collect();
        let Some(first) = credentials.first().cloned() else {
            return error(&["tls", "credentialName"], "is missing: name a Secret with a certificate");
        };
        let authorities = tls.ca_cert_credential_name.map_or(first, |SecretName(name)| name);
        let clients = clients.map(|mode| (authorities, mode));
        let tls = ServerTls { credentials, clients, min_version: tls.min_protocol_version.0 };
        Ok(if protocol == Protocol::Https { ServerKind::Https(tls) } else { ServerKind::Tls(tls) })
    }
}
