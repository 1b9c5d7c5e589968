//! FailoverPolicies and TrafficOverrides that name what the clusterset does not have.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use agent_ir::memo::{Derived, KeySet, Memo};
use agent_objects::source_state::{Problem, Reason, Severity};
use agent_objects::{
    FailoverPolicyResource, FieldPath, Kind, LocalObjects, ObjectKey, Resource, Table,
};
use federation_model::policy::{Order, Scope};
use federation_model::spelling::{nearest, nearest_service, suggestion};
use federation_model::traffic_override::TrafficOverride;
use federation_model::{
    Cluster, ClusterId, DrainScope, Exporters, FederationView, Namespace, Region, Revision,
    ServiceId, SharedMap, Zone,
};

/// Maximum number of findings of one resource. Each compares a name with all others.
const MAX_FINDINGS: usize = 8;

/// Repeats [`check`] only if a name has changed, because a search for a similar name reads all of
/// them.
#[derive(Debug, Default)]
pub struct ClustersetCheck {
    services: Derived<SharedMap<ServiceId, Arc<Exporters>>, ServiceId>,
    problems: Memo<Names, Vec<Problem>>,
}

/// What [`check`] reads.
#[derive(Debug, PartialEq)]
struct Names {
    policies: Table<FailoverPolicyResource>,
    overrides: Table<TrafficOverride>,
    clusters: SharedMap<ClusterId, Cluster>,
    services: KeySet<ServiceId>,
    /// Only for overrides, which can name the zone of any endpoint.
    revision: Option<Revision>,
}

impl ClustersetCheck {
    /// The findings for the next version of the inputs.
    pub fn update(&mut self, objects: &LocalObjects, view: &FederationView) -> Arc<Vec<Problem>> {
        let has_overrides = !objects.traffic_overrides.is_empty();
        let names = Names {
            policies: objects.policies.clone(),
            overrides: objects.traffic_overrides.clone(),
            clusters: view.clusters.clone(),
            services: self
                .services
                .update(&view.exports, |id, _| [(id.clone(), ())]),
            revision: has_overrides.then_some(view.revision),
        };

        self.problems.get(names, |_| check(objects, Some(view)))
    }
}

/// Without a `view`, finds only the policies that others take precedence over.
pub fn check(objects: &LocalObjects, view: Option<&FederationView>) -> Vec<Problem> {
    let mut problems = shadowed(objects);
    let Some(view) = view.filter(|view| view.revision != Revision(0)) else {
        return problems;
    };

    for (key, policy) in &objects.policies {
        let mut references = References::new(&FailoverPolicyResource::RESOURCE, key, view);
        references.policy(policy);
        problems.append(&mut references.problems);
    }

    for (key, traffic_override) in &objects.traffic_overrides {
        let mut references = References::new(&TrafficOverride::RESOURCE, key, view);
        references.traffic_override(traffic_override);
        problems.append(&mut references.problems);
    }

    problems
}

/// Of several policies with the same scope, the first by name sets the order. The limits of all
/// apply, so a policy that sets only limits is no problem.
fn shadowed(objects: &LocalObjects) -> Vec<Problem> {
    let mut owners: BTreeMap<&Scope, &ObjectKey> = BTreeMap::new();
    let mut problems = Vec::new();

    for (key, policy) in &objects.policies {
        for scope in &policy.scopes {
            let owner = *owners.entry(scope).or_insert(key);
            if owner != key && !policy.sets_only_limits() {
                problems.push(Problem::in_field(
                    Severity::Warning,
                    Reason::SameWorkloads,
                    &FailoverPolicyResource::RESOURCE,
                    key.clone(),
                    FieldPath::of(&["spec"]),
                    format!("policy {owner} already applies to {scope}, so only allowedRegions and excludedClusters of this policy have an effect"),
                ));
            }
        }
    }

    problems
}

/// Checks the names in one resource.
struct References<'a> {
    kind: &'static Resource,
    key: &'a ObjectKey,
    view: &'a FederationView,
    problems: Vec<Problem>,
}

impl<'a> References<'a> {
    fn new(kind: &'static Resource, key: &'a ObjectKey, view: &'a FederationView) -> Self {
        Self {
            kind,
            key,
            view,
            problems: Vec::new(),
        }
    }

    fn policy(&mut self, resource: &FailoverPolicyResource) {
        match &resource.policy.order {
            Order::Region | Order::Latency => {}
            Order::Clusters(names) => names.iter().for_each(|name| self.cluster("clusters", name)),
            Order::Weights(weights) => weights
                .keys()
                .for_each(|name| self.cluster("weights", name)),
        }

        for name in &resource.policy.excluded_clusters {
            self.cluster("excludedClusters", name);
        }

        for region in resource.policy.allowed_regions.iter().flatten() {
            self.region(region);
        }

        for scope in &resource.scopes {
            match scope {
                Scope::All => {}
                Scope::Namespace(namespace) => self.namespace(namespace),
                Scope::Service(service) => self.service("services", service),
            }
        }
    }

    fn traffic_override(&mut self, resource: &TrafficOverride) {
        self.cluster("cluster", &resource.cluster);
        match &resource.scope {
            DrainScope::Cluster => {}
            DrainScope::Service(service) => self.service("service", service),
            DrainScope::Zone(zone) => self.zone(&resource.cluster, zone),
        }
    }

    fn cluster(&mut self, field: &str, name: &ClusterId) {
        let clusters = &self.view.clusters;
        if !clusters.contains_key(name) {
            self.add(Reason::UnknownCluster, &["spec", field], || {
                let similar = nearest(name.as_str(), clusters.keys().map(ClusterId::as_str));
                format!("no cluster named {name} has joined{}", suggestion(similar))
            });
        }
    }

    fn region(&mut self, name: &Region) {
        let regions = self
            .view
            .clusters
            .values()
            .filter_map(|it| it.region.as_ref());
        let regions: BTreeSet<&str> = regions.map(Region::as_str).collect();
        if !regions.contains(name.as_str()) {
            self.add(Reason::UnknownCluster, &["spec", "allowedRegions"], || {
                let similar = nearest(name.as_str(), regions);
                format!("no cluster is in region {name}{}", suggestion(similar))
            });
        }
    }

    /// Only the zones of exported endpoints are known.
    fn zone(&mut self, cluster: &ClusterId, name: &Zone) {
        let exports = self.view.exports.values().filter_map(|it| it.get(cluster));
        let zones = exports
            .flat_map(|it| &it.localities)
            .filter_map(|it| it.zone.as_ref());
        let zones: BTreeSet<&str> = zones.map(Zone::as_str).collect();
        if !zones.is_empty() && !zones.contains(name.as_str()) {
            self.add(Reason::UnknownCluster, &["spec", "zone"], || {
                let similar = nearest(name.as_str(), zones);
                format!(
                    "{cluster} exports no endpoint in zone {name}{}",
                    suggestion(similar)
                )
            });
        }
    }

    fn service(&mut self, field: &str, service: &ServiceId) {
        let imports = &self.view.exports;
        if !imports.contains_key(service) {
            self.add(Reason::UnknownImport, &["spec", field], || {
                let similar = suggestion(nearest_service(service, imports.keys()));
                format!("no cluster exports {service} to this cluster{similar}")
            });
        }
    }

    /// A new clusterset has no imports at all.
    fn namespace(&mut self, name: &Namespace) {
        let namespaces = || self.view.exports.keys().map(|id| id.namespace.as_str());
        if self.view.exports.is_empty() || namespaces().any(|known| known == name.as_str()) {
            return;
        }

        let similar = suggestion(nearest(name.as_str(), namespaces()));
        self.add(Reason::UnknownImport, &["metadata", "namespace"], || {
            format!("no cluster exports a service of the namespace {name} to this cluster{similar}")
        });
    }

    fn add(&mut self, reason: Reason, field: &[&str], message: impl FnOnce() -> String) {
        if self.problems.len() < MAX_FINDINGS {
            let field = FieldPath::of(field);
            let key = self.key.clone();
            self.problems.push(Problem::in_field(
                Severity::Warning,
                reason,
                self.kind,
                key,
                field,
                message(),
            ));
        }
    }
}
