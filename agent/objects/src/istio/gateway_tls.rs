//! Istio's `ServerTLSSettings`.

use agent_policy::{ClientCertificateMode, TlsOptions, TlsVersion};
use serde::Deserialize;

use super::gateway::{ServerKind, ServerProtocol, ServerTls};
use super::values::Name;
use crate::checks::{self, short};
use crate::list::List;
use crate::{FieldPath, Finding};

/// Maximum number of certificates of a server.
const MAX_CERTIFICATES: usize = 10;
/// The cipher suites of Envoy. It would reject the listener for another one.
const CIPHER_SUITES: [&str; 14] = [
    "ECDHE-ECDSA-AES128-GCM-SHA256",
    "ECDHE-RSA-AES128-GCM-SHA256",
    "ECDHE-ECDSA-AES256-GCM-SHA384",
    "ECDHE-RSA-AES256-GCM-SHA384",
    "ECDHE-ECDSA-CHACHA20-POLY1305",
    "ECDHE-RSA-CHACHA20-POLY1305",
    "ECDHE-ECDSA-AES128-SHA",
    "ECDHE-RSA-AES128-SHA",
    "ECDHE-ECDSA-AES256-SHA",
    "ECDHE-RSA-AES256-SHA",
    "AES128-GCM-SHA256",
    "AES256-GCM-SHA384",
    "AES128-SHA",
    "AES256-SHA",
];

/// How a server terminates TLS, or that it forwards it.
#[derive(Default, Deserialize)]
#[serde(default, rename_all = "camelCase", deny_unknown_fields)]
pub(super) struct TlsFields {
    https_redirect: bool,
    mode: Mode,
    credential_name: Option<SecretName>,
    credential_names: List<SecretName, MAX_CERTIFICATES>,
    ca_cert_credential_name: Option<SecretName>,
    min_protocol_version: Version,
    max_protocol_version: Version,
    server_certificate: Option<String>,
    private_key: Option<String>,
    ca_certificates: Option<String>,
    subject_alt_names: List<Name, 1_000>,
    cipher_suites: List<String, 100>,
}

#[derive(Clone, Copy, Default, PartialEq, Eq, Deserialize)]
#[serde(try_from = "String")]
enum Mode {
    #[default]
    Passthrough,
    Terminate(Option<ClientCertificateMode>),
    Mesh,
}

impl TryFrom<String> for Mode {
    type Error = String;

    fn try_from(name: String) -> Result<Self, String> {
        match name.as_str() {
            "PASSTHROUGH" => Ok(Self::Passthrough),
            "SIMPLE" => Ok(Self::Terminate(None)),
            "MUTUAL" => Ok(Self::Terminate(Some(ClientCertificateMode::Required))),
            "OPTIONAL_MUTUAL" => Ok(Self::Terminate(Some(ClientCertificateMode::Optional))),
            "ISTIO_MUTUAL" => Ok(Self::Mesh),
            "AUTO_PASSTHROUGH" => Err(format!(
                "{name} is not supported: the east-west gateway serves each Service with a ServiceExport"
            )),
            _ => Err(format!(
                "{:?} is not PASSTHROUGH, SIMPLE, MUTUAL, OPTIONAL_MUTUAL or ISTIO_MUTUAL",
                short(&name)
            )),
        }
    }
}

/// `None` for an empty name.
#[derive(Deserialize)]
#[serde(try_from = "String")]
pub(super) struct SecretName(pub(super) Option<String>);

impl TryFrom<String> for SecretName {
    type Error = String;

    fn try_from(name: String) -> Result<Self, String> {
        match checks::subdomain(&name) {
            Ok(()) => Ok(Self(Some(name))),
            Err(_) if name.is_empty() => Ok(Self(None)),
            Err(_) => Err(format!("{:?} is not the name of a Secret", short(&name))),
        }
    }
}

#[derive(Default, Deserialize)]
#[serde(try_from = "String")]
struct Version(Option<TlsVersion>);

impl TryFrom<String> for Version {
    type Error = &'static str;

    fn try_from(name: String) -> Result<Self, Self::Error> {
        Ok(Self(match name.as_str() {
            "TLS_AUTO" => None,
            "TLSV1_0" => Some(TlsVersion::V1_0),
            "TLSV1_1" => Some(TlsVersion::V1_1),
            "TLSV1_2" => Some(TlsVersion::V1_2),
            "TLSV1_3" => Some(TlsVersion::V1_3),
            _ => return Err("is not TLS_AUTO, TLSV1_0, TLSV1_1, TLSV1_2 or TLSV1_3"),
        }))
    }
}

impl TlsFields {
    /// What a server with this protocol does.
    ///
    /// # Errors
    /// With a field below that of the server.
    pub(super) fn into_kind(
        tls: Option<Self>,
        protocol: ServerProtocol,
    ) -> Result<ServerKind, Finding> {
        let error =
            |field: &[&str], message: &str| Err(Finding::new(FieldPath::of(field), message));
        let Some(tls) = tls else {
            return match protocol {
                ServerProtocol::Http | ServerProtocol::GrpcWeb => {
                    Ok(ServerKind::Http { redirect: false })
                }
                ServerProtocol::Tcp => Ok(ServerKind::Tcp),
                ServerProtocol::Https | ServerProtocol::Tls => error(&["tls"], "is missing"),
            };
        };

        if matches!(protocol, ServerProtocol::Http | ServerProtocol::GrpcWeb) {
            return match tls.mode {
                Mode::Passthrough => Ok(ServerKind::Http {
                    redirect: tls.https_redirect,
                }),
                Mode::Terminate(_) | Mode::Mesh => {
                    error(&["tls", "mode"], "needs the protocol HTTPS or TLS")
                }
            };
        }

        let options = tls
            .options()
            .map_err(|(field, message)| Finding::new(FieldPath::of(&["tls", field]), message))?;

        let clients = match tls.mode {
            Mode::Passthrough => return Ok(ServerKind::Passthrough),
            Mode::Mesh if options != TlsOptions::default() => {
                return error(&["tls"], "other fields are not supported with ISTIO_MUTUAL");
            }
            Mode::Mesh => {
                return Ok(ServerKind::Mesh {
                    is_http: protocol == ServerProtocol::Https,
                });
            }
            Mode::Terminate(clients) => clients,
        };

        let names = tls
            .credential_names
            .0
            .into_iter()
            .chain(tls.credential_name);

        let mut credentials: Vec<String> = names.filter_map(|SecretName(name)| name).collect();
        let mut authorities = tls
            .ca_cert_credential_name
            .and_then(|SecretName(name)| name)
            .or_else(|| credentials.first().cloned());

        if credentials.is_empty() {
            credentials.extend(mounted_secret(tls.server_certificate));
            authorities = mounted_secret(tls.ca_certificates);
        }

        if credentials.is_empty() || (clients.is_some() && authorities.is_none()) {
            return error(
                &["tls", "credentialName"],
                "is missing: name a Secret with a certificate",
            );
        }

        let tls = ServerTls {
            credentials,
            clients: authorities.zip(clients),
            options,
        };

        Ok(if protocol == ServerProtocol::Https {
            ServerKind::Https(tls)
        } else {
            ServerKind::Tls(tls)
        })
    }

    /// Errors have the name of a field.
    fn options(&self) -> Result<TlsOptions, (&'static str, &'static str)> {
        // As in Istio, unknown suites are left out. Those of TLS 1.3 cannot be configured.
        let mut named = self
            .cipher_suites
            .0
            .iter()
            .flat_map(|group| group.trim_matches(['[', ']']).split('|'));

        let options = TlsOptions {
            min_version: self.min_protocol_version.0.unwrap_or_default(),
            max_version: self.max_protocol_version.0,
            cipher_suites: named
                .clone()
                .filter(|name| CIPHER_SUITES.contains(name))
                .map(String::from)
                .collect(),
            client_names: self
                .subject_alt_names
                .0
                .iter()
                .map(|Name(name)| name.clone())
                .collect(),
        };

        if options
            .max_version
            .is_some_and(|max| max < options.min_version)
        {
            return Err((
                "maxProtocolVersion",
                "is below minProtocolVersion, whose default is TLSV1_2",
            ));
        }

        if options.cipher_suites.is_empty()
            && named.next().is_some()
            && options.min_version < TlsVersion::V1_3
        {
            return Err((
                "cipherSuites",
                "has no supported suite, such as ECDHE-RSA-AES256-GCM-SHA384",
            ));
        }

        Ok(options)
    }
}

/// The Secret with a file that Istio mounts into its gateways: `/etc/istio/ingressgateway-certs/`
/// has `istio-ingressgateway-certs`.
fn mounted_secret(path: Option<String>) -> Option<String> {
    let (directory, _) = path
        .as_ref()?
        .strip_prefix("/etc/istio/")?
        .split_once('/')?;
    let role = directory
        .strip_suffix("-ca-certs")
        .or_else(|| directory.strip_suffix("-certs"))?;

    if ["ingressgateway", "egressgateway"].contains(&role) {
        Some(format!("istio-{directory}"))
    } else {
        None
    }
}
