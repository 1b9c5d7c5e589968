//! What keeps an ingress gateway with several pods reachable when a node is drained or fails.

use k8s_openapi::api::core::v1::{
    Affinity, PodAffinityTerm, PodAntiAffinity, PodSpec, TopologySpreadConstraint,
    WeightedPodAffinityTerm,
};
use k8s_openapi::api::policy::v1::{PodDisruptionBudget, PodDisruptionBudgetSpec};
use k8s_openapi::apimachinery::pkg::apis::meta::v1::LabelSelector;
use k8s_openapi::apimachinery::pkg::util::intstr::IntOrString;
use serde_json::{Value, json};

use super::GatewayPods;

impl GatewayPods {
    pub(super) fn is_replicated(&self) -> bool {
        self.replicas() > 1
    }

    pub(super) fn replicas(&self) -> u16 {
        self.parameters
            .replicas
            .unwrap_or_else(|| self.exposure.replicas.get())
    }

    fn pods(&self) -> Option<LabelSelector> {
        Some(LabelSelector {
            match_labels: Some(self.selector()),
            match_expressions: None,
        })
    }

    /// Spreads the pods over nodes and zones. Zones use an affinity, because a spread constraint
    /// ignores all nodes without a zone.
    pub(super) fn placement(&self) -> PodSpec {
        let nodes = TopologySpreadConstraint {
            topology_key: "kubernetes.io/hostname".into(),
            max_skew: 1,
            when_unsatisfiable: "ScheduleAnyway".into(),
            label_selector: self.pods(),
            match_label_keys: Some(vec!["pod-template-hash".into()]),
            ..Default::default()
        };

        let zones = PodAffinityTerm {
            topology_key: "topology.kubernetes.io/zone".into(),
            label_selector: self.pods(),
            ..Default::default()
        };

        let preferred = Some(vec![WeightedPodAffinityTerm {
            weight: 50,
            pod_affinity_term: zones,
        }]);
        let zones = PodAntiAffinity {
            preferred_during_scheduling_ignored_during_execution: preferred,
            ..Default::default()
        };

        PodSpec {
            priority_class_name: self.exposure.priority_class.clone(),
            topology_spread_constraints: self.is_replicated().then(|| vec![nodes]),
            affinity: self.is_replicated().then(|| Affinity {
                pod_anti_affinity: Some(zones),
                ..Default::default()
            }),
            ..Default::default()
        }
    }

    /// It blocks no drain if the Deployment is scaled to one pod.
    pub(super) fn disruption_budget(&self) -> Option<Value> {
        let spec = PodDisruptionBudgetSpec {
            max_unavailable: Some(IntOrString::Int(1)),
            selector: self.pods(),
            unhealthy_pod_eviction_policy: Some("AlwaysAllow".into()),
            min_available: None,
        };

        let metadata = self.metadata(self.deployment.clone());

        if self.is_replicated() {
            Some(json!(PodDisruptionBudget {
                metadata,
                spec: Some(spec),
                status: None
            }))
        } else {
            None
        }
    }
}
