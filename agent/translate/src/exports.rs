//! Completes the exports with the workloads, DestinationRules and policies that the proxies also
//! get.

pub(crate) mod authorization;
mod subset_only;
mod unchecked;
mod waypoints;

use std::sync::Arc;

use agent_exports::listing::EndpointLister;
use agent_exports::{ClusterFacts, LocalView};
use agent_ir::Workloads;
use agent_objects::LocalObjects;
use agent_policy::{
    AuthorizationPolicy, ByNamespace, Client, ClusterDomain, DestinationRules, Domain, Subset,
};

use crate::Translator;
use crate::cluster::MeshObjects;
use crate::cluster::endpoints::ignored_endpoints_message;
use crate::routing::destination_rules;
use crate::routing::shared::share_routes;
use crate::security::shared::share_policies;

/// The inputs of a translation that exist before the imports are planned.
#[derive(Debug, Clone, Copy)]
pub struct ExportInput<'a> {
    /// The local cluster.
    pub facts: &'a ClusterFacts,
    /// The resources of users.
    pub objects: &'a LocalObjects,
    /// Services and pods. Until they are listed, exports get only their policies.
    pub mesh: Option<&'a Arc<MeshObjects>>,
    /// The AuthorizationPolicies of other clusters.
    pub shared_policies: &'a ByNamespace<AuthorizationPolicy>,
}

impl Translator {
    /// Adds endpoint lists, subsets and policies. It runs the first steps of [`Self::translate`],
    /// which then reuses their results.
    pub fn complete_exports(
        &mut self,
        view: &mut LocalView,
        lister: &mut EndpointLister,
        input: ExportInput<'_>,
    ) {
        let ExportInput {
            facts,
            objects,
            mesh,
            shared_policies,
        } = input;

        let policies = self.security_policies(objects, shared_policies, &facts.trust_domain);
        let mut workloads = Arc::default();

        if let Some(mesh) = mesh {
            workloads = self.workloads(objects, mesh, &facts.trust_domain);

            for (id, first) in mesh
                .ignored_endpoints
                .iter()
                .filter(|(id, _)| objects.exports.contains_key(id))
            {
                warn(
                    view.warnings.entry(id.clone()).or_default(),
                    &ignored_endpoints_message(*first),
                );
            }
        }

        if mesh.is_some() {
            lister.open_to_waypoints = waypoints::open_exports(view, &policies, &workloads);
        }

        if !self.settings.has_proxies() {
            // Only proxies select endpoints by their labels, so the labels stay in the cluster.
            lister.apply(view, &facts.trust_domain, &Workloads::default());
        } else if let Some(mesh) = mesh {
            self.list_for_proxies(view, lister, input, mesh, &workloads);
        }

        share_policies(view, objects);
        if self.settings.has_proxies() {
            share_routes(view, objects);
        }
        authorization::add_gateway_access(view, objects, &policies, &workloads);
        unchecked::close_endpoints(view, self.settings.proxies, &workloads);
    }

    /// Adds endpoint lists with the identities and labels of the pods, and subsets.
    fn list_for_proxies(
        &mut self,
        view: &mut LocalView,
        lister: &mut EndpointLister,
        input: ExportInput<'_>,
        mesh: &MeshObjects,
        workloads: &Workloads,
    ) {
        let settings = &self.settings;
        let rules = self
            .export_rules
            .get(input.objects.destination_rules.clone(), |rules| {
                destination_rules(rules, settings)
            });

        let cluster = subset_only::Cluster {
            mesh,
            workloads,
            rules: &rules,
            settings,
        };
        subset_only::mark(view, input.objects, cluster);

        lister.apply(view, &input.facts.trust_domain, workloads);
        add_subsets(view, &rules, workloads, &settings.cluster_domain);
    }
}

/// Adds a warning to those of an export, once.
pub(crate) fn warn(warnings: &mut String, warning: &str) {
    if warnings.contains(warning) {
        return;
    }
    if !warnings.is_empty() {
        warnings.push_str("; ");
    }
    warnings.push_str(warning);
}

/// Clients of other clusters that have no endpoint list name a subset in the SNI.
fn add_subsets(
    view: &mut LocalView,
    rules: &DestinationRules,
    workloads: &Workloads,
    cluster_domain: &ClusterDomain,
) {
    for (id, own) in view.exports.iter_mut() {
        let rule_in = |domain: Domain| {
            rules.select(
                &domain.host(id, cluster_domain),
                &id.namespace,
                Client::UNKNOWN,
            )
        };
        let Some(entry) = rule_in(Domain::Clusterset).or_else(|| rule_in(Domain::Cluster)) else {
            continue;
        };

        let addresses = |subset: &Subset| {
            let ready = own
                .backends
                .iter()
                .filter(|backend| backend.ready)
                .map(|backend| backend.address);

            ready
                .filter(|address| {
                    workloads
                        .at(address.ip())
                        .is_some_and(|pod| subset.selects(&pod.labels))
                })
                .collect()
        };

        let of_pods = entry
            .rule
            .subsets
            .iter()
            .filter(|(_, subset)| subset.has_pod_labels());

        Arc::make_mut(own).subsets = of_pods
            .map(|(name, subset)| (name.to_ascii_lowercase(), addresses(subset)))
            .collect();
    }
}
