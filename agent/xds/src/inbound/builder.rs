//! Shares inbound listeners between pods with the same settings.

use std::collections::BTreeSet;
use std::net::{IpAddr, SocketAddr};
use std::sync::{Arc, LazyLock};

use agent_ir::memo::Cache;
use agent_ir::{Proxy, Workload};
use agent_policy::HttpSettings;

use super::{Forwards, LISTENER, ListenerInput, grpc_web, late_detection, listener};
use crate::node::{NodeInfo, NodeMeta};
use crate::outbound::capture;
use crate::resource::{Resource, ResourceSet, ResourceType, Snapshot};

static LATE_LISTENER: LazyLock<ResourceSet> = LazyLock::new(|| late_listener(false));
static LATE_LISTENER_TO_CLIENT: LazyLock<ResourceSet> = LazyLock::new(|| late_listener(true));
static LATE_CLUSTER: LazyLock<ResourceSet> = LazyLock::new(|| {
    [(
        late_detection::NAME.to_owned(),
        Resource::new(&late_detection::cluster()),
    )]
    .into()
});

/// The listeners that pods have needed so far.
#[derive(Debug, Default)]
pub(crate) struct InboundBuilder(Cache<HttpSettings, ListenerInput, ResourceSet>);

impl InboundBuilder {
    /// Adds the listener of a pod, and the limits of its Sidecar resource. An unknown pod accepts
    /// only mTLS.
    ///
    /// `has_late_chains` stays true: removing the chains would close their connections, only
    /// because the pod has left a Service.
    pub(crate) fn add(
        &mut self,
        proxy: Proxy<'_>,
        pod: Option<&Arc<Workload>>,
        node: &NodeInfo,
        ipv6: bool,
        has_late_chains: &mut bool,
        snapshot: &mut Snapshot,
    ) {
        let mut protocols = pod.map(|pod| pod.protocols.clone()).unwrap_or_default();

        let mut forwards = Forwards {
            to_client: node.keeps_client_address,
            ..Forwards::default()
        };
        if let Some((_, sidecar)) = proxy.view().sidecar() {
            for (port, listener) in &sidecar.ingress {
                protocols.insert(*port, listener.app);
                forwards.by_port.extend(
                    listener
                        .endpoint
                        .map(|to| (*port, with_pod_address(to, &node.meta))),
                );
            }

            if let Some(limits) = &sidecar.inbound_limits {
                let cluster = capture::application(limits);
                snapshot
                    .resources_mut(ResourceType::Cluster)
                    .offer([(cluster.name.clone(), Resource::new(&cluster))].into());
            }
        }

        let late = pod
            .map(|pod| late_detection::ports(pod, &protocols))
            .unwrap_or_default();
        *has_late_chains |= !late.is_empty();

        if *has_late_chains {
            let listener = if forwards.to_client {
                &LATE_LISTENER_TO_CLIENT
            } else {
                &LATE_LISTENER
            };
            snapshot.add(ResourceType::Listener, ResourceSet::clone(listener));
            snapshot.add(ResourceType::Cluster, LATE_CLUSTER.clone());
        }

        let settings = proxy.ir.policies.all.http;
        let grpc_web = match pod {
            Some(pod) if settings.behavior.translates_grpc_web => grpc_web::ports(pod, &protocols),
            _ => BTreeSet::new(),
        };

        if !grpc_web.is_empty() {
            let limits = proxy
                .view()
                .sidecar()
                .and_then(|(_, sidecar)| sidecar.inbound_limits.clone());
            let cluster = grpc_web::cluster(&limits.unwrap_or_default());
            snapshot.add(
                ResourceType::Cluster,
                [(cluster.name.clone(), Resource::new(&cluster))].into(),
            );
        }

        let checks = proxy.checks();
        let key = ListenerInput {
            mtls_required: checks.mtls_required,
            http_required: checks.http_required,
            protocols,
            late: has_late_chains.then_some(late),
            grpc_web,
            forwards,
            has_ipv6: ipv6,
        };

        let listener = self.0.get(settings, key, |input| {
            [(
                LISTENER.to_owned(),
                Resource::new(&listener(input, settings)),
            )]
            .into()
        });
        snapshot.add(ResourceType::Listener, ResourceSet::clone(&listener));
    }
}

fn late_listener(to_client: bool) -> ResourceSet {
    let listener = Resource::new(&late_detection::listener(to_client));
    [(late_detection::NAME.to_owned(), listener)].into()
}

/// The unspecified address stands for that of the pod.
fn with_pod_address(to: SocketAddr, node: &NodeMeta) -> SocketAddr {
    let mut addresses = node
        .pod_ips
        .iter()
        .flat_map(|all| all.split(','))
        .filter_map(|text| text.parse::<IpAddr>().ok());

    match addresses.find(|own| own.is_ipv4() == to.is_ipv4()) {
        Some(own) if to.ip().is_unspecified() => SocketAddr::new(own, to.port()),
        _ => to,
    }
}
