//! Tells Envoys whether a global rate limit is reached. Speaks Envoy's protocol for rate limits.
//!
//! The agent counts the requests to its cluster. For limits of all clusters, the federation servers pass the counts on.

use std::fmt;
use std::sync::Arc;

use agent_envoy_api::envoy::config::core::v3::HeaderValue;
use agent_envoy_api::envoy::extensions::common::ratelimit::v3::RateLimitDescriptor;
use agent_envoy_api::envoy::service::ratelimit::v3::rate_limit_response::Code;
use agent_envoy_api::envoy::service::ratelimit::v3::rate_limit_service_server::RateLimitService;
use agent_envoy_api::envoy::service::ratelimit::v3::{RateLimitRequest, RateLimitResponse};
use agent_policy::{LimitScope, RequestLimit, SecurityPolicies};
use agent_xds::{MeshReceiver, Workload};
use federation_client::RequestCounts;
use federation_kit::drain::DrainWatcher;
use federation_model::UnixMillis;
use federation_model::request_counts::{Counted, Counter};
use prometheus_client::metrics::counter::Counter as Metric;
use prometheus_client::metrics::family::Family;
use prometheus_client::registry::Registry;
use tonic::{Request, Response, Status};

/// The time, which should be the same in all clusters.
pub type Clock = Arc<dyn Fn() -> UnixMillis + Send + Sync>;

/// Applies the limits of RateLimitPolicies. Clones share the counts.
#[derive(Clone)]
pub struct RequestLimits {
    mesh: MeshReceiver,
    counts: RequestCounts,
    clock: Clock,
    requests: Family<[(&'static str, &'static str); 1], Metric>,
}

impl RequestLimits {
    /// Registers the metric `limited_requests`.
    pub fn new(mesh: MeshReceiver, counts: RequestCounts, clock: Clock, registry: &mut Registry) -> Self {
        let requests = Family::<[(&'static str, &'static str); 1], Metric>::default();
        for result in ["allowed", "refused", "unknown"] {
            drop(requests.get_or_create(&[("result", result)]));
        }
        registry.register(
            "isthmus_agent_limited_requests",
            "Requests with a global rate limit, by result. Unknown: the request count was unavailable",
            requests.clone(),
        );
        Self { mesh, counts, clock, requests }
    }

    /// Keeps the connection for counts open while a limit for all clusters exists.
    pub async fn follow_policies(self, drain: DrainWatcher) {
        let mut mesh = self.mesh.clone();
        loop {
            let limits = |policies: &SecurityPolicies| {
                let mut policies = policies.limits.values().flat_map(|policies| policies.values());
                policies.any(|policy| policy.limits.iter().any(|limit| limit.scope == LimitScope::ClusterSet))
            };
            let needed = mesh.borrow_and_update().as_ref().is_some_and(|mesh| limits(&mesh.ir.policies.all));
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

    /// `caller`: the namespace of the pod that asks.
    fn decide(&self, descriptors: &[RateLimitDescriptor], caller: Option<&str>) -> Result<Counted, Status> {
        let (now, mesh) = ((self.clock)(), self.mesh.borrow().clone());
        let Some(mesh) = mesh else { return Err(Status::unavailable("the policies are not known yet")) };
        let mut limits = Vec::new();
        for descriptor in descriptors {
            let value = |name: &str| {
                let entry = descriptor.entries.iter().find(|entry| entry.key == name);
                entry.map_or("", |entry| entry.value.as_str())
            };
            let id = value("header_match");
            // A policy that was just deleted limits nothing.
            let Some(limit) = find(&mesh.ir.policies.all, id, caller) else { continue };
            let is_shared = limit.scope == LimitScope::ClusterSet;
            if is_shared && limit.is_strict && !self.counts.is_current() {
                return Err(Status::unavailable("the requests to other clusters are not known"));
            }
            let interval = u64::try_from(limit.interval.as_millis()).unwrap_or(u64::MAX);
            let counter = Counter::new(id, value("client"), interval, now);
            limits.push((counter, limit.requests.get().into(), is_shared));
        }
        Ok(self.counts.count(&limits, now))
    }
}

/// The limit with the id `namespace/policy/index`, if it can apply to pods in the namespace `caller`.
fn find<'a>(policies: &'a SecurityPolicies, id: &str, caller: Option<&str>) -> Option<&'a RequestLimit> {
    let mut parts = id.splitn(3, '/');
    let (namespace, name, index) = (parts.next()?, parts.next()?, parts.next()?);
    let is_relevant = policies.root.contains(namespace) || caller.is_none_or(|caller| caller == namespace);
    let policy = policies.limits.get(namespace).filter(|_| is_relevant)?.get(name)?;
    policy.limits.get(index.parse::<usize>().ok()?)
}

#[tonic::async_trait]
impl RateLimitService for RequestLimits {
    async fn should_rate_limit(
        &self,
        request: Request<RateLimitRequest>,
    ) -> Result<Response<RateLimitResponse>, Status> {
        let caller = request.extensions().get::<Workload>().map(|workload| workload.namespace.as_str());
        let decision = self.decide(&request.get_ref().descriptors, caller);
        let response = match decision.inspect_err(|_| self.count("unknown"))? {
            Counted::Allowed => {
                self.count("allowed");
                RateLimitResponse { overall_code: Code::Ok.into(), ..RateLimitResponse::default() }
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
                return Err(Status::resource_exhausted("there are too many clients to count"));
            }
        };
        Ok(Response::new(response))
    }
}

impl fmt::Debug for RequestLimits {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("RequestLimits").field("counts", &self.counts).finish_non_exhaustive()
    }
}
