//! What the resources of a cluster say about access to workloads.

mod classes;
mod named_pods;
mod quota;
pub mod shared;
pub(crate) mod targets;

use std::collections::BTreeMap;
use std::sync::Arc;

use agent_ir::memo::Memo;
use agent_ir::waypoint::Waypoints;
use agent_ir::{Policies, Workloads};
use agent_objects::source_state::Problem;
use agent_objects::{LocalObjects, Table};
use agent_policy::{
    AuthorizationPolicy, ByNamespace, HttpSettings, RootNamespaces, SecurityPolicies,
};
use federation_model::TrustDomain;

use self::classes::ClassTable;
use self::named_pods::NamedPods;
use self::targets::{TargetTable, Targets};
use crate::cluster::NodeRanges;
use crate::ingress::Ingresses;
use crate::translator::Context;
use crate::{Input, Translator};

/// All policies. Those of `root` apply to all namespaces.
pub fn security_policies(objects: &LocalObjects, root: &RootNamespaces) -> SecurityPolicies {
    SecurityPolicies {
        root: root.clone(),
        rules: by_namespace(&objects.authorization_policies),
        tokens: by_namespace(&objects.request_authentications),
        limits: by_namespace(&objects.rate_limit_policies),
        ..SecurityPolicies::default()
    }
}

pub(crate) fn by_namespace<T>(table: &Table<T>) -> ByNamespace<T> {
    let mut policies = ByNamespace::new();
    for (key, policy) in table {
        policies
            .entry(Arc::clone(&key.namespace))
            .or_default()
            .insert(Arc::clone(&key.name), Arc::clone(policy));
    }
    policies
}

/// The last JWKS of each URL.
type Jwks = Arc<BTreeMap<String, Arc<str>>>;

/// Each field keeps the state of one step.
#[derive(Debug, Default)]
pub(crate) struct SecuritySteps {
    resources:
        Memo<(LocalObjects, ByNamespace<AuthorizationPolicy>, TrustDomain), SecurityPolicies>,
    named_pods: NamedPods,
    targets: TargetTable,
    complete: Memo<(Arc<SecurityPolicies>, Jwks, Arc<Targets>), SecurityPolicies>,
    classes: ClassTable,
    effective: Option<Arc<Policies>>,
}

impl Translator {
    /// The local policies with the `shared` ones of other clusters. `own` is the local trust
    /// domain.
    pub(crate) fn security_policies(
        &mut self,
        objects: &LocalObjects,
        shared: &ByNamespace<AuthorizationPolicy>,
        own: &TrustDomain,
    ) -> Arc<SecurityPolicies> {
        let resources = LocalObjects {
            authorization_policies: objects.authorization_policies.clone(),
            request_authentications: objects.request_authentications.clone(),
            rate_limit_policies: objects.rate_limit_policies.clone(),
            ..LocalObjects::default()
        };

        self.security.resources.get(
            (resources, shared.clone(), own.clone()),
            |(resources, ..)| {
                let mut local = security_policies(resources, &self.settings.root);
                self.settings.aliases.expand(&mut local.rules, own);

                SecurityPolicies {
                    shared: shared.clone(),
                    authorizers: self.settings.authorizers.clone(),
                    http: HttpSettings::new(
                        self.settings.semantics,
                        self.settings.path_normalization,
                    ),
                    ..local
                }
            },
        )
    }

    /// Completes the result of [`Self::security_policies`] for the proxies of local pods.
    pub(crate) fn with_pod_addresses(
        &mut self,
        policies: Arc<SecurityPolicies>,
        workloads: &Workloads,
        ranges: &NodeRanges,
    ) -> Arc<SecurityPolicies> {
        self.security.named_pods.add_to(policies, workloads, ranges)
    }

    /// Selects and lowers the policies of each class of workloads and ingress gateways. Also
    /// returns the policies over a quota.
    pub(crate) fn effective_policies(
        &mut self,
        input: Input<'_>,
        context: &Context<'_>,
        ingresses: &Arc<Ingresses>,
        waypoints: &Waypoints,
    ) -> (Arc<Policies>, Vec<Problem>) {
        let own = &input.clusterset.trust.trust_domain;
        let resources = self.security_policies(input.objects, input.shared_policies, own);
        let resources =
            self.with_pod_addresses(resources, context.workloads, &input.mesh.pod_ranges);

        let steps = &mut self.security;
        let targets = steps.targets.update(context, &resources, waypoints);
        let last = steps.effective.take();
        let all = steps.complete.get(
            (resources, Arc::clone(input.jwks), targets),
            |(resources, jwks, targets)| {
                let mut all = SecurityPolicies {
                    jwks: Arc::clone(jwks),
                    targets: Arc::clone(targets),
                    ..SecurityPolicies::clone(resources)
                };
                if let Some(last) = &last {
                    all.wait_for_keys(&last.all);
                }
                all
            },
        );

        let last = last.unwrap_or_default();
        let (sets, findings) =
            steps
                .classes
                .update(&all, context.workloads, ingresses, waypoints, &last);
        let policies = agent_ir::memo::reuse(Some(&last), Policies::new(all, sets, &last));
        steps.effective = Some(Arc::clone(&policies));
        (policies, findings)
    }
}
