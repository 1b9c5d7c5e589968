//! The part of a node's configuration that depends on its pods.

use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::sync::Arc;

use agent_ir::{AmbientNode, Backend, ClientView, Ir};

use super::routes::addresses;
use crate::changes::{OwnChanges, diff};
use crate::{DatagramPolicy, Member, PodConfig, Route};

/// The fields of [`crate::NodeConfig`] with these names.
#[derive(Debug, Default)]
pub(crate) struct OwnPart {
    pods: BTreeMap<String, Arc<PodConfig>>,
    classes: BTreeMap<String, Arc<str>>,
    class_routes: BTreeMap<(Arc<str>, SocketAddr), Arc<Route>>,
}

impl OwnPart {
    pub(super) fn new(ir: &Ir, node: &AmbientNode) -> Self {
        let mut part = Self::default();
        let mut classes = BTreeMap::new();

        for (uid, pod) in &node.pods {
            let Some(network) = pod.network.clone() else {
                continue;
            };

            let config = PodConfig {
                name: pod.key(),
                addresses: pod.addresses.clone(),
                network,
                member: Member::new(ir, pod).map(Arc::new),
                datagram_policy: DatagramPolicy::new(ir, pod),
            };
            part.pods.insert(uid.clone(), config.into());

            let client = ir.for_workload(pod);
            if pod.mode.is_ambient()
                && let Some((class, _)) = client.layers().own
            {
                let name = Arc::from(class.to_string());
                let has_routes = classes
                    .entry(class)
                    .or_insert_with(|| part.add_class_routes(ir, node, &name, client));
                if *has_routes {
                    part.classes.insert(pod.key(), name);
                }
            }
        }

        part
    }

    /// Returns whether there are any. Many DestinationRules have only settings that node proxies
    /// ignore.
    fn add_class_routes(
        &mut self,
        ir: &Ir,
        node: &AmbientNode,
        class: &Arc<str>,
        client: ClientView<'_>,
    ) -> bool {
        let differs = |own: &&Arc<Backend>| {
            let common = client.layers().common.get(&own.id);
            common.is_some_and(|common| {
                (&common.port, &common.hints, &common.locality)
                    != (&own.port, &own.hints, &own.locality)
                    || common.policy.origination() != own.policy.origination()
            })
        };

        let before = self.class_routes.len();
        for backend in client.own_backends().filter(differs) {
            let routing = ir.ambient_routing(&backend.id);
            for address in addresses(backend) {
                let place = backend.relevant_place(&node.topology);
                let route = Route::new(backend, &routing, place, &ir.trust().cluster);
                self.class_routes
                    .insert((Arc::clone(class), address), route.into());
            }
        }

        self.class_routes.len() > before
    }

    pub(crate) fn changes_since(&self, last: &Self) -> OwnChanges {
        if std::ptr::eq(self, last) {
            return OwnChanges::default();
        }

        OwnChanges {
            pods: diff(&last.pods, &self.pods),
            classes: diff(&last.classes, &self.classes),
            class_routes: diff(&last.class_routes, &self.class_routes),
            rules: Vec::new(),
        }
    }
}
