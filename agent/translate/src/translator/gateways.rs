//! The steps for ingress gateways.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use agent_ir::memo::{Memo, is_new};
use agent_ir::{ClientBackends, ClusterLocality, ExternalPort, IngressGateway, Policies};
use agent_objects::{LocalObjects, ObjectKey};
use agent_policy::EffectivePolicies;
use federation_model::{ClusterId, ServiceId};

use super::scoped::ExternalInput;
use super::{Context, Input};
use crate::MeshSettings;
use crate::backends::client_tls::{SecretErrors, used_secrets};
use crate::failover::proxies::Ports;
use crate::ingress::backends::class;
use crate::ingress::contents::{Contents, References};
use crate::ingress::planner::{GatewayInput, GatewayPlanner};
use crate::ingress::{EnvoyState, Ingresses};
use crate::outline::Outline;

/// The gateways by their Deployment.
pub(super) type Gateways = BTreeMap<String, Arc<IngressGateway>>;

type PlanInput = (
    LocalObjects,
    Outline,
    Arc<Contents>,
    Arc<BTreeMap<ObjectKey, EnvoyState>>,
);

/// The gateways before their destinations are resolved.
#[derive(Debug, PartialEq)]
pub(super) struct Plan {
    pub(super) ingresses: Arc<Ingresses>,
    references: References,
}

/// What the backends of all gateways depend on.
#[derive(Debug, PartialEq)]
struct Basis {
    ingresses: Arc<Ingresses>,
    services: ExternalInput,
    localities: Arc<BTreeMap<ClusterId, ClusterLocality>>,
    contents: Arc<Contents>,
    policies: Vec<Arc<EffectivePolicies>>,
    guarded_ports: Arc<Ports>,
    /// For each gateway.
    failover_ports: Vec<Ports>,
}

/// The Secrets and ConfigMaps that gateways and sidecars need.
#[derive(Debug, PartialEq)]
pub(super) struct Secrets {
    pub(super) references: Arc<References>,
    pub(super) errors: SecretErrors,
}

/// Each field caches one step, by the inputs of that step.
#[derive(Debug, Default)]
pub(super) struct GatewaySteps {
    planner: GatewayPlanner,
    plan: Memo<PlanInput, Plan>,
    basis: Option<Basis>,
    gateways: Gateways,
    /// The services of the backends of `gateways`.
    services: BTreeSet<ServiceId>,
    secrets: Memo<(Arc<Plan>, Arc<ClientBackends>, Gateways), Secrets>,
}

impl GatewaySteps {
    pub(super) fn plan(
        &mut self,
        input: Input<'_>,
        outline: &Outline,
        settings: &MeshSettings,
    ) -> Arc<Plan> {
        let input = (
            input.objects.clone(),
            outline.clone(),
            Arc::clone(input.contents),
            Arc::clone(input.envoys),
        );

        self.plan
            .get(input, |(objects, outline, contents, envoys)| {
                let input = GatewayInput {
                    objects,
                    outline,
                    contents,
                    envoys,
                };
                let (references, ingresses) = self.planner.plan(input, settings);
                Plan {
                    ingresses,
                    references,
                }
            })
    }

    /// Resolves the destinations of all gateways again if one of their services has changed.
    pub(super) fn resolve(
        &mut self,
        context: &Context<'_>,
        plan: &Plan,
        external: &[Arc<ExternalPort>],
        policies: &Policies,
    ) -> Gateways {
        let classes = plan.ingresses.gateways.iter().filter_map(class);
        let members = plan.ingresses.gateways.values().map(|it| &it.members);
        let failover_ports =
            members.map(|it| context.guards.admitted_ports_of(it, context.workloads));
        let basis = Basis {
            guarded_ports: Arc::clone(&context.guards.ports),
            failover_ports: failover_ports.collect(),
            ingresses: Arc::clone(&plan.ingresses),
            services: context.external_input(),
            localities: Arc::clone(&context.clusterset.localities),
            contents: Arc::clone(context.contents),
            policies: classes.map(|class| policies.get(&class)).collect(),
        };

        let has_new_basis = is_new(&mut self.basis, basis);
        if has_new_basis || !self.services.is_disjoint(&context.changed.services) {
            self.gateways = context.ingress_gateways(&plan.ingresses, external, policies);
            self.services = context.destination_services(&self.gateways);
        }

        self.gateways.clone()
    }

    pub(super) fn secrets(
        &mut self,
        plan: Arc<Plan>,
        sidecars: &Arc<ClientBackends>,
        settings: &MeshSettings,
    ) -> Arc<Secrets> {
        let input = (plan, Arc::clone(sidecars), self.gateways.clone());

        self.secrets.get(input, |(plan, sidecars, gateways)| {
            let used = used_secrets(sidecars, gateways.values());
            let mut references = plan.references.clone();
            if settings.may_read_secrets() {
                references.extend(used.references);
            }

            Secrets {
                references: references.into(),
                errors: used.errors,
            }
        })
    }
}
