//! The load balancer of a cluster.

use agent_envoy_api::envoy::config::cluster::v3::{Cluster, cluster as cds};
use agent_envoy_api::envoy::config::core::v3::RuntimeDouble;
use agent_envoy_api::envoy::r#type::v3::Percent;
use agent_ir::Backend;
use agent_policy::{Balancing, Domain, LocalityLb, Share, TrafficPolicy};
use cds::{
    LbConfig, LbPolicy, LeastRequestLbConfig, RingHashLbConfig, RoundRobinLbConfig, SlowStartConfig,
};

use crate::common::messages::duration;

/// Maximum number of entries of a hash ring. Each client needs 24 bytes for an entry, and Envoy's
/// own limit is 8 million.
const MAX_RING_SIZE: u64 = 8_192;

/// Selects the algorithm. Across clusters, the defaults are round robin and Maglev, which keep the
/// weights of the clusters.
pub(super) fn apply(backend: &Backend, cluster: &mut Cluster) {
    let policy = &backend.policy;
    let uses_ring_hash = backend.behavior.uses_ring_hash && !backend.spans_clusters;
    let defaults_to_least_request =
        backend.behavior.defaults_to_least_request && !backend.spans_clusters;

    let algorithm = match &policy.balancing {
        Some(Balancing::RoundRobin | Balancing::Passthrough) => LbPolicy::RoundRobin,
        Some(Balancing::LeastRequest) => LbPolicy::LeastRequest,
        Some(Balancing::Random) => LbPolicy::Random,
        Some(Balancing::Hash(_)) if uses_ring_hash && policy.ring_size.is_some() => {
            LbPolicy::RingHash
        }
        Some(Balancing::Hash(_)) => LbPolicy::Maglev,
        None if defaults_to_least_request && !backend.port.sticky && !has_fixed_shares(backend) => {
            LbPolicy::LeastRequest
        }
        None => cluster.lb_policy(),
    };
    cluster.lb_policy = algorithm.into();
    cluster.lb_config = match (algorithm, slow_start(policy)) {
        (LbPolicy::RingHash, _) => Some(LbConfig::RingHashLbConfig(RingHashLbConfig {
            minimum_ring_size: policy.ring_size.map(|size| size.min(MAX_RING_SIZE)),
            maximum_ring_size: Some(MAX_RING_SIZE),
        })),
        (LbPolicy::RoundRobin, slow_start_config @ Some(_)) => {
            Some(LbConfig::RoundRobinLbConfig(RoundRobinLbConfig {
                slow_start_config,
            }))
        }
        (LbPolicy::LeastRequest, slow_start_config @ Some(_)) => {
            Some(LbConfig::LeastRequestLbConfig(LeastRequestLbConfig {
                slow_start_config,
            }))
        }
        _ => None,
    };
}

/// Whether the weights of the endpoints stand for a TCP route or for `distribute`. `LEAST_REQUEST`
/// would reduce those of busy endpoints.
fn has_fixed_shares(
    Backend {
        id, port, policy, ..
    }: &Backend,
) -> bool {
    id.domain != Domain::External
        && (matches!(policy.locality, Some(LocalityLb::Distribute(_)))
            || port.endpoints().any(|endpoint| endpoint.weight != 1))
}

/// New endpoints get more and more requests.
fn slow_start(
    TrafficPolicy {
        warm_up,
        warm_up_curve,
        ..
    }: &TrafficPolicy,
) -> Option<SlowStartConfig> {
    Some(SlowStartConfig {
        slow_start_window: Some(duration((*warm_up)?)),
        aggression: warm_up_curve
            .aggression_thousandths
            .map(|thousandths| RuntimeDouble {
                default_value: f64::from(thousandths) / 1_000.0,
                runtime_key: "isthmus.warmup.aggression".to_owned(),
            }),
        min_weight_percent: warm_up_curve.minimum.map(percent),
    })
}

pub(super) fn percent(Share { millionths }: Share) -> Percent {
    Percent {
        value: f64::from(millionths) / 10_000.0,
    }
}
