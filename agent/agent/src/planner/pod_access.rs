//! Finds the cluster IPs of imports, and the exports whose local clients must bypass the east-west
//! gateways.

use std::collections::BTreeMap;
use std::time::Duration;

use agent_dns::record::TTL_SECONDS;
use agent_exports::LocalView;
use agent_exports::local::LocalExports;
use agent_imports::VipView;
use agent_imports::pod_access::{LocalPath, PodAccess, ServiceAccess};
use agent_ir::memo::is_new;
use agent_mcs::names::READABLE_SUFFIX;
use agent_objects::source_state::SourceState;
use agent_objects::{LocalObjects, ObjectKey};
use federation_model::{IpFamily, ServiceId, SharedMap};
use tokio::time::Instant;

use super::PolicyPaths;

/// How long clients may still connect to the gateways. kube-proxy must apply the changed
/// EndpointSlice, and a cached address of an IP family that the pods lack must expire. The margin
/// is for another replica, which can change its answers later.
const SWITCH_TIME: Duration = Duration::from_secs(TTL_SECONDS as u64 + 2);
/// In a namespace with more NetworkPolicies, each export counts as isolated. This limits the work
/// for each plan.
const MAX_POLICIES: usize = 100;

#[derive(Debug)]
pub(crate) struct PodAccessTracker {
    /// Whether each export counts as selected by a NetworkPolicy.
    is_always_direct: bool,
    /// Until when the gateways forward to local pods, for derived Services that were seen before
    /// they became direct.
    forwarded_until: BTreeMap<ServiceId, Option<Instant>>,
    inputs: Option<Inputs>,
    services: SharedMap<ServiceId, ServiceAccess>,
}

/// What the result depends on, besides the time.
#[derive(Debug, PartialEq)]
struct Inputs {
    objects: LocalObjects,
    policies: PolicyPaths,
    exports: LocalExports,
    families: VipView,
}

impl PodAccessTracker {
    pub(crate) fn new(is_always_direct: bool) -> Self {
        Self {
            is_always_direct,
            forwarded_until: BTreeMap::new(),
            inputs: None,
            services: SharedMap::new(),
        }
    }

    pub(super) fn update(
        &mut self,
        source: &SourceState,
        local: &LocalView,
        families: &VipView,
        policies: PolicyPaths,
        now: Instant,
    ) -> PodAccess {
        let inputs = Inputs {
            objects: source.objects.clone(),
            policies: policies.clone(),
            exports: local.exports.clone(),
            families: families.clone(),
        };

        let is_due = self.next_change().is_some_and(|at| at <= now);
        if is_new(&mut self.inputs, inputs) || is_due {
            let mut services = self.read_derived_services(&source.objects, families, now);
            self.mark_direct_exports(&mut services, &source.objects, local, &policies);
            mark_guarded_services(&mut services, &policies);
            self.services.replace_all(services);
        }

        PodAccess {
            has_derived_services: true,
            services: self.services.clone(),
            ..PodAccess::default()
        }
    }

    /// Returns the cluster IPs of each import, and updates `forwarded_until`.
    fn read_derived_services(
        &mut self,
        objects: &LocalObjects,
        families: &VipView,
        now: Instant,
    ) -> BTreeMap<ServiceId, ServiceAccess> {
        let mut services: BTreeMap<ServiceId, ServiceAccess> = BTreeMap::new();
        let before = std::mem::take(&mut self.forwarded_until);

        for (name, derived) in &objects.derived_services {
            let import = ServiceId {
                namespace: name.namespace.clone(),
                name: derived.import.clone(),
            };

            // The controller deletes the Service with the readable name if both exist.
            if services.contains_key(&import) && name.name.as_str().ends_with(READABLE_SUFFIX) {
                continue;
            }

            if !derived.is_direct {
                self.forwarded_until.insert(import.clone(), None);
            } else if let Some(until) = before
                .get(&import)
                .map(|until| until.unwrap_or(now + SWITCH_TIME))
                && now < until
            {
                self.forwarded_until.insert(import.clone(), Some(until));
            }

            let cluster_ips = derived
                .cluster_ips
                .iter()
                .copied()
                .filter(|address| families.uses(*address));

            services.insert(
                import,
                ServiceAccess {
                    cluster_ips: cluster_ips.collect(),
                    ..ServiceAccess::default()
                },
            );
        }

        services
    }

    /// Lets local clients bypass the gateways for each export that a NetworkPolicy may isolate,
    /// unless the gateways apply that policy.
    fn mark_direct_exports(
        &self,
        services: &mut BTreeMap<ServiceId, ServiceAccess>,
        objects: &LocalObjects,
        local: &LocalView,
        policies: &PolicyPaths,
    ) {
        let is_always_direct = self.is_always_direct || policies.has_unevaluated_policy;

        // A pod of a headless Service can have an export of its own.
        for (id, own) in &local.exports {
            let spec = objects
                .services
                .get(&own.source)
                .and_then(|service| service.spec.as_ref());
            let selector = spec.and_then(|spec| spec.selector.as_ref());
            if !is_always_direct && !has_network_policy(objects, id, selector) {
                continue;
            }

            let access = services.entry(id.clone()).or_default();
            if !self.is_always_direct && policies.filterable.contains(id) {
                access.local_path = LocalPath::FilteringGateway;
                continue;
            }

            let is_changing = self.forwarded_until.contains_key(id);
            access.local_path = if is_changing {
                LocalPath::BecomingDirect
            } else {
                LocalPath::Direct
            };

            let families = spec
                .and_then(|spec| spec.ip_families.as_deref())
                .unwrap_or_default();
            access.only_family = [IpFamily::IPv4, IpFamily::IPv6]
                .into_iter()
                .find(|family| families == [family.as_str()]);
        }
    }

    /// When the result changes without new objects.
    pub(super) fn next_change(&self) -> Option<Instant> {
        self.forwarded_until.values().flatten().min().copied()
    }
}

fn mark_guarded_services(
    services: &mut BTreeMap<ServiceId, ServiceAccess>,
    policies: &PolicyPaths,
) {
    for (id, guard) in &policies.guards {
        if guard.filters_at_gateways() && guard.blocked_by.is_some() {
            let access = services.entry(id.clone()).or_default();
            access.has_unevaluated_policy = true;
        }
    }
}

/// Whether a NetworkPolicy may select the pods of a local Service.
pub(crate) fn is_isolated(objects: &LocalObjects, id: &ServiceId) -> bool {
    let spec = objects.services.get(id).and_then(|it| it.spec.as_ref());
    spec.is_some_and(|spec| has_network_policy(objects, id, spec.selector.as_ref()))
}

fn has_network_policy(
    objects: &LocalObjects,
    id: &ServiceId,
    selector: Option<&BTreeMap<String, String>>,
) -> bool {
    let none = BTreeMap::new();
    let locate = |key: &ObjectKey| (*key.namespace).cmp(id.namespace.as_str());
    let in_namespace = objects.network_policies.group(locate);

    in_namespace.enumerate().any(|(index, (_, policy))| {
        index == MAX_POLICIES || policy.may_isolate(selector.unwrap_or(&none))
    })
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use agent_exports::local::LocalExport;
    use agent_objects::DerivedService;
    use agent_objects::source_state::{Problem, Reason, Severity};
    use agent_translate::failover::unevaluated_policies;
    use federation_model::testing;

    use super::*;

    fn objects(policy_namespace: &str, is_direct: Option<bool>) -> SourceState {
        let mut objects = LocalObjects::default();
        let policy = ObjectKey {
            namespace: policy_namespace.into(),
            name: "deny".into(),
        };
        objects.network_policies.insert(policy, Arc::default());

        if let Some(is_direct) = is_direct {
            let cluster_ips = vec!["10.96.0.9".parse().unwrap()];
            let derived = DerivedService {
                import: "echo".parse().unwrap(),
                cluster_ips,
                is_direct,
            };

            objects
                .derived_services
                .insert("demo/echo-clusterset".parse().unwrap(), derived.into());
        }

        SourceState {
            objects,
            ..SourceState::default()
        }
    }

    /// The export stands for one pod of the Service `demo/pods`.
    fn path(tracker: &mut PodAccessTracker, source: &SourceState, now: Instant) -> LocalPath {
        let own = LocalExport {
            source: "demo/pods".parse().unwrap(),
            ..LocalExport::new(testing::export("east", "demo/echo"))
        };
        let id = own.export.service.clone();
        let mut local = LocalView::default();
        local.exports.insert(id.clone(), own.into());

        let policies = PolicyPaths {
            has_unevaluated_policy: !unevaluated_policies(source).is_empty(),
            ..PolicyPaths::default()
        };
        tracker
            .update(source, &local, &VipView::unmapped(), policies, now)
            .services[&id]
            .local_path
    }

    #[test]
    fn every_export_is_isolated_if_the_agent_may_not_read_policies() {
        let mut source = objects("other", Some(true));
        source.problems.push(Problem::of_object(
            Severity::Error,
            Reason::Forbidden,
            "NetworkPolicies",
            "missing rule",
        ));

        let tracker = &mut PodAccessTracker::new(false);
        assert_eq!(path(tracker, &source, Instant::now()), LocalPath::Direct);
    }

    #[test]
    fn gateways_forward_to_local_pods_until_clients_have_had_time() {
        let tracker = &mut PodAccessTracker::new(false);
        let start = Instant::now();
        assert_eq!(
            path(tracker, &objects("other", Some(false)), start),
            LocalPath::Gateway
        );

        // The time starts only when the leader has made the Service direct.
        let later = start + 10 * SWITCH_TIME;
        assert_eq!(
            path(tracker, &objects("demo", Some(false)), later),
            LocalPath::BecomingDirect
        );

        assert_eq!(
            path(tracker, &objects("demo", Some(true)), later),
            LocalPath::BecomingDirect
        );

        let end = tracker.next_change().unwrap();
        assert_eq!(end, later + SWITCH_TIME);
        assert_eq!(
            path(tracker, &objects("demo", Some(true)), end),
            LocalPath::Direct
        );
        assert_eq!(tracker.next_change(), None);
    }

    #[test]
    fn new_import_and_restarted_agent_never_forward_to_isolated_pods() {
        let tracker = &mut PodAccessTracker::new(false);
        let now = Instant::now();
        assert_eq!(
            path(tracker, &objects("demo", None), now),
            LocalPath::Direct
        );

        assert_eq!(
            path(tracker, &objects("demo", Some(true)), now),
            LocalPath::Direct
        );

        let always = &mut PodAccessTracker::new(true);
        assert_eq!(
            path(always, &objects("other", Some(true)), now),
            LocalPath::Direct
        );
    }
}
