//! `WorkloadEntry`: an endpoint outside of Kubernetes. The endpoints of a ServiceEntry have the
//! same fields.

use std::collections::BTreeMap;
use std::net::IpAddr;

use agent_data_plane::machine::{KEY_HASH, READY, Registration, TOKEN_HASH};
use agent_policy::{Hostname, WorkloadEntry};
use serde::Deserialize;
use serde_json::Value;

use super::resource;
use super::values::{Number, Port};
use crate::checks::short;
use crate::{Document, Finding, Kind, Resource};

/// Longest path of a Unix socket on Linux, in bytes.
const MAX_SOCKET_PATH: usize = 107;

/// The spec of a WorkloadEntry, or an endpoint of a ServiceEntry.
#[derive(Deserialize)]
#[serde(rename_all = "camelCase", deny_unknown_fields)]
#[expect(dead_code, reason = "fields without an effect are allowed")]
pub(super) struct WorkloadEntrySpec {
    address: EndpointAddress,
    #[serde(default)]
    ports: BTreeMap<String, Port>,
    #[serde(default)]
    labels: BTreeMap<String, String>,
    /// Clients connect directly, whatever the network is.
    network: Option<String>,
    /// Requests are distributed without regard to it.
    #[serde(default)]
    locality: String,
    /// Envoy adds the weights, and the sum must fit into 32 bits.
    weight: Option<Number<0, 1_000_000>>,
    #[serde(default)]
    service_account: String,
}

/// Istio's `WorkloadSelector`.
#[derive(Default, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub(super) struct Selector {
    pub(super) labels: BTreeMap<String, String>,
}

#[derive(Deserialize)]
#[serde(try_from = "String")]
struct EndpointAddress(String);

impl TryFrom<String> for EndpointAddress {
    type Error = String;

    fn try_from(address: String) -> Result<Self, String> {
        let is_name = || {
            Hostname::try_from(address.clone()).is_ok_and(|name| !name.as_str().starts_with('*'))
        };
        let is_socket = address
            .strip_prefix("unix://")
            .is_some_and(|path| path.starts_with('/') && path.len() <= MAX_SOCKET_PATH);

        if address.parse::<IpAddr>().is_ok() || is_name() || is_socket {
            Ok(Self(address))
        } else {
            Err(format!(
                "{:?} is neither an IP address nor a DNS name",
                short(&address)
            ))
        }
    }
}

impl From<WorkloadEntrySpec> for WorkloadEntry {
    fn from(endpoint: WorkloadEntrySpec) -> Self {
        Self {
            address: endpoint.address.0,
            ports: endpoint
                .ports
                .into_iter()
                .map(|(name, port)| (name, port.0))
                .collect(),
            labels: endpoint.labels,
            weight: endpoint.weight.and_then(Number::non_zero).unwrap_or(1),
            service_account: Some(endpoint.service_account).filter(|account| !account.is_empty()),
            machine: None,
            created: String::new(),
        }
    }
}

#[derive(Deserialize)]
struct Manifest {
    #[serde(default)]
    metadata: Metadata,
    spec: WorkloadEntrySpec,
}

#[derive(Default, Deserialize)]
#[serde(default, rename_all = "camelCase")]
struct Metadata {
    creation_timestamp: Option<String>,
    uid: Option<String>,
    annotations: Option<BTreeMap<String, Value>>,
    labels: BTreeMap<String, String>,
}

impl Kind for WorkloadEntry {
    const RESOURCE: Resource = resource("WorkloadEntry", "WorkloadEntries");

    fn decode(document: &Document<'_>) -> Result<Self, Finding> {
        let Manifest { metadata, spec } = document.parse()?;
        let mut entry = Self {
            created: metadata.creation_timestamp.unwrap_or_default(),
            ..Self::from(spec)
        };
        entry.labels.extend(metadata.labels);

        let annotation = |name| {
            Some(
                metadata
                    .annotations
                    .as_ref()?
                    .get(name)?
                    .as_str()?
                    .to_owned(),
            )
        };

        entry.machine = annotation(TOKEN_HASH)
            .zip(metadata.uid)
            .map(|(token_hash, uid)| Registration {
                uid,
                token_hash,
                key_hash: annotation(KEY_HASH),
                has_reported: annotation(READY).is_some(),
                ports: entry.ports.values().map(|port| port.get()).collect(),
            });

        Ok(entry)
    }
}
