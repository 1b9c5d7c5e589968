//! The pods and the ServiceExport of one service in one cluster, and their Kubernetes objects.

use std::net::{IpAddr, Ipv4Addr};
use std::sync::Arc;

use agent_objects::{LocalObjects, ServiceExport};
use federation_model::ServiceId;
use serde_json::{Value, from_value, json};

use crate::world::Name;

#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub(crate) struct Workload {
    /// The only other cluster that may import it.
    pub(crate) scope: Option<Name>,
    /// Set if it fails over manually.
    pub(crate) term: Option<u64>,
    pub(crate) pods: Vec<Pod>,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct Pod {
    pub(crate) address: IpAddr,
    pub(crate) state: PodState,
    /// In seconds.
    pub(crate) created_at: u64,
    /// Whether the agent was running when the pod was created.
    pub(crate) was_observed: bool,
    /// Whether another pod was ready during its whole start.
    pub(crate) is_additional: bool,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum PodState {
    Starting,
    Ready,
    Crashed,
    /// It still serves.
    Terminating,
}

impl Pod {
    pub(crate) fn ready(number: u32, now: u64) -> Self {
        Self {
            address: Ipv4Addr::from(0x0a00_0000 + number).into(),
            state: PodState::Ready,
            created_at: now,
            was_observed: true,
            is_additional: true,
        }
    }

    pub(crate) fn serves(&self) -> bool {
        matches!(self.state, PodState::Ready | PodState::Terminating)
    }

    fn to_endpoint(self) -> Value {
        json!({
            "addresses": [self.address],
            "conditions": {
                "ready": self.state == PodState::Ready,
                "serving": self.serves(),
                "terminating": self.state == PodState::Terminating,
            },
        })
    }
}

impl Workload {
    pub(crate) fn count(&self, state: PodState) -> usize {
        self.pods.iter().filter(|pod| pod.state == state).count()
    }

    /// Adds its Service, EndpointSlice and ServiceExport.
    pub(crate) fn add_to(&self, id: &ServiceId, objects: &mut LocalObjects) -> anyhow::Result<()> {
        let service = json!({"metadata": {}, "spec": {"ports": [{"port": 80}]}});
        objects
            .services
            .insert(id.clone(), Arc::new(from_value(service)?));

        let slice = json!({
            "metadata": {},
            "addressType": "IPv4",
            "ports": [{"port": 8080}],
            "endpoints": Vec::from_iter(self.pods.iter().map(|pod| pod.to_endpoint())),
        });
        objects.put_slice(id, id.name.as_str(), Arc::new(from_value(slice)?));

        let mut export = ServiceExport::default();
        let annotations = &mut export.annotations;
        if let Some(scope) = self.scope {
            annotations.insert("isthmus.dev/scope".into(), scope.into());
        }
        if let Some(term) = self.term {
            annotations.insert("isthmus.dev/failover".into(), "Manual".into());
            annotations.insert("isthmus.dev/term".into(), term.to_string());
        }
        objects.exports.insert(id.clone(), export.into());

        Ok(())
    }
}
