//! What the annotations of a pod say about its sidecar.

use std::collections::{BTreeMap, BTreeSet};
use std::net::IpAddr;
use std::num::NonZeroU8;

use agent_data_plane::sidecars::PortSet;
use ipnet::IpNet;
use serde_json::Value;

use crate::ClientAddress;

/// Outgoing connections to these ports are not redirected.
pub const EXCLUDE_OUTBOUND_PORTS: &str = "isthmus.dev/exclude-outbound-ports";
/// Outgoing connections to these address ranges are not redirected.
pub const EXCLUDE_OUTBOUND_IPS: &str = "isthmus.dev/exclude-outbound-ips";
/// Outgoing connections of processes with these user ids are not redirected.
pub const EXCLUDE_OUTBOUND_USERS: &str = "isthmus.dev/exclude-outbound-users";
/// Only outgoing connections to these address ranges are redirected.
pub const INCLUDE_OUTBOUND_IPS: &str = "isthmus.dev/include-outbound-ips";
/// Incoming connections to these ports are not redirected.
pub const EXCLUDE_INBOUND_PORTS: &str = "isthmus.dev/exclude-inbound-ports";
/// Only incoming connections to these ports are redirected.
pub const INCLUDE_INBOUND_PORTS: &str = "isthmus.dev/include-inbound-ports";
/// The address that the application sees for its clients: `fixed` or `original`.
pub const CLIENT_ADDRESS: &str = "isthmus.dev/client-address";
/// Incoming connections to these ports of a pod with a sidecar are refused while the application
/// does not listen. The kernel needs the nftables module `socket`.
pub const REFUSE_WHEN_CLOSED: &str = "isthmus.dev/refuse-when-closed";
/// The CPU request of the sidecar.
pub const CPU: &str = "isthmus.dev/proxy-cpu";
/// The CPU limit of the sidecar.
pub const CPU_LIMIT: &str = "isthmus.dev/proxy-cpu-limit";
/// The memory request of the sidecar.
pub const MEMORY: &str = "isthmus.dev/proxy-memory";
/// The memory limit of the sidecar.
pub const MEMORY_LIMIT: &str = "isthmus.dev/proxy-memory-limit";
/// With `false`, the Prometheus annotations of the pod stay unchanged, and the sidecar does not
/// serve the metrics of the application.
pub const MERGE_METRICS: &str = "isthmus.dev/merge-metrics";

/// The annotations of a pod.
pub type Annotations = BTreeMap<String, String>;

/// The options of one pod.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct PodOptions {
    /// See [`EXCLUDE_OUTBOUND_PORTS`].
    pub exclude_outbound_ports: BTreeSet<u16>,
    /// See [`EXCLUDE_OUTBOUND_IPS`].
    pub exclude_outbound_ips: BTreeSet<IpNet>,
    /// See [`EXCLUDE_OUTBOUND_USERS`].
    pub exclude_outbound_users: BTreeSet<u32>,
    /// See [`INCLUDE_OUTBOUND_IPS`]; `None`: all.
    pub include_outbound_ips: Option<BTreeSet<IpNet>>,
    /// The ports whose incoming connections are redirected.
    pub inbound_ports: PortSet,
    /// See [`CLIENT_ADDRESS`]; `None`: the default of the cluster.
    pub client_address: Option<ClientAddress>,
    /// See [`REFUSE_WHEN_CLOSED`].
    pub refused_when_closed: BTreeSet<u16>,
    /// What the sidecar needs: `cpu` and `memory`.
    pub requests: BTreeMap<&'static str, String>,
    /// What the sidecar gets at most.
    pub limits: BTreeMap<&'static str, String>,
    /// The number of Envoy's worker threads.
    pub concurrency: Option<NonZeroU8>,
    /// Envoy's log level.
    pub log_level: Option<String>,
    /// Additional volumes of the pod.
    pub volumes: Vec<Value>,
    /// Additional mounts of the sidecar.
    pub mounts: Vec<Value>,
}

/// An annotation has an invalid value.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("annotation {annotation}: {value:?} is not {expected}")]
pub struct InvalidAnnotation {
    pub(crate) annotation: &'static str,
    value: String,
    expected: &'static str,
}

impl PodOptions {
    /// Parses the annotations of a pod.
    ///
    /// # Errors
    /// With the first invalid value.
    pub fn parse(annotations: &Annotations) -> Result<Self, InvalidAnnotation> {
        let quantities = |cpu, memory| {
            let quantity = |name: &'static str, annotation| {
                let value = annotations.get(annotation)?;
                let valid = amount(value).map(|_| value.clone());
                Some(
                    valid
                        .ok_or_else(|| invalid(annotation, value, "a quantity like 100m or 128Mi"))
                        .map(|value| (name, value)),
                )
            };

            [quantity("cpu", cpu), quantity("memory", memory)]
                .into_iter()
                .flatten()
                .collect::<Result<_, _>>()
        };

        Ok(Self {
            exclude_outbound_ports: ports(annotations, EXCLUDE_OUTBOUND_PORTS)?.unwrap_or_default(),
            exclude_outbound_ips: ranges(annotations, EXCLUDE_OUTBOUND_IPS)?.unwrap_or_default(),
            exclude_outbound_users: users(annotations)?,
            include_outbound_ips: ranges(annotations, INCLUDE_OUTBOUND_IPS)?,
            inbound_ports: inbound_ports(annotations)?,
            client_address: client_address(annotations)?,
            refused_when_closed: ports(annotations, REFUSE_WHEN_CLOSED)?.unwrap_or_default(),
            requests: quantities(CPU, MEMORY)?,
            limits: quantities(CPU_LIMIT, MEMORY_LIMIT)?,
            ..Self::default()
        })
    }

    /// The same for a pod that exists already. Release 0.5 has admitted pods with the client
    /// address `pod`. That value counts as absent, so that their other options stay in force.
    ///
    /// # Errors
    /// With the first invalid value.
    pub fn parse_existing(annotations: &Annotations) -> Result<Self, InvalidAnnotation> {
        let mut annotations = annotations.clone();
        annotations.retain(|name, value| {
            name != CLIENT_ADDRESS || !value.trim().eq_ignore_ascii_case("pod")
        });
        Self::parse(&annotations)
    }
}

/// The ports whose incoming connections are redirected.
///
/// # Errors
/// If a value is not a port.
pub fn inbound_ports(annotations: &Annotations) -> Result<PortSet, InvalidAnnotation> {
    let excluded = ports(annotations, EXCLUDE_INBOUND_PORTS)?.unwrap_or_default();
    Ok(match ports(annotations, INCLUDE_INBOUND_PORTS)? {
        None => PortSet {
            by_default: true,
            exceptions: excluded,
        },
        Some(included) => PortSet {
            by_default: false,
            exceptions: &included - &excluded,
        },
    })
}

fn client_address(annotations: &Annotations) -> Result<Option<ClientAddress>, InvalidAnnotation> {
    let parse = |text: &String| {
        ClientAddress::parse(text).ok_or_else(|| invalid(CLIENT_ADDRESS, text, "fixed or original"))
    };
    annotations.get(CLIENT_ADDRESS).map(parse).transpose()
}

fn ports(
    annotations: &Annotations,
    annotation: &'static str,
) -> Result<Option<BTreeSet<u16>>, InvalidAnnotation> {
    let port = |text: &str| text.parse().ok().filter(|port| *port != 0);
    list(annotations, annotation, "a port from 1 to 65535", port)
}

fn users(annotations: &Annotations) -> Result<BTreeSet<u32>, InvalidAnnotation> {
    let user = |text: &str| text.parse().ok();
    Ok(list(
        annotations,
        EXCLUDE_OUTBOUND_USERS,
        "a numeric user id",
        user,
    )?
    .unwrap_or_default())
}

fn ranges(
    annotations: &Annotations,
    annotation: &'static str,
) -> Result<Option<BTreeSet<IpNet>>, InvalidAnnotation> {
    // An address without a prefix length is a range of one address.
    let range = |text: &str| {
        text.parse()
            .ok()
            .or_else(|| text.parse::<IpAddr>().ok().map(IpNet::from))
    };
    list(annotations, annotation, "an address range", range)
}

/// A list separated by commas. `None`: the annotation is missing or `*`, which means all.
fn list<T: Ord>(
    annotations: &Annotations,
    annotation: &'static str,
    expected: &'static str,
    parse: impl Fn(&str) -> Option<T>,
) -> Result<Option<BTreeSet<T>>, InvalidAnnotation> {
    let Some(text) = annotations
        .get(annotation)
        .map(|text| text.trim())
        .filter(|text| *text != "*")
    else {
        return Ok(None);
    };

    let items = text
        .split(',')
        .map(str::trim)
        .filter(|item| !item.is_empty());

    items
        .map(|item| parse(item).ok_or_else(|| invalid(annotation, item, expected)))
        .collect::<Result<_, _>>()
        .map(Some)
}

/// The value of a quantity of Kubernetes, such as `0.5`, `100m`, `128Mi` or `1G`.
pub(crate) fn amount(quantity: &str) -> Option<f64> {
    let number = quantity.trim_end_matches(|c: char| c.is_ascii_alphabetic());
    let factor = match quantity.strip_prefix(number)? {
        "" => 1.0,
        "m" => 1e-3,
        "k" => 1e3,
        "M" => 1e6,
        "G" => 1e9,
        "Ki" => 1024.0,
        "Mi" => 1024.0 * 1024.0,
        "Gi" => 1024.0 * 1024.0 * 1024.0,
        _ => return None,
    };

    number
        .starts_with(|c: char| c.is_ascii_digit())
        .then(|| number.parse::<f64>().ok())?
        .map(|value| value * factor)
}

pub(crate) fn invalid(
    annotation: &'static str,
    value: &str,
    expected: &'static str,
) -> InvalidAnnotation {
    InvalidAnnotation {
        annotation,
        value: value.chars().take(64).collect(),
        expected,
    }
}
