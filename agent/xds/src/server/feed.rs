//! The configurations that one stream follows.

use std::sync::Arc;

use agent_ir::Ir;

use super::credential::Subject;
use crate::config::{ConfigReceiver, MeshReceiver, PublishedConfig, PublishedIr};
use crate::node::NodeInfo;
use crate::role::Role;

pub(super) enum Feed {
    /// For a standalone Envoy without routes and policies.
    Imports(ConfigReceiver),
    Mesh(MeshReceiver),
}

/// One version of a [`Feed`].
pub(super) struct Current {
    pub(super) version: u64,
    pub(super) config: PublishedConfig,
    pub(super) ir: Option<Arc<Ir>>,
}

impl Current {
    /// The subject of an Envoy's certificate.
    pub(super) fn subject(&self, node: &NodeInfo) -> Subject {
        let config = &self.config.config;
        let workload =
            self.ir.as_ref().filter(|_| node.has_telemetry).and_then(|ir| Role::new(ir, node).workload());
        let description = workload.map(|workload| workload.description(&config.cluster));
        Subject { trust_domain: config.trust_domain.clone(), description }
    }
}

impl Feed {
    pub(super) fn current(&self) -> Option<Current> {
        match self {
            Self::Imports(configs) => {
                configs.current().map(|config| Current { version: config.sequence, config, ir: None })
            }
            Self::Mesh(mesh) => {
                let PublishedIr { version, sequence, ir, changed_at } = mesh.borrow().clone()?;
                let config = PublishedConfig {
                    sequence,
                    config: Arc::clone(&ir.federation),
                    published_at: changed_at,
                };
                Some(Current { version, config, ir: Some(ir) })
            }
        }
    }

    /// `None` if the sender is gone. Cancel-safe.
    pub(super) async fn changed(&mut self) -> Option<()> {
        match self {
            Self::Imports(configs) => configs.next().await.map(drop),
            Self::Mesh(mesh) => mesh.changed().await.ok(),
        }
    }

    /// Waits for a version that is complete for an Envoy. An empty response would delete the resources that it is using.
    pub(super) async fn first(&mut self, node: &NodeInfo) -> Option<Current> {
        let needs_secrets = |ir: &Ir| {
            let own = ir
                .client_backends
                .iter()
                .filter(|(class, _)| node.meta.namespace.as_ref() == Some(&class.namespace));
            node.meta.gateway
                || own.flat_map(|(_, all)| all.values()).any(|backend| backend.secret().is_some())
        };
        match self {
            Self::Imports(configs) => drop(configs.next().await?),
            Self::Mesh(mesh) => drop(
                mesh.wait_for(|mesh| {
                    mesh.as_ref().is_some_and(|mesh| mesh.ir.ingresses.is_some() || !needs_secrets(&mesh.ir))
                })
                .await
                .ok()?,
            ),
        }
        self.current()
    }
}
