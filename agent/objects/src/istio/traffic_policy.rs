//! Istio's `TrafficPolicy`.

use std::collections::BTreeMap;

use agent_policy::{OutlierDetection, ServerTls, TlsMode, TrafficPolicy};
use serde::Deserialize;

use super::connection_pool::ConnectionPool;
use super::load_balancer::LoadBalancer;
use super::values::{Count, Line, Percent, PortSelector, PositiveTime, Unsupported};
use crate::list::List;

/// How clients use all ports of a service, and single ones.
#[derive(Default, Deserialize)]
#[serde(from = "Fields")]
pub(super) struct Policies {
    pub(super) policy: TrafficPolicy,
    pub(super) ports: BTreeMap<u16, TrafficPolicy>,
}

#[derive(Default, Deserialize)]
#[serde(default, rename_all = "camelCase", deny_unknown_fields)]
struct Fields {
    load_balancer: LoadBalancer,
    connection_pool: Option<ConnectionPool>,
    outlier_detection: Option<OutlierDetectionSpec>,
    tls: Option<Tls>,
    port_level_settings: Ports,
    tunnel: Unsupported,
    proxy_protocol: Unsupported,
    retry_budget: Unsupported,
}

#[derive(Deserialize)]
#[serde(rename_all = "camelCase", deny_unknown_fields)]
struct PortFields {
    port: PortSelector,
    #[serde(default)]
    load_balancer: LoadBalancer,
    connection_pool: Option<ConnectionPool>,
    outlier_detection: Option<OutlierDetectionSpec>,
    tls: Option<Tls>,
}

#[derive(Default, Deserialize)]
#[serde(try_from = "List<PortFields, 1_000>")]
struct Ports(BTreeMap<u16, TrafficPolicy>);

impl TryFrom<List<PortFields, 1_000>> for Ports {
    type Error = String;

    fn try_from(List(entries): List<PortFields, 1_000>) -> Result<Self, String> {
        let mut ports = BTreeMap::new();
        for fields in entries {
            let number = fields.port.number.0.get();
            let policy =
                policy(fields.load_balancer, fields.connection_pool, fields.outlier_detection, fields.tls);
            if ports.insert(number, policy).is_some() {
                return Err(format!("has port {number} twice"));
            }
        }
        Ok(Self(ports))
    }
}

impl From<Fields> for Policies {
    fn from(fields: Fields) -> Self {
        let policy =
            policy(fields.load_balancer, fields.connection_pool, fields.outlier_detection, fields.tls);
        Self { policy, ports: fields.port_level_settings.0 }
    }
}

fn policy(
    balancer: LoadBalancer,
    pool: Option<ConnectionPool>,
    outliers: Option<OutlierDetectionSpec>,
    tls: Option<Tls>,
) -> TrafficPolicy {
    TrafficPolicy {
        balancing: balancer.balancing,
        warm_up: balancer.warm_up,
        locality: balancer.locality,
        limits: pool.map(Into::into),
        outliers: outliers.map(Into::into),
        tls: tls.map(|Tls(mode)| mode),
    }
}

/// When a failing endpoint gets no requests.
#[derive(Default, Deserialize)]
#[serde(default, rename_all = "camelCase", deny_unknown_fields)]
struct OutlierDetectionSpec {
    /// Deprecated. It counts only gateway errors.
    consecutive_errors: Option<Count>,
    split_external_local_origin_errors: Unsupported,
    consecutive_local_origin_failures: Unsupported,
    consecutive_gateway_errors: Option<Count>,
    #[serde(rename = "consecutive5xxErrors")]
    consecutive_server_errors: Option<Count>,
    interval: Option<PositiveTime>,
    base_ejection_time: Option<PositiveTime>,
    max_ejection_percent: Option<Percent>,
    min_health_percent: Option<Percent>,
    outlier_detection_http_error_codes: Unsupported,
}

impl From<OutlierDetectionSpec> for OutlierDetection {
    fn from(fields: OutlierDetectionSpec) -> Self {
        let deprecated = fields.consecutive_errors.and_then(Count::non_zero);
        let count = |count: Option<Count>| count.map(|count| count.0);
        Self {
            server_errors: count(fields.consecutive_server_errors).or_else(|| deprecated.map(|_| 0)),
            gateway_errors: count(fields.consecutive_gateway_errors).or(deprecated),
            interval: fields.interval.map(|PositiveTime(time)| time),
            ejection_time: fields.base_ejection_time.map(|PositiveTime(time)| time),
            max_ejected_percent: fields.max_ejection_percent.and_then(Percent::non_zero),
            min_healthy_percent: fields.min_health_percent.map(|percent| percent.0),
        }
    }
}

/// How connections are encrypted.
#[derive(Deserialize)]
#[serde(try_from = "TlsFields")]
struct Tls(TlsMode);

#[derive(Deserialize)]
#[serde(rename_all = "camelCase", deny_unknown_fields)]
#[expect(dead_code, reason = "unsupported fields are checked while they are read")]
struct TlsFields {
    mode: Mode,
    #[serde(default)]
    client_certificate: Unsupported,
    #[serde(default)]
    private_key: Unsupported,
    #[serde(default)]
    ca_certificates: Authorities,
    #[serde(default)]
    credential_name: Unsupported,
    #[serde(default)]
    subject_alt_names: List<Line, 100>,
    sni: Option<Line>,
    #[serde(default)]
    insecure_skip_verify: bool,
    #[serde(default)]
    ca_crl: Unsupported,
}

#[derive(Clone, Copy, PartialEq, Eq, Deserialize)]
#[serde(try_from = "String")]
enum Mode {
    Disable,
    Simple,
    IstioMutual,
}

impl TryFrom<String> for Mode {
    type Error = &'static str;

    fn try_from(name: String) -> Result<Self, Self::Error> {
        match name.as_str() {
            "DISABLE" => Ok(Self::Disable),
            "SIMPLE" => Ok(Self::Simple),
            "ISTIO_MUTUAL" => Ok(Self::IstioMutual),
            "MUTUAL" => Err("MUTUAL is not supported, because sidecars have only certificates of the mesh"),
            _ => Err("is not DISABLE, SIMPLE, MUTUAL or ISTIO_MUTUAL"),
        }
    }
}

/// The file with the accepted CA certificates.
#[derive(Default, Deserialize)]
#[serde(try_from = "String")]
struct Authorities;

impl TryFrom<String> for Authorities {
    type Error = &'static str;

    fn try_from(path: String) -> Result<Self, Self::Error> {
        match path.as_str() {
            "" | "system" | "/etc/ssl/certs/ca-certificates.crt" => Ok(Self),
            _ => Err("sidecars have only the file /etc/ssl/certs/ca-certificates.crt"),
        }
    }
}

impl TryFrom<TlsFields> for Tls {
    type Error = &'static str;

    fn try_from(fields: TlsFields) -> Result<Self, Self::Error> {
        let names = fields.subject_alt_names.0.into_iter().filter_map(Line::non_empty).collect();
        let server = ServerTls {
            sni: fields.sni.and_then(Line::non_empty),
            names,
            is_unverified: fields.insecure_skip_verify,
        };
        match fields.mode {
            Mode::Simple => Ok(Self(TlsMode::Server(server))),
            _ if server != ServerTls::default() => {
                Err("has sni, subjectAltNames or insecureSkipVerify, which require the mode SIMPLE")
            }
            Mode::Disable => Ok(Self(TlsMode::Disable)),
            Mode::IstioMutual => Ok(Self(TlsMode::Mesh)),
        }
    }
}
