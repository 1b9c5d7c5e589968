//! Tells Envoys whether a global rate limit is reached. Speaks Envoy's protocol for rate limits.
//!
//! The leader counts the requests to its cluster. For limits of all clusters, the federation
//! servers pass the counts on.

#[cfg(test)]
mod tests;

use std::fmt;
use std::sync::Arc;
use std::time::Duration;

use agent_api::replica::{CountRequest, Limit};
use agent_envoy_api::envoy::config::core::v3::HeaderValue;
use agent_envoy_api::envoy::extensions::common::ratelimit::v3::RateLimitDescriptor;
use agent_envoy_api::envoy::service::ratelimit::v3::rate_limit_response::Code;
use agent_envoy_api::envoy::service::ratelimit::v3::rate_limit_service_server::RateLimitService;
use agent_envoy_api::envoy::service::ratelimit::v3::{RateLimitRequest, RateLimitResponse};
use agent_policy::{LimitScope, RequestLimit, SecurityPolicies, selects_gateways};
use agent_xds::{MeshReceiver, ProxyAccount};
use federation_client::RequestCounts;
use federation_kit::drain::DrainWatcher;
use federation_model::UnixMillis;
use federation_model::request_counts::{Counted, Counter, RequestCount};
use prometheus_client::metrics::counter::Counter as Metric;
use prometheus_client::metrics::family::Family;
use prometheus_client::registry::Registry;
use tokio::sync::watch;
use tokio::time::timeout;
use tonic::{Code as StatusCode, Request, Response, Status};

use crate::replicas::LeaderLink;

/// How long a request waits for the leader before this replica counts it.
const LEADER_TIMEOUT: Duration = Duration::from_millis(100);

/// The time, which should be the same in all clusters.
pub type Clock = Arc<dyn Fn() -> UnixMillis + Send + Sync>;

/// Applies the limits of RateLimitPolicies. Clones share the counts.
#[derive(Clone)]
pub struct RequestLimits {
    mesh: MeshReceiver,
    counts: RequestCounts,
    clock: Clock,
    /// The connection to the leader, if another replica leads.
    leader: LeaderLink,
    requests: Family<[(&'static str, &'static str); 1], Metric>,
}

impl RequestLimits {
    /// Registers the metric `limited_requests`.
    pub fn new(
        mesh: MeshReceiver,
        counts: RequestCounts,
        clock: Clock,
        registry: &mut Registry,
    ) -> Self {
        let requests = Family::<[(&'static str, &'static str); 1], Metric>::default();
        for result in ["allowed", "refused", "unknown"] {
            drop(requests.get_or_create(&[("result", result)]));
        }

        registry.register(
            "isthmus_agent_limited_requests",
            "Requests with a global rate limit, by result. Unknown: the request count was unavailable",
            requests.clone(),
        );

        Self {
            mesh,
            counts,
            clock,
            leader: watch::channel(None).1,
            requests,
        }
    }

    /// Lets the leader count the requests of this replica.
    #[must_use]
    pub fn with_leader(self, leader: LeaderLink) -> Self {
        Self { leader, ..self }
    }

    /// Keeps the connection for counts open while a limit for all clusters exists.
    pub async fn follow_policies(self, drain: DrainWatcher) {
        let mut mesh = self.mesh.clone();
        loop {
            let limits = |policies: &SecurityPolicies| {
                let mut policies = policies
                    .limits
                    .values()
                    .flat_map(|policies| policies.values());

                policies.any(|policy| {
                    policy
                        .limits
                        .iter()
                        .any(|limit| limit.scope == LimitScope::ClusterSet)
                })
            };

            let needed = mesh
                .borrow_and_update()
                .as_ref()
                .is_some_and(|mesh| limits(&mesh.ir.policies.all));
            self.counts.set_needed(needed);

            tokio::select! {
                changed = mesh.changed() => if changed.is_err() { return },
                () = drain.wait() => return,
            }
        }
    }

    fn count(&self, result: &'static str) {
        self.requests.get_or_create(&[("result", result)]).inc();
    }

    /// `caller`: the namespace of the pod that asks. New counters are in its share, also those of a
    /// policy of a root namespace. On the local socket, they are in the share of the policy's
    /// namespace.
    fn find_limits(
        &self,
        descriptors: &[RateLimitDescriptor],
        caller: Option<&str>,
    ) -> Result<CountRequest, Status> {
        let now = (self.clock)();
        let mesh = self.mesh.borrow().clone();
        let Some(mesh) = mesh else {
            return Err(Status::unavailable("the policies are not known yet"));
        };

        let mut limits = Vec::new();

        let mut namespace = caller;
        for descriptor in descriptors {
            let value = |name: &str| {
                let entry = descriptor.entries.iter().find(|entry| entry.key == name);
                entry.map_or("", |entry| entry.value.as_str())
            };
            let id = value("header_match");

            // A policy that was just deleted limits nothing.
            let Some((name, limit)) = find(&mesh.ir.policies.all, id, caller) else {
                continue;
            };

            namespace = namespace.or_else(|| id.split('/').next());
            let is_shared = limit.scope == LimitScope::ClusterSet;
            let interval = u64::try_from(limit.interval.as_millis()).unwrap_or(u64::MAX);
            let counter = Counter::new(&name, value("client"), interval, now);
            let count = RequestCount {
                counter,
                requests: limit.requests.get().into(),
            };

            limits.push(Limit {
                count: Some((&count).into()),
                is_shared,
                is_strict: limit.is_strict,
            });
        }

        Ok(CountRequest {
            limits,
            namespace: namespace.unwrap_or_default().to_owned(),
        })
    }

    /// Without a leader, each replica applies the limits to its own requests.
    async fn decide(&self, request: CountRequest) -> Result<Counted, Status> {
        let leader = self.leader.borrow().clone();
        if let Some(mut leader) = leader {
            match timeout(LEADER_TIMEOUT, leader.count(request.clone())).await {
                Ok(Ok(response)) => {
                    let until = response.into_inner().denied_until_unix_millis;
                    return Ok(until.map_or(Counted::Allowed, |until| {
                        Counted::Refused(UnixMillis(until))
                    }));
                }
                Ok(Err(status)) if status.code() == StatusCode::ResourceExhausted => {
                    return Ok(Counted::Full);
                }
                _ => {}
            }
        }

        self.count_locally(request)
    }

    /// Counts a request in this replica, unless a limit is reached.
    pub(crate) fn count_locally(&self, request: CountRequest) -> Result<Counted, Status> {
        let convert = |Limit {
                           count,
                           is_shared,
                           is_strict,
                       }| {
            if is_shared && is_strict && !self.counts.is_current() {
                return Err(Status::unavailable(
                    "the requests to other clusters are not known",
                ));
            }

            let count = count.and_then(|count| RequestCount::try_from(count).ok());
            let RequestCount { counter, requests } =
                count.ok_or_else(|| Status::invalid_argument("limits.count"))?;
            Ok((counter, requests, is_shared))
        };

        let limits: Vec<_> = request
            .limits
            .into_iter()
            .map(convert)
            .collect::<Result<_, _>>()?;

        Ok(self
            .counts
            .count(&request.namespace, &limits, (self.clock)()))
    }
}

/// The limit with the id `namespace/policy/index` and the name of its counters, if it can apply to
/// pods in the namespace `caller`.
fn find<'a>(
    policies: &'a SecurityPolicies,
    id: &str,
    caller: Option<&str>,
) -> Option<(String, &'a RequestLimit)> {
    let mut parts = id.splitn(3, '/');
    let namespace = parts.next()?;
    let name = parts.next()?;
    let index = parts.next()?;
    let policy = policies.limits.get(namespace)?.get(name)?;

    let counters = match caller.filter(|caller| *caller != namespace) {
        Some(_) if !policies.root.contains(namespace) => return None,
        // Any pod can claim to be a gateway, and must not use up the limits of the gateways in
        // other namespaces.
        Some(caller) if policy.selection.labels().is_none_or(selects_gateways) => {
            format!("{id}/{caller}")
        }
        _ => id.to_owned(),
    };

    Some((counters, policy.limits.get(index.parse::<usize>().ok()?)?))
}

#[tonic::async_trait]
impl RateLimitService for RequestLimits {
    async fn should_rate_limit(
        &self,
        request: Request<RateLimitRequest>,
    ) -> Result<Response<RateLimitResponse>, Status> {
        let caller = request
            .extensions()
            .get::<ProxyAccount>()
            .map(|workload| workload.namespace.as_str());

        let decision = async {
            self.decide(self.find_limits(&request.get_ref().descriptors, caller)?)
                .await
        }
        .await;

        let response = match decision.inspect_err(|_| self.count("unknown"))? {
            Counted::Allowed => {
                self.count("allowed");
                RateLimitResponse {
                    overall_code: Code::Ok.into(),
                    ..RateLimitResponse::default()
                }
            }
            Counted::Refused(until) => {
                self.count("refused");

                let seconds = until.since((self.clock)()).div_ceil(1_000).max(1);
                RateLimitResponse {
                    overall_code: Code::OverLimit.into(),
                    response_headers_to_add: vec![HeaderValue {
                        key: "retry-after".to_owned(),
                        value: seconds.to_string(),
                    }],
                    raw_body: b"too many requests".to_vec(),
                }
            }
            Counted::Full => {
                self.count("unknown");
                return Err(Status::resource_exhausted(
                    "there are too many clients to count",
                ));
            }
        };

        Ok(Response::new(response))
    }
}

impl fmt::Debug for RequestLimits {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("RequestLimits")
            .field("counts", &self.counts)
            .finish_non_exhaustive()
    }
}
