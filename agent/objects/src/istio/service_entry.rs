//! `ServiceEntry`: external services.

mod validation;

use agent_policy::{ClusterDomain, EntryPort, Hostname, IpRange, Resolution, ServiceEntry};
use federation_model::AppProtocol;
use serde::Deserialize;

use super::host::{ExportTo, concerns_services};
use super::values::{Line, Port};
use super::workload_entry::{Selector, WorkloadEntrySpec};
use super::{Manifest, resource};
use crate::checks::short;
use crate::list::{List, convert_each};
use crate::{Document, FieldPath, Finding, Kind, Resource};

#[derive(Deserialize)]
#[serde(rename_all = "camelCase", deny_unknown_fields)]
struct Spec {
    hosts: List<String, 1_000>,
    #[serde(default)]
    addresses: List<IpRange, 1_000>,
    #[serde(default)]
    ports: List<PortFields, 100>,
    #[serde(default)]
    location: Location,
    #[serde(default)]
    resolution: Mode,
    #[serde(default)]
    endpoints: List<WorkloadEntrySpec, 1_000>,
    workload_selector: Option<Selector>,
    #[serde(default)]
    export_to: ExportTo,
    #[serde(default)]
    subject_alt_names: List<Line, 100>,
}

fn parse_host(text: &str, cluster_domain: &ClusterDomain) -> Result<Hostname, String> {
    let host = Hostname::try_from(text.to_owned())
        .map_err(|error| format!("{:?} {error}", short(text)))?;
    if concerns_services(&host, cluster_domain) && host.as_str().starts_with('*') {
        return Err(format!(
            "{host} includes the names of Services: list each host"
        ));
    }

    match host.id() {
        Some(_) => Ok(host),
        None => Err(format!(
            "{host} is not supported: its domain is missing or too long"
        )),
    }
}

#[derive(Deserialize)]
#[serde(rename_all = "camelCase", deny_unknown_fields)]
pub(super) struct PortFields {
    number: Port,
    #[serde(default)]
    name: String,
    #[serde(default)]
    protocol: ServicePortProtocol,
    target_port: Option<Port>,
}

#[derive(Clone, Copy, Default, Deserialize)]
#[serde(try_from = "String")]
enum ServicePortProtocol {
    Http,
    Http2,
    Tls,
    #[default]
    Tcp,
}

impl TryFrom<String> for ServicePortProtocol {
    type Error = String;

    fn try_from(name: String) -> Result<Self, String> {
        match name.to_ascii_uppercase().as_str() {
            "HTTP" | "GRPC-WEB" => Ok(Self::Http),
            "HTTP2" | "GRPC" => Ok(Self::Http2),
            "HTTPS" | "TLS" => Ok(Self::Tls),
            "TCP" | "MONGO" | "MYSQL" | "REDIS" | "" => Ok(Self::Tcp),
            "UDP" => Err("UDP is not supported: sidecars do not see datagrams".to_owned()),
            _ => Err(format!(
                "{:?} is not HTTP, HTTP2, GRPC, HTTPS, TLS or TCP",
                short(&name)
            )),
        }
    }
}

#[derive(Default, PartialEq, Eq, Deserialize)]
#[serde(rename_all = "SCREAMING_SNAKE_CASE")]
enum Location {
    #[default]
    MeshExternal,
    MeshInternal,
}

#[derive(Default, Deserialize)]
#[serde(try_from = "String")]
struct Mode(Option<Resolution>);

impl TryFrom<String> for Mode {
    type Error = &'static str;

    fn try_from(name: String) -> Result<Self, Self::Error> {
        match name.as_str() {
            "NONE" => Ok(Self(Some(Resolution::Original))),
            "STATIC" => Ok(Self(Some(Resolution::Static))),
            "DNS" => Ok(Self(Some(Resolution::Dns))),
            "DNS_ROUND_ROBIN" => Ok(Self(Some(Resolution::DnsFirst))),
            _ => Err("is not NONE, STATIC, DNS or DNS_ROUND_ROBIN"),
        }
    }
}

impl From<PortFields> for EntryPort {
    fn from(
        PortFields {
            number,
            name,
            protocol,
            target_port,
        }: PortFields,
    ) -> Self {
        Self {
            number: number.0,
            target: target_port.unwrap_or(number).0,
            name,
            app: match protocol {
                ServicePortProtocol::Http => AppProtocol::Http,
                ServicePortProtocol::Http2 => AppProtocol::Http2,
                ServicePortProtocol::Tls | ServicePortProtocol::Tcp => AppProtocol::Tcp,
            },
            tls: matches!(protocol, ServicePortProtocol::Tls),
        }
    }
}

impl Kind for ServiceEntry {
    const RESOURCE: Resource = resource("ServiceEntry", "ServiceEntries");

    fn decode(document: &Document<'_>) -> Result<Self, Finding> {
        let Manifest::<Spec> { metadata, spec } = document.parse()?;
        let hosts = convert_each(&["spec", "hosts"], spec.hosts.0, |host| {
            parse_host(&host, document.cluster_domain())
                .map_err(|message| Finding::new(FieldPath::default(), message))
        })?;
        let namespace = document.namespace()?;
        let resolution = spec.resolution.0.unwrap_or(Resolution::Original);

        // Without resolution, Istio ignores the selector.
        let selector = if resolution == Resolution::Original {
            None
        } else {
            spec.workload_selector
        };

        let entry = Self {
            hosts,
            addresses: spec
                .addresses
                .0
                .into_iter()
                .map(|IpRange(range)| (range.addr(), range.prefix_len()))
                .collect(),
            ports: spec.ports.0.into_iter().map(Into::into).collect(),
            resolution,
            endpoints: spec.endpoints.0.into_iter().map(Into::into).collect(),
            selector: selector.unwrap_or_default().labels,
            is_internal: spec.location == Location::MeshInternal,
            names: spec
                .subject_alt_names
                .0
                .into_iter()
                .filter_map(Line::non_empty)
                .collect(),
            clients: spec.export_to.into_clients(&namespace),
            created: metadata.creation_timestamp.unwrap_or_default(),
            is_confined: false,
        };

        match validation::first_error(&entry) {
            Some((field, message)) => {
                Err(Finding::new(FieldPath::of(&["spec"]).join(field), message))
            }
            None => Ok(entry),
        }
    }
}
