//! External services.

use std::collections::{BTreeMap, BTreeSet};
use std::net::IpAddr;
use std::num::NonZeroU16;
use std::sync::Arc;

use agent_data_plane::machine::Registration;
use federation_model::{AppProtocol, Namespace};
use serde::{Deserialize, Serialize};

use crate::{Clients, Hostname, ServiceRoutes, Source, StreamRule};

/// Hosts that one resource declares. They have the same ports and endpoints.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct ServiceEntry {
    /// The hosts.
    pub hosts: Vec<Hostname>,
    /// Destination addresses that mean the hosts: ranges with their prefix lengths.
    pub addresses: Vec<(IpAddr, u8)>,
    /// The ports.
    pub ports: Vec<EntryPort>,
    /// Where the endpoints come from.
    pub resolution: Resolution,
    /// The endpoints. Without any, DNS resolves the host.
    pub endpoints: Vec<WorkloadEntry>,
    /// Labels of further endpoints: WorkloadEntries and pods of the same namespace. Empty: none.
    pub selector: BTreeMap<String, String>,
    /// Whether the endpoints belong to the mesh, so that those with an identity get mTLS.
    pub is_internal: bool,
    /// Names of which a certificate of an endpoint must have one: SPIFFE ids if `is_internal`.
    pub names: BTreeSet<String>,
    /// The clients that know the hosts.
    pub clients: Clients,
    /// When the resource was created, in RFC 3339. Older ones take precedence.
    pub created: String,
    /// Whether no proxy of another namespace may use it, not even a gateway. The translation sets it for endpoints of other owners.
    #[serde(skip)]
    pub is_confined: bool,
}

impl ServiceEntry {
    /// Its addresses that are not ranges.
    pub fn single_addresses(&self) -> impl Iterator<Item = IpAddr> {
        let is_single =
            |(address, length): &&(IpAddr, u8)| *length == if address.is_ipv4() { 32 } else { 128 };
        self.addresses.iter().filter(is_single).map(|(address, _)| *address)
    }
}

/// A port of a [`ServiceEntry`].
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct EntryPort {
    /// The port to which clients connect.
    pub number: NonZeroU16,
    /// The port of endpoints that do not have another one for `name`.
    pub target: NonZeroU16,
    /// Its name.
    pub name: String,
    /// The protocol.
    pub app: AppProtocol,
    /// Whether clients use TLS, so that the SNI names the host.
    pub tls: bool,
}

/// Where the endpoints of a [`ServiceEntry`] come from.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
pub enum Resolution {
    /// The only endpoint is the address to which the client connects.
    #[default]
    Original,
    /// The endpoints have IP addresses.
    Static,
    /// DNS. All addresses are endpoints.
    Dns,
    /// DNS. New connections use the first address of the last response.
    DnsFirst,
}

/// An endpoint outside of Kubernetes.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct WorkloadEntry {
    /// An IP address, a DNS name, or `unix://` with a path.
    pub address: String,
    /// Its ports by the names of those of the [`ServiceEntry`].
    pub ports: BTreeMap<String, NonZeroU16>,
    /// Its labels, for subsets.
    pub labels: BTreeMap<String, String>,
    /// Its share of the requests, relative to other endpoints.
    pub weight: u32,
    /// Its service account, if it accepts mTLS.
    pub service_account: Option<String>,
    /// Set if `isthmus machine token` has created it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub machine: Option<Registration>,
    /// When the resource was created, in RFC 3339. The oldest machine keeps an address.
    #[serde(default, skip_serializing_if = "String::is_empty")]
    pub created: String,
}

impl WorkloadEntry {
    /// The path of its Unix socket, if it has one.
    pub fn socket(&self) -> Option<&str> {
        self.address.strip_prefix("unix://")
    }
}

/// A host of a [`ServiceEntry`], with the resources that apply to it.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ExternalHost {
    /// The ServiceEntry, or the VirtualService that implies one.
    pub source: Source,
    /// The host.
    pub host: Hostname,
    /// The namespace of the ServiceEntry.
    pub namespace: Namespace,
    /// The ServiceEntry.
    pub entry: Arc<ServiceEntry>,
    /// The WorkloadEntries that it selects.
    pub workloads: Vec<Arc<WorkloadEntry>>,
    /// HTTP routes.
    pub routes: Vec<ServiceRoutes>,
    /// TCP and TLS routes. The first match applies.
    pub streams: Vec<StreamRule>,
}
