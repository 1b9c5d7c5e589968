//! Converts the objects of the cluster into what its sidecars and ingress gateways need.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use agent_inject::gateway::resource_name;
use agent_objects::{ObjectKey, PeerAuthentication, Table};
use agent_plan::SourceState;
use agent_plan::ingress::{Ingresses, PlannedGateway};
use agent_plan::mesh::{self, MeshObjects, PeerPolicies, Peers, RoutingRules};
use agent_policy::{Authorizer, RootNamespaces, SecurityPolicies};
use agent_xds::MeshConfig;
use federation_kit::drain::DrainWatcher;
use federation_model::sidecars::OutboundTrafficPolicy;
use federation_model::{ClusterId, Namespace, TrustDomain};
use tokio::sync::watch;

use crate::app::shared_policies::SharedPolicies;
use crate::token_keys::{self, TokenKeys};

/// Converts the objects for the xDS server.
#[derive(Debug)]
pub(super) struct MeshView {
    pub(super) cluster: ClusterId,
    pub(super) trust_domain: TrustDomain,
    pub(super) objects: watch::Receiver<Option<Arc<MeshObjects>>>,
    pub(super) source: watch::Receiver<Arc<SourceState>>,
    pub(super) root: RootNamespaces,
    pub(super) outbound: OutboundTrafficPolicy,
    pub(super) config: watch::Sender<Option<Arc<MeshConfig>>>,
    /// The last result of [`MeshView::services`], with the objects that it depends on.
    pub(super) services: (MeshObjects, Table<PeerAuthentication>, MeshConfig),
    pub(super) routing: RoutingRules,
    pub(super) ingresses: watch::Receiver<Arc<Ingresses>>,
    pub(super) authorizers: Arc<BTreeMap<String, Authorizer>>,
    pub(super) shared_policies: watch::Receiver<SharedPolicies>,
    pub(super) token_keys: watch::Receiver<TokenKeys>,
    /// Namespaces with sidecars or Gateways.
    pub(super) namespaces: watch::Sender<BTreeSet<Namespace>>,
}

impl MeshView {
    pub(super) async fn run(mut self, drain: DrainWatcher) {
        loop {
            let objects = self.objects.borrow_and_update().clone();
            let source = Arc::clone(&self.source.borrow_and_update());
            let keys = Arc::clone(&self.token_keys.borrow_and_update());
            // Without the policies, pods would accept what they must refuse. Without the keys, they would refuse valid tokens.
            let has_keys = || token_keys::urls(&source).iter().all(|url| keys.contains_key(url));
            let shared = self.shared_policies.borrow_and_update().clone();
            let is_complete = source.loaded && (self.config.borrow().is_some() || has_keys());
            if let Some((objects, shared)) = objects.zip(shared).filter(|_| is_complete) {
                let ingresses = Arc::clone(&self.ingresses.borrow_and_update());
                let mut access = SecurityPolicies {
                    authorizers: Arc::clone(&self.authorizers),
                    token_keys: keys,
                    shared: shared.as_ref().clone(),
                    ..mesh::access_policies(&source.objects, &self.root)
                };
                if let Some(last) = self.config.borrow().as_ref() {
                    access.wait_for_keys(&last.access);
                }
                let config = self.config(&objects, &source, &ingresses, access);
                self.config.send_if_modified(|last| {
                    let changed = last.as_deref() != Some(&config);
                    if changed {
                        *last = Some(Arc::new(config));
                    }
                    changed
                });
                let of_gateways = ingresses.gateways.keys().filter_map(|key| key.namespace.parse().ok());
                let of_pods = objects.pods.values().map(|pod| pod.namespace.clone());
                let namespaces = of_pods.chain(of_gateways).collect();
                self.namespaces.send_if_modified(|last| std::mem::replace(last, namespaces) != *last);
            }
            tokio::select! {
                Ok(()) = self.objects.changed() => {}
                Ok(()) = self.source.changed() => {}
                Ok(()) = self.ingresses.changed() => {}
                Ok(()) = self.token_keys.changed() => {}
                Ok(()) = self.shared_policies.changed() => {}
                () = drain.wait() => return,
            }
        }
    }

    fn config(
        &mut self,
        objects: &MeshObjects,
        source: &SourceState,
        ingresses: &Ingresses,
        access: SecurityPolicies,
    ) -> MeshConfig {
        let policies = &source.objects.peer_authentications;
        let (last, last_policies, _) = &self.services;
        // A changed rule must not wait until all endpoints are converted again.
        if last.services != objects.services
            || last.pods != objects.pods
            || last.zones != objects.zones
            || last_policies != policies
        {
            self.services = (objects.clone(), policies.clone(), self.services(objects, policies));
        }
        let gateway = |(key, gateway): (&ObjectKey, &PlannedGateway)| {
            let account = format!("{}/{}", key.namespace, resource_name(&key.name));
            let (target, ingress) = mesh::gateway_with_policies(key, gateway, &access, &self.trust_domain);
            ((account.clone(), target), (account, ingress))
        };
        let (gateway_targets, accepted) = ingresses.gateways.iter().map(gateway).unzip();
        MeshConfig {
            routing: self.routing.update(&source.objects, &self.root),
            access: Arc::new(access),
            gateway_targets,
            ingresses: accepted,
            are_ingresses_pending: ingresses.is_pending,
            udp: if ingresses.gateways.is_empty() { BTreeMap::new() } else { mesh::udp_ports(objects) },
            ..self.services.2.clone()
        }
    }

    /// The part of the configuration about Services and pods.
    fn services(&self, objects: &MeshObjects, policies: &Table<PeerAuthentication>) -> MeshConfig {
        let policies = PeerPolicies::new(policies, &self.root);
        let hinted = objects.services.iter().filter(|(_, service)| !service.hints.is_empty());
        let peers = Peers::new(objects, &policies, &self.trust_domain);
        MeshConfig {
            ports: mesh::ports(objects, &peers, &self.cluster),
            pods: peers.0,
            sidecars: mesh::sidecar_pods(objects, &policies),
            hints: hinted.map(|(id, service)| (id.clone(), service.hints.clone())).collect(),
            outbound: self.outbound,
            ..MeshConfig::default()
        }
    }
}
