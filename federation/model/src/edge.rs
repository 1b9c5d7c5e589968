//! The traffic from one workload to another, as a cluster reports it. [`crate::graph`] combines the
//! edges of all clusters.
//!
//! Exactly one proxy reports a request or connection: the client's Envoy, else the server's
//! sidecar, else the client's east-west gateway.

use serde::Serialize;
use smol_str::SmolStr;

use crate::ids::{ClusterId, MAX_LABEL, MAX_WORKLOAD_NAME, ServiceId, is_name_character};
use crate::spiffe_id::SpiffeId;
use crate::traffic::ImportKey;
use crate::trust_domain::TrustDomain;

/// The end of the host name of an imported service.
const IMPORT_SUFFIX: &str = ".clusterset.local";

/// What requests or connections have in common.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub struct Edge {
    /// The client.
    pub source: WorkloadId,
    /// The host name of the service.
    pub host: Name<MAX_WORKLOAD_NAME>,
    /// The server.
    pub destination: WorkloadId,
    /// The protocol that the reporting proxy parsed.
    pub protocol: TrafficProtocol,
    /// Which part of the path has mTLS.
    pub security: Security,
}

/// A workload, as far as it is known.
#[derive(Debug, Clone, Default, PartialEq, Eq, PartialOrd, Ord)]
pub struct WorkloadId {
    pub cluster: Option<ClusterId>,
    pub namespace: Name<MAX_LABEL>,
    /// Its Deployment or other controller.
    pub name: Name<MAX_LABEL>,
}

/// At most `MAX` letters, digits and `._-*`, so that it is safe in terminals. Empty if it is
/// unknown.
#[derive(Debug, Clone, Default, PartialEq, Eq, PartialOrd, Ord)]
pub struct Name<const MAX: usize>(SmolStr);

/// The protocol of an edge.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize)]
#[serde(rename_all = "snake_case")]
pub enum TrafficProtocol {
    /// Counted in requests.
    Http,
    /// Counted in requests.
    Grpc,
    /// Counted in connections.
    Tcp,
    /// Counted in sessions.
    Udp,
}

/// Which part of a path has mTLS. The minimum of several is the weakest known one.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord, Serialize)]
#[serde(rename_all = "snake_case")]
pub enum Security {
    /// None. The application can use TLS itself.
    Plaintext,
    /// The part between the clusters.
    Gateway,
    /// The whole path between the workloads.
    Mtls,
    /// No connection was established, or the proxy has no telemetry.
    #[default]
    Unknown,
}

impl<const MAX: usize> Name<MAX> {
    /// Drops other characters, and the end of a long text.
    pub fn new(text: &str) -> Self {
        Self(
            text.chars()
                .filter(|c| is_name_character(*c) || *c == '*')
                .take(MAX)
                .collect(),
        )
    }

    /// The text.
    pub fn as_str(&self) -> &str {
        &self.0
    }
}

impl WorkloadId {
    /// A workload of which only the cluster can be known.
    pub fn unknown(cluster: Option<ClusterId>) -> Self {
        Self {
            cluster,
            ..Self::default()
        }
    }

    /// `namespace/name`; `None` if the name is unknown.
    pub fn qualified_name(&self) -> Option<String> {
        match self.name.as_str() {
            "" => None,
            name => Some(format!("{}/{name}", self.namespace.as_str())),
        }
    }

    /// See [`Name::new`].
    pub fn new(cluster: Option<ClusterId>, namespace: &str, name: &str) -> Self {
        Self {
            cluster,
            namespace: Name::new(namespace),
            name: Name::new(name),
        }
    }
}

impl Security {
    /// For a connection between a workload of the trust domain `local` and a peer with this
    /// certificate.
    pub fn with_peer(peer: Option<&SpiffeId>, local: &TrustDomain) -> Self {
        match peer {
            Some(peer) if !peer.is_gateway() => Self::Mtls,
            Some(gateway) if gateway.trust_domain() != local => Self::Gateway,
            _ => Self::Plaintext,
        }
    }
}

impl Edge {
    /// For a proxy that knows only the cluster of the server. The security is that of an east-west
    /// gateway.
    pub fn to_import(
        source: WorkloadId,
        (service, target): &ImportKey,
        protocol: TrafficProtocol,
    ) -> Self {
        let security = match target {
            None => Security::Unknown,
            Some(_) if *target == source.cluster => Security::Plaintext,
            Some(_) => Security::Gateway,
        };

        let host = Name::new(&service.host());
        let destination = WorkloadId::unknown(target.clone());

        Self {
            source,
            host,
            destination,
            protocol,
            security,
        }
    }

    /// The imported service and the cluster of the server. `None` for another host.
    pub fn import(&self) -> Option<ImportKey> {
        if !self.host.as_str().ends_with(IMPORT_SUFFIX) {
            return None;
        }

        let (namespace, name) = self.service()?;
        let service = ServiceId {
            namespace: namespace.parse().ok()?,
            name: name.parse().ok()?,
        };
        Some((service, self.destination.cluster.clone()))
    }

    /// The namespace and name of its Service. `None` for an external or unknown one.
    pub fn service(&self) -> Option<(&str, &str)> {
        let (name, rest) = self.host.as_str().split_once('.')?;
        let (namespace, domain) = rest.split_once('.')?;
        if domain.starts_with("svc.") {
            Some((namespace, name))
        } else {
            None
        }
    }
}

/// Whether the proxy of a client reports the edge, so that the proxy of the server must not. A
/// client with telemetry has a `description` in its certificate. An Envoy without telemetry reports
/// only its traffic to imported services.
pub fn is_reported_by_client(
    client: Option<&SpiffeId>,
    description: Option<&str>,
    host: &str,
) -> bool {
    let is_workload = client.is_some_and(|client| !client.is_gateway());
    description.is_some() || (is_workload && host.ends_with(IMPORT_SUFFIX))
}
