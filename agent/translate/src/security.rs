//! What the resources of a cluster say about access to workloads.

mod quota;
pub mod shared;
mod targets;

use std::collections::BTreeMap;
use std::sync::Arc;

use agent_ir::memo::{Memo, MemoTable};
use agent_ir::waypoint::Waypoints;
use agent_ir::{Policies, Workloads};
use agent_objects::source_state::Problem;
use agent_objects::{LocalObjects, Table};
use agent_policy::{
    AuthorizationPolicy, ByNamespace, HttpSettings, RootNamespaces, SecurityPolicies,
};
use federation_model::{Namespace, TrustDomain};

use self::quota::{Admitted, Classes};
use crate::ingress::Ingresses;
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

/// The results of the last translation.
#[derive(Debug, Default)]
pub(crate) struct SecurityCache {
    resources:
        Memo<(LocalObjects, ByNamespace<AuthorizationPolicy>, TrustDomain), SecurityPolicies>,
    admitted: MemoTable<Namespace, (Arc<SecurityPolicies>, Classes), Admitted>,
    effective: Memo<(Arc<SecurityPolicies>, Vec<Arc<Admitted>>), Policies>,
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

    /// Selects and lowers the policies of each class of workloads and ingress gateways. Also
    /// returns the policies over a quota.
    pub(crate) fn effective_policies(
        &mut self,
        input: Input<'_>,
        workloads: &Workloads,
        ingresses: &Ingresses,
        waypoints: &Waypoints,
    ) -> (Arc<Policies>, Vec<Problem>) {
        let all = self.security_policies(
            input.objects,
            input.shared_policies,
            &input.clusterset.trust.trust_domain,
        );
        let targets = targets::targets(&all, input.mesh, workloads, waypoints).into();
        let mut all = SecurityPolicies {
            jwks: input.jwks.clone(),
            targets,
            ..Arc::unwrap_or_clone(all)
        };
        let last = self.security.effective.last().cloned();
        if let Some(last) = &last {
            all.wait_for_keys(&last.all);
        }
        let all = agent_ir::memo::reuse(last.as_ref().map(|last| &last.all), all);

        let classes = classes_by_namespace(&all, workloads, ingresses, waypoints);
        let known = last.as_deref().filter(|last| last.all == all);
        let inputs = classes
            .into_iter()
            .map(|(namespace, classes)| (namespace, (Arc::clone(&all), classes)));
        let admitted = self
            .security
            .admitted
            .update(inputs, |namespace, (all, classes)| {
                quota::admit(all, namespace, classes, known)
            });
        let admitted: Vec<_> = admitted
            .into_iter()
            .map(|(_, admitted)| Arc::clone(admitted))
            .collect();
        let findings = admitted
            .iter()
            .flat_map(|admitted| admitted.findings.clone())
            .collect();
        let policies = self
            .security
            .effective
            .get((all, admitted), |(all, admitted)| {
                let sets = admitted
                    .iter()
                    .flat_map(|admitted| admitted.sets.clone())
                    .collect();
                Policies::new(Arc::clone(all), sets, last.as_deref())
            });
        (policies, findings)
    }
}

/// The classes of all workloads whose proxies enforce policies.
fn classes_by_namespace(
    all: &SecurityPolicies,
    workloads: &Workloads,
    ingresses: &Ingresses,
    waypoints: &Waypoints,
) -> BTreeMap<Namespace, Classes> {
    let mut classes: BTreeMap<Namespace, Classes> = BTreeMap::new();
    for pod in workloads
        .iter()
        .filter(|pod| pod.mode.has_proxy() || pod.mode.is_ambient())
    {
        let of_namespace = classes.entry(pod.namespace.clone()).or_default();
        *of_namespace.entry(pod.class()).or_default() += usize::from(pod.mode.is_ambient());
    }
    for class in ingresses
        .gateways
        .iter()
        .filter_map(crate::ingress::backends::class)
    {
        classes
            .entry(class.target().0.clone())
            .or_default()
            .insert(class, 0);
    }
    for class in waypoints
        .values()
        .flat_map(|waypoint| waypoint.routed.values())
    {
        *classes
            .entry(class.target().0.clone())
            .or_default()
            .entry(class.clone())
            .or_default() += 1;
    }
    // A JWKS can be much larger than its policy, and an Envoy can connect before its pod is
    // known.
    for namespace in all
        .tokens
        .keys()
        .filter_map(|namespace| namespace.parse().ok())
    {
        classes.entry(namespace).or_default();
    }

    classes
}
