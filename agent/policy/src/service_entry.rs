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
    pub hosts: Vec<Hostname>,
    /// Destination addresses that mean the hosts: ranges with their prefix lengths.
    pub addresses: Vec<(IpAddr, u8)>,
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
    /// Whether no proxy of another namespace may use it, not even a gateway. The translation sets
    /// it for endpoints of other owners.
    #[serde(skip)]
    pub is_confined: bool,
}

impl ServiceEntry {
    /// Whether it lists or selects endpoints.
    pub fn has_endpoints(&self) -> bool {
        !self.endpoints.is_empty() || !self.selector.is_empty()
    }

    /// Its addresses that are not ranges.
    pub fn single_addresses(&self) -> impl Iterator<Item = IpAddr> {
        let is_single =
            |(address, length): &&(IpAddr, u8)| *length == if address.is_ipv4() { 32 } else { 128 };
        self.addresses
            .iter()
            .filter(is_single)
            .map(|(address, _)| *address)
    }
}

/// A port of a [`ServiceEntry`].
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct EntryPort {
    /// The port to which clients connect.
    pub number: NonZeroU16,
    /// The port of endpoints that do not have another one for `name`.
    pub target: NonZeroU16,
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
    pub host: Hostname,
    /// The namespace of the ServiceEntry.
    pub namespace: Namespace,
    /// The ServiceEntry.
    pub entry: Arc<ServiceEntry>,
    /// Whether only the clients and routes of its namespace get it, whatever `exportTo` says.
    pub is_local: bool,
    /// The WorkloadEntries that it selects.
    pub workloads: Arc<[Arc<WorkloadEntry>]>,
    /// HTTP routes.
    pub routes: Vec<ServiceRoutes>,
    /// TCP and TLS routes. The first match applies.
    pub streams: Vec<StreamRule>,
}

impl ExternalHost {
    /// Whether the ServiceEntry declares a port.
    pub fn has_port(&self, number: NonZeroU16) -> bool {
        self.entry.ports.iter().any(|port| port.number == number)
    }

    /// Whether the clients of a namespace get it. Without a namespace: whether all clients do.
    pub fn is_visible(&self, client: Option<&Namespace>) -> bool {
        self.entry.clients.includes(client.map(Namespace::as_str))
            && (!self.is_local || client == Some(&self.namespace))
    }

    /// Whether the routes of a namespace can name it.
    pub fn is_visible_to_routes(&self, namespace: &Namespace) -> bool {
        self.namespace == *namespace || self.is_visible(Some(namespace))
    }

    /// Whether other clients reach it through the routes of the Services in its namespace.
    pub fn serves_other_clients(&self) -> bool {
        self.is_local && self.entry.clients == Clients::All
    }
}
