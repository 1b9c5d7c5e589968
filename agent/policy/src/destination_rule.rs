//! How clients use the endpoints of a service.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use federation_model::failover_inputs::CLUSTER_LABEL;
use serde::{Deserialize, Serialize};

use crate::{
    Clients, ConnectionLimits, Hostname, LocalityLb, ProxyProtocolVersion, RetryBudget, Semantics,
    ServerTls, ServiceRef, Share, TcpTimeouts, TlsMode,
};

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
    /// Its `spec` as JSON, if it also applies in other clusters.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub shared: Option<Arc<str>>,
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
        let of_subsets = self
            .subsets
            .values()
            .flat_map(|subset| subset.ports.values().chain([&subset.policy]));
        self.ports.values().chain([&self.policy]).chain(of_subsets)
    }

    /// The names of the Secrets that it uses.
    pub fn credentials(&self) -> impl Iterator<Item = &String> {
        self.policies()
            .filter_map(|policy| policy.origination()?.credential.as_ref())
    }

    /// The timeouts of all its ports and subsets. With the default semantics, only HTTP connections
    /// have a maximum duration.
    pub fn tcp_timeouts(&self, semantics: Semantics) -> TcpTimeouts {
        let timeouts = self.policy.tcp_timeouts;
        if semantics.destinations().limits_tcp_duration {
            timeouts
        } else {
            TcpTimeouts {
                max_duration: None,
                ..timeouts
            }
        }
    }

    /// What applies to a port of the service or of one of its subsets. The settings of a port
    /// replace the others completely, those of a subset only where it has some.
    pub fn policy_of(&self, port: u16, subset: Option<&Subset>) -> TrafficPolicy {
        self.policy_with(Semantics::Isthmus, port, subset)
    }

    /// The same as [`Self::policy_of`]. In Istio, a subset replaces the whole load balancer, and
    /// its settings for a port replace all that a port can have.
    pub fn policy_with(
        &self,
        semantics: Semantics,
        port: u16,
        subset: Option<&Subset>,
    ) -> TrafficPolicy {
        let mut policy = self.ports.get(&port).unwrap_or(&self.policy).clone();
        policy.tcp_timeouts = self.tcp_timeouts(semantics);

        let Some(subset) = subset else { return policy };
        let own = subset.ports.get(&port).unwrap_or(&subset.policy).clone();
        let has_balancer =
            own.balancing.is_some() || own.warm_up.is_some() || own.locality.is_some();

        let replaces = semantics.destinations().subsets_replace_settings;
        let replaces_all = replaces && subset.ports.contains_key(&port);
        let replaces_balancer = replaces_all || (replaces && has_balancer);
        if replaces_balancer || own.balancing.is_some() {
            policy.balancing = own.balancing;
            policy.ring_size = own.ring_size;
        }

        if replaces_balancer || own.warm_up.is_some() {
            policy.warm_up = own.warm_up;
            policy.warm_up_curve = own.warm_up_curve;
        }

        if replaces_balancer || own.locality.is_some() {
            policy.locality = own.locality;
            policy.is_zone_aware = own.is_zone_aware;
        }

        if replaces_all {
            policy.limits = None;
            policy.outliers = None;
            policy.tls = None;
        }

        TrafficPolicy {
            limits: own.limits.or(policy.limits),
            outliers: own.outliers.or(policy.outliers),
            tls: own.tls.or(policy.tls),
            retry_budget: own.retry_budget.or(policy.retry_budget),
            proxy_protocol: own.proxy_protocol.or(policy.proxy_protocol),
            ..policy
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

impl Subset {
    /// The name of the cluster whose endpoints it selects; `None`: all.
    pub fn cluster(&self) -> Option<&str> {
        self.labels.get(CLUSTER_LABEL).map(String::as_str)
    }

    /// The labels that it requires of pods.
    pub fn pod_labels(&self) -> impl Iterator<Item = (&String, &String)> {
        self.labels
            .iter()
            .filter(|(name, _)| *name != CLUSTER_LABEL)
    }

    /// Whether it selects endpoints by labels of their pods.
    pub fn has_pod_labels(&self) -> bool {
        self.pod_labels().next().is_some()
    }

    /// Whether it selects pods with these labels, in the clusters that it selects.
    pub fn selects(&self, labels: &BTreeMap<String, String>) -> bool {
        self.pod_labels()
            .all(|(name, value)| labels.get(name) == Some(value))
    }
}

/// How connections and requests are distributed and limited. `None` is the default of Isthmus.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct TrafficPolicy {
    /// How an endpoint is selected.
    pub balancing: Option<Balancing>,
    /// The minimum number of entries of a hash ring. `None` for Maglev, which the default semantics
    /// always use.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub ring_size: Option<u64>,
    /// How long a new endpoint gets fewer requests.
    pub warm_up: Option<Duration>,
    /// How its share grows in that time.
    #[serde(default, skip_serializing_if = "is_default")]
    pub warm_up_curve: WarmUpCurve,
    /// Which endpoints clients prefer.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub locality: Option<LocalityLb>,
    /// Whether `locality` is a `zoneAwareLbSetting`, which needs no outlier detection in Istio.
    #[serde(default, skip_serializing_if = "is_default")]
    pub is_zone_aware: bool,
    pub limits: Option<ConnectionLimits>,
    /// When a failing endpoint gets no requests.
    pub outliers: Option<OutlierDetection>,
    /// How connections are encrypted.
    pub tls: Option<TlsMode>,
    /// The limit of parallel retries. It replaces [`ConnectionLimits::retries`].
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub retry_budget: Option<RetryBudget>,
    /// The header that precedes all data of a connection.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub proxy_protocol: Option<ProxyProtocolVersion>,
    /// As in Istio, the values of the service apply to all of its ports and subsets.
    #[serde(default, skip_serializing_if = "is_default")]
    pub tcp_timeouts: TcpTimeouts,
}

fn is_default<T: Default + PartialEq>(value: &T) -> bool {
    *value == T::default()
}

/// The weight of a new endpoint over time.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct WarmUpCurve {
    /// The part of its weight that it has at once. The default is 10 %.
    pub minimum: Option<Share>,
    /// Above 1,000, the weight grows faster at the beginning. The default is linear.
    pub aggression_thousandths: Option<u32>,
}

impl TrafficPolicy {
    /// The settings for TLS with a server outside of the mesh.
    pub fn origination(&self) -> Option<&ServerTls> {
        if let Some(TlsMode::Server(tls)) = &self.tls {
            Some(tls)
        } else {
            None
        }
    }

    /// The key for consistent hashing. The load balancer of a DestinationRule overrides session
    /// affinity.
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
    Header(String),
    /// A cookie. The proxy creates it if `ttl` is set.
    Cookie {
        name: String,
        path: Option<String>,
        /// How long a browser keeps it; zero: until it is closed.
        ttl: Option<Duration>,
        /// Further attributes with their values, such as `SameSite`.
        #[serde(default, skip_serializing_if = "Vec::is_empty")]
        attributes: Vec<(String, String)>,
    },
    Client,
    QueryParameter(String),
}

/// When a failing endpoint gets no requests for a while.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct OutlierDetection {
    /// Consecutive responses with a status from 500; 0: they do not matter.
    pub server_errors: Option<u32>,
    /// Consecutive responses with status 502, 503 or 504; 0: they do not matter.
    pub gateway_errors: Option<u32>,
    /// `consecutiveErrors`: the default of `gateway_errors`. Istio ignores it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub deprecated_errors: Option<u32>,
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
