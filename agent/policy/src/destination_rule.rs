//! How clients use the endpoints of a service.

use std::collections::BTreeMap;
use std::time::Duration;

use serde::{Deserialize, Serialize};

use crate::{Clients, Hostname, LocalityLb, ServerTls, ServiceRef, TlsMode};

/// What one resource says about the use of a service.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct DestinationRule {
    /// The services.
    #[serde(rename = "service")]
    pub host: RuleHost,
    /// If not empty, it applies only to the clients of its namespace that have these labels.
    #[serde(default)]
    pub selector: BTreeMap<String, String>,
    /// The clients to which it applies.
    pub clients: Clients,
    /// For all subsets and ports.
    pub policy: TrafficPolicy,
    /// For single ports. It replaces `policy` there.
    pub ports: BTreeMap<u16, TrafficPolicy>,
    /// Parts of the endpoints, by name.
    pub subsets: BTreeMap<String, Subset>,
    /// When the resource was created, in RFC 3339. Older ones take precedence.
    pub created: String,
}

/// The services of a [`DestinationRule`].
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(untagged)]
pub enum RuleHost {
    /// One service.
    Service(ServiceRef),
    /// A wildcard that can include Services.
    Wildcard(Hostname),
}

impl DestinationRule {
    /// The policies of the service, of its ports and of its subsets.
    pub fn policies(&self) -> impl Iterator<Item = &TrafficPolicy> {
        let of_subsets =
            self.subsets.values().flat_map(|subset| subset.ports.values().chain([&subset.policy]));
        self.ports.values().chain([&self.policy]).chain(of_subsets)
    }

    /// The names of the Secrets that it uses.
    pub fn credentials(&self) -> impl Iterator<Item = &String> {
        self.policies().filter_map(|policy| policy.origination()?.credential.as_ref())
    }

    /// What applies to a port of the service or of one of its subsets. The settings of a port replace the others completely,
    /// those of a subset only where it has some.
    pub fn policy_of(&self, port: u16, subset: Option<&Subset>) -> TrafficPolicy {
        let general = self.ports.get(&port).unwrap_or(&self.policy).clone();
        let Some(subset) = subset else { return general };
        let TrafficPolicy { balancing, warm_up, locality, limits, outliers, tls } =
            subset.ports.get(&port).unwrap_or(&subset.policy).clone();
        TrafficPolicy {
            balancing: balancing.or(general.balancing),
            warm_up: warm_up.or(general.warm_up),
            locality: locality.or(general.locality),
            limits: limits.or(general.limits),
            outliers: outliers.or(general.outliers),
            tls: tls.or(general.tls),
        }
    }
}

/// The endpoints whose pods have certain labels.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Subset {
    /// The labels. `topology.istio.io/cluster` is the name of the endpoint's cluster.
    pub labels: BTreeMap<String, String>,
    /// Its parts replace those of the service's policy.
    pub policy: TrafficPolicy,
    /// See [`DestinationRule::ports`].
    pub ports: BTreeMap<u16, TrafficPolicy>,
}

/// The label of a subset that selects the endpoints of one cluster.
const CLUSTER_LABEL: &str = "topology.istio.io/cluster";

impl Subset {
    /// The name of the cluster whose endpoints it selects; `None`: all.
    pub fn cluster(&self) -> Option<&str> {
        self.labels.get(CLUSTER_LABEL).map(String::as_str)
    }

    /// The labels that it requires of pods.
    pub fn pod_labels(&self) -> impl Iterator<Item = (&String, &String)> {
        self.labels.iter().filter(|(name, _)| *name != CLUSTER_LABEL)
    }

    /// Whether it selects endpoints by labels of their pods.
    pub fn has_pod_labels(&self) -> bool {
        self.pod_labels().next().is_some()
    }

    /// Whether it selects pods with these labels, in the clusters that it selects.
    pub fn selects(&self, labels: &BTreeMap<String, String>) -> bool {
        self.pod_labels().all(|(name, value)| labels.get(name) == Some(value))
    }
}

/// How connections and requests are distributed and limited. `None` is the default of Isthmus.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct TrafficPolicy {
    /// How an endpoint is selected.
    pub balancing: Option<Balancing>,
    /// How long a new endpoint gets fewer requests.
    pub warm_up: Option<Duration>,
    /// Which endpoints clients prefer.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub locality: Option<LocalityLb>,
    /// Limits.
    pub limits: Option<ConnectionLimits>,
    /// When a failing endpoint gets no requests.
    pub outliers: Option<OutlierDetection>,
    /// How connections are encrypted.
    pub tls: Option<TlsMode>,
}

impl TrafficPolicy {
    /// The settings for TLS with a server outside of the mesh.
    pub fn origination(&self) -> Option<&ServerTls> {
        if let Some(TlsMode::Server(tls)) = &self.tls { Some(tls) } else { None }
    }

    /// The key for consistent hashing. The load balancer of a DestinationRule overrides session affinity.
    pub fn hash_key(&self, has_session_affinity: bool) -> Option<HashKey> {
        match &self.balancing {
            Some(Balancing::Hash(key)) => Some(key.clone()),
            Some(_) => None,
            None => has_session_affinity.then_some(HashKey::Client),
        }
    }
}

/// How an endpoint is selected.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub enum Balancing {
    /// In turn.
    RoundRobin,
    /// The one with the fewest open requests of two random ones.
    LeastRequest,
    /// A random one.
    Random,
    /// The same one for the same key.
    Hash(HashKey),
    /// The address that the client connects to.
    Passthrough,
}

/// What decides which endpoint a request goes to.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub enum HashKey {
    /// A header.
    Header(String),
    /// A cookie. The proxy creates it if `ttl` is set.
    Cookie {
        /// Its name.
        name: String,
        /// Its path.
        path: Option<String>,
        /// How long a browser keeps it; zero: until it is closed.
        ttl: Option<Duration>,
    },
    /// The client.
    Client,
    /// A query parameter.
    QueryParameter(String),
}

/// Limits for the connections and requests of one client. `None`: unlimited.
#[derive(Debug, Clone, Default, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct ConnectionLimits {
    /// Open connections.
    pub connections: Option<u32>,
    /// Requests that wait for a connection.
    pub pending_requests: Option<u32>,
    /// Open requests.
    pub requests: Option<u32>,
    /// Retries at the same time.
    pub retries: Option<u32>,
    /// Requests per connection.
    pub requests_per_connection: Option<u32>,
    /// How long an HTTP connection may be idle.
    pub idle_timeout: Option<Duration>,
    /// How long it may take to connect.
    pub connect_timeout: Option<Duration>,
    /// How long an HTTP connection gets new requests.
    pub max_duration: Option<Duration>,
    /// Open requests of an HTTP/2 connection.
    pub concurrent_streams: Option<u32>,
    /// TCP keepalive.
    pub keepalive: Option<Keepalive>,
    /// `None`: the port declares it.
    pub http_version: Option<HttpVersion>,
}

/// TCP keepalive. `None` is the default of the kernel.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct Keepalive {
    /// Idle time before the first probe.
    pub time: Option<Duration>,
    /// Time between probes.
    pub interval: Option<Duration>,
    /// Number of unanswered probes that end the connection.
    pub probes: Option<u32>,
}

/// The version of HTTP that endpoints get.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub enum HttpVersion {
    /// HTTP/2.
    Http2,
    /// That of the request.
    OfClient,
}

/// When a failing endpoint gets no requests for a while.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct OutlierDetection {
    /// Consecutive responses with a status from 500; 0: they do not matter.
    pub server_errors: Option<u32>,
    /// Consecutive responses with status 502, 503 or 504; 0: they do not matter.
    pub gateway_errors: Option<u32>,
    /// Consecutive failed connections.
    pub local_errors: Option<u32>,
    /// How often endpoints are examined.
    pub interval: Option<Duration>,
    /// How long an endpoint is left out. The time grows each time.
    pub ejection_time: Option<Duration>,
    /// The largest share of endpoints that is left out, in percent.
    pub max_ejected_percent: Option<u32>,
    /// If fewer endpoints are healthy, all get requests; in percent.
    pub min_healthy_percent: Option<u32>,
}
