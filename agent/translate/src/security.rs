//! What the resources of a cluster say about access to workloads.

pub mod shared;

use std::collections::BTreeSet;
use std::sync::Arc;

use agent_ir::memo::Memo;
use agent_ir::{Policies, WorkloadClass, Workloads};
use agent_objects::{LocalObjects, Table};
use agent_policy::{AuthorizationPolicy, ByNamespace, RootNamespaces, SecurityPolicies};
use federation_model::TrustDomain;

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
    resources: Memo<(LocalObjects, ByNamespace<AuthorizationPolicy>, TrustDomain), SecurityPolicies>,
    effective: Memo<(Arc<SecurityPolicies>, BTreeSet<WorkloadClass>), Policies>,
}

impl Translator {
    /// The local policies with the `shared` ones of other clusters. `own` is the local trust domain.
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
        self.security.resources.get((resources, shared.clone(), own.clone()), |(resources, ..)| {
            let mut local = security_policies(resources, &self.settings.root);
            self.settings.aliases.expand(&mut local.rules, own);
            SecurityPolicies {
                shared: shared.clone(),
                authorizers: self.settings.authorizers.clone(),
                ..local
            }
        })
    }

    /// Selects and lowers the policies of each class of workloads and ingress gateways.
    pub(crate) fn effective_policies(
        &mut self,
        input: Input<'_>,
        workloads: &Workloads,
        ingresses: &Ingresses,
    ) -> Arc<Policies> {
        let all = self.security_policies(
            input.objects,
            input.shared_policies,
            &input.clusterset.trust.trust_domain,
        );
        let mut all = SecurityPolicies { jwks: input.jwks.clone(), ..Arc::unwrap_or_clone(all) };
        let last = self.security.effective.last().cloned();
        if let Some(last) = &last {
            all.wait_for_keys(&last.all);
        }
        let pods = workloads.iter().filter(|pod| pod.mode.has_proxy()).map(|pod| pod.class());
        let gateways = ingresses.gateways.iter().filter_map(crate::ingress::backends::class);
        self.security.effective.get((all.into(), pods.chain(gateways).collect()), |(all, classes)| {
            Policies::new(all.clone(), classes, last.as_deref())
        })
    }
}
