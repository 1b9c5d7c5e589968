//! Policies that `targetRefs` attaches to Services and to Istio's waypoints.
//!
//! Istio enforces them in the waypoint, and those with a selector at the pod. Here, the proxy of
//! the pod enforces both, so that no client avoids them. They stay two stages: a client needs an
//! `ALLOW` rule of each.

mod favors;
mod rules;

use std::collections::{BTreeMap, BTreeSet};
use std::num::NonZeroU16;
use std::sync::Arc;

use federation_model::Namespace;

use super::{
    ByNamespace, PolicyKey, PolicyTarget, SecurityPolicies, SelectedPolicies, Selection, Selective,
    Truth, USE_WAYPOINT,
};
use crate::matches_labels;

/// Maximum number of ports in the scope of a policy, because each rule repeats them. With more,
/// they count as unknown.
const MAX_PORTS: usize = 100;

/// Pairs of a service port and a port of its pods.
pub type PortMap = BTreeSet<(NonZeroU16, NonZeroU16)>;

/// What the policies of one namespace can be attached to.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct NamespaceTargets {
    /// The Services that a policy names, or that use one of the waypoints.
    pub services: BTreeMap<String, TargetService>,
    /// The paths of the SPIFFE ids of Istio's waypoints, by the name of their Gateway.
    pub waypoints: BTreeMap<String, String>,
    /// The paths of the SPIFFE ids of all ingress gateways.
    pub gateways: Arc<BTreeSet<String>>,
}

/// A Service with TCP ports.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct TargetService {
    /// Its pods have all labels of one entry.
    pub selectors: BTreeSet<BTreeMap<String, String>>,
    /// Empty while it has no endpoints.
    pub ports: PortMap,
    /// Its waypoint, if it is among [`NamespaceTargets::waypoints`].
    pub waypoint: Option<String>,
    /// Whether it has the label `istio.io/ingress-use-waypoint`.
    pub includes_ingress: bool,
}

/// A service port at the waypoint that routes its requests.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub struct RoutedPort {
    /// The name of the Service.
    pub service: String,
    pub port: NonZeroU16,
}

/// How the attached policies of a workload apply.
#[derive(Debug, Clone, Default, PartialEq, Eq, PartialOrd, Ord)]
pub struct Attachment {
    /// The attached AuthorizationPolicies.
    scopes: BTreeMap<PolicyKey, Scope>,
    /// If the pod has one of Istio's waypoints: the path of its SPIFFE id, and the ports behind the
    /// Services that use it.
    waypoint: Option<(String, BTreeSet<NonZeroU16>)>,
    /// The ingress gateways that Istio would not send through that waypoint.
    gateways: Arc<BTreeSet<String>>,
    /// Set for a [`RoutedPort`].
    routed: Option<NonZeroU16>,
}

/// Where an attached policy applies.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
enum Scope {
    /// To these ports of the pod.
    Ports(PortMap),
    /// To all ports, among which are these.
    Workload(PortMap),
    /// It denies on all ports, and allows on none.
    Unknown,
}

/// A workload among the targets of its namespace.
struct Placement<'a> {
    namespace: &'a Namespace,
    workload: PolicyTarget<'a>,
    targets: &'a NamespaceTargets,
    /// Those of which it can be an endpoint.
    services: Vec<(&'a String, &'a TargetService)>,
}

impl SecurityPolicies {
    /// Adds the attached policies. `None`: the labels of the pod are not known yet, and they
    /// matter.
    pub(super) fn attach(
        &self,
        namespace: &Namespace,
        workload: PolicyTarget<'_>,
        selected: &mut SelectedPolicies,
    ) -> Option<()> {
        let none = NamespaceTargets::default();
        let placement = Placement::new(
            namespace,
            workload,
            self.targets.get(namespace).unwrap_or(&none),
        );

        let scopes = placement.scopes(self, &self.rules);
        let tokens = placement.scopes(self, &self.tokens);

        if matches!(workload, PolicyTarget::Pod(None)) {
            return if scopes.is_empty() && tokens.is_empty() {
                Some(())
            } else {
                None
            };
        }

        for (keys, attached) in [
            (&mut selected.rules, &scopes),
            (&mut selected.tokens, &tokens),
        ] {
            keys.retain(|key| !attached.contains_key(key));
            keys.extend(attached.keys().cloned());
        }

        selected.attachment = placement.attachment(scopes);
        Some(())
    }
}

impl<'a> Placement<'a> {
    fn new(
        namespace: &'a Namespace,
        workload: PolicyTarget<'a>,
        targets: &'a NamespaceTargets,
    ) -> Self {
        let services = targets.services.iter().filter(|(name, service)| {
            let labels = match workload {
                PolicyTarget::Pod(None) => return true,
                PolicyTarget::Routes(routed) => return **name == routed.service,
                PolicyTarget::Pod(Some(labels)) => labels,
                PolicyTarget::Gateway(gateway) => gateway.labels(),
            };

            service
                .selectors
                .iter()
                .any(|selector| matches_labels(selector, labels))
        });

        Self {
            namespace,
            workload,
            targets,
            services: services.collect(),
        }
    }

    fn scopes<T: Selective>(
        &self,
        all: &SecurityPolicies,
        table: &ByNamespace<T>,
    ) -> BTreeMap<PolicyKey, Scope> {
        let scopes =
            all.candidates(table, self.namespace)
                .filter_map(|(namespace, name, policy)| {
                    Some((
                        (namespace.into(), name.into()),
                        self.scope(namespace, policy.selection())?,
                    ))
                });
        scopes.collect()
    }

    /// `None` if the policy does not apply, or applies like one with a selector.
    fn scope(&self, namespace: &str, selection: &Selection) -> Option<Scope> {
        if selection.labels().is_some() {
            return None;
        }

        let names = if namespace == self.namespace.as_str() {
            selection.services()
        } else {
            &[]
        };

        let named = self.services.iter().filter(|(name, service)| {
            names.contains(name)
                || service
                    .waypoint
                    .as_ref()
                    .is_some_and(|name| selection.names_waypoint(name))
        });

        let named: Vec<&PortMap> = named.map(|(_, service)| &service.ports).collect();
        let ports: PortMap = named.iter().copied().flatten().copied().collect();
        let is_whole = selection.includes(self.workload) == Truth::True;

        let is_second_stage = self.waypoint().is_some()
            || matches!(
                (selection, self.workload),
                (Selection::Attached { .. }, PolicyTarget::Pod(_))
            );
        if named.is_empty() && !(is_whole && is_second_stage) {
            return None;
        }

        Some(match self.workload {
            PolicyTarget::Routes(_) => Scope::Workload(PortMap::new()),
            _ if ports.len() > MAX_PORTS => Scope::Unknown,
            _ if is_whole => Scope::Workload(ports),
            _ if named.iter().any(|ports| ports.is_empty()) => Scope::Unknown,
            _ => Scope::Ports(ports),
        })
    }

    fn attachment(&self, scopes: BTreeMap<PolicyKey, Scope>) -> Attachment {
        let mut attachment = Attachment {
            scopes,
            ..Attachment::default()
        };
        if let PolicyTarget::Routes(routed) = self.workload {
            attachment.routed = Some(routed.port);
            return attachment;
        }

        let Some((name, path)) = self.waypoint() else {
            return attachment;
        };

        let services = self
            .services
            .iter()
            .filter(|(_, service)| service.waypoint.as_ref() == Some(name));
        let ports = services
            .flat_map(|(_, service)| &service.ports)
            .map(|(_, target)| *target);

        let ports: BTreeSet<_> = ports.take(MAX_PORTS).collect();
        if !ports.is_empty() {
            attachment.waypoint = Some((path.clone(), ports));
        }

        if self
            .services
            .iter()
            .all(|(_, service)| !service.includes_ingress)
        {
            attachment.gateways = Arc::clone(&self.targets.gateways);
        }

        attachment
    }

    /// The entry of [`NamespaceTargets::waypoints`] that the pod names.
    fn waypoint(&self) -> Option<(&'a String, &'a String)> {
        let PolicyTarget::Pod(Some(labels)) = self.workload else {
            return None;
        };
        self.targets
            .waypoints
            .get_key_value(labels.get(USE_WAYPOINT)?)
    }
}
