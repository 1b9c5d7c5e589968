//! Builds the resources for imported services that all standalone Envoys share. After a configuration change it rebuilds only what is
//! affected.

use std::collections::BTreeMap;
use std::sync::Arc;

use agent_data_plane::{EgressListener, GatewayConfig, ServicePortId};
use federation_model::ClusterId;

use crate::common::listener;
use crate::http::route;
use crate::resource::{ByName, Resource, Resources};
use crate::upstream::{cluster, endpoint};

/// The resources that are the same for all Envoys.
#[derive(Debug, Clone, Default, PartialEq)]
pub(crate) struct Shared {
    pub(crate) clusters: Resources,
    pub(crate) endpoints: Resources,
    pub(crate) routes: Resources,
    /// Listeners of TCP services, without and with a socket on the VIP.
    unbound_listeners: Resources,
    bound_listeners: Resources,
}

impl Shared {
    pub(crate) fn listeners(&self, bind_vips: bool) -> &Resources {
        if bind_vips { &self.bound_listeners } else { &self.unbound_listeners }
    }
}

/// Builds [`Shared`] for successive configurations. The result depends only on the last one.
#[derive(Debug, Default)]
pub(crate) struct SharedBuilder {
    last: Option<(Arc<GatewayConfig>, Arc<Shared>)>,
    ports: BTreeMap<ServicePortId, CachedPort>,
}

/// The resources of one service port, with the settings from which they were built.
#[derive(Debug)]
struct CachedPort {
    settings: EgressListener,
    name: String,
    cluster: Resource,
    endpoints: Resource,
    unbound_listeners: ByName,
    bound_listeners: ByName,
}

/// The resource types that changed since the last configuration. Mostly these are only endpoints.
#[derive(Debug, Clone, Copy)]
struct Changes {
    clusters: bool,
    endpoints: bool,
    routes: bool,
    unbound_listeners: bool,
    bound_listeners: bool,
}

impl Changes {
    fn all(changed: bool) -> Self {
        Self {
            clusters: changed,
            endpoints: changed,
            routes: changed,
            unbound_listeners: changed,
            bound_listeners: changed,
        }
    }

    fn add(&mut self, old: &CachedPort, new: &CachedPort) {
        self.clusters |= old.cluster != new.cluster;
        self.endpoints |= old.endpoints != new.endpoints;
        // Routes depend on everything but the targets.
        let without_targets =
            |port: &CachedPort| EgressListener { groups: Arc::default(), ..port.settings.clone() };
        self.routes |= without_targets(old) != without_targets(new);
        self.unbound_listeners |= old.unbound_listeners != new.unbound_listeners;
        self.bound_listeners |= old.bound_listeners != new.bound_listeners;
    }
}

impl SharedBuilder {
    /// Builds the resources of `config`.
    pub(crate) fn build(&mut self, config: &Arc<GatewayConfig>) -> Arc<Shared> {
        if let Some((last, shared)) = &self.last
            && Arc::ptr_eq(last, config)
        {
            return Arc::clone(shared);
        }
        let ports = || config.egress.keys().filter_map(|id| Some((id, config.proxy_port(id)?)));
        let has_same_ports = self.ports.keys().eq(config.egress.keys());
        let mut changes = Changes::all(self.last.is_none() || !has_same_ports);
        if !has_same_ports {
            self.ports.retain(|id, _| config.egress.contains_key(id));
            for (id, port) in ports() {
                self.ports.entry(id.clone()).or_insert_with(|| CachedPort::new(id, &port, &config.cluster));
            }
        }
        for (cached, (id, port)) in self.ports.values_mut().zip(ports()) {
            if cached.settings != port {
                let new = CachedPort::new(id, &port, &config.cluster);
                changes.add(cached, &new);
                *cached = new;
            }
        }
        let shared = Arc::new(self.assemble(config, changes));
        self.last = Some((Arc::clone(config), Arc::clone(&shared)));
        shared
    }

    fn assemble(&self, config: &GatewayConfig, changes: Changes) -> Shared {
        let empty = Shared::default();
        let old = self.last.as_ref().map_or(&empty, |(_, old)| old);
        let per_port = |changed: bool, old: &Resources, resource: fn(&CachedPort) -> &Resource| {
            let all =
                || self.ports.values().map(|port| (port.name.clone(), resource(port).clone())).collect();
            if changed { old.update_shared(all()) } else { old.clone() }
        };
        let listeners = |changed: bool, old: &Resources, listeners: fn(&CachedPort) -> &ByName| {
            let all = || self.ports.values().flat_map(|port| listeners(port).clone()).collect();
            if changed { old.update_shared(all()) } else { old.clone() }
        };
        Shared {
            clusters: per_port(changes.clusters, &old.clusters, |port| &port.cluster),
            endpoints: per_port(changes.endpoints, &old.endpoints, |port| &port.endpoints),
            unbound_listeners: listeners(changes.unbound_listeners, &old.unbound_listeners, |port| {
                &port.unbound_listeners
            }),
            bound_listeners: listeners(changes.bound_listeners, &old.bound_listeners, |port| {
                &port.bound_listeners
            }),
            routes: if changes.routes { routes(config) } else { old.routes.clone() },
        }
    }
}

impl CachedPort {
    fn new(id: &ServicePortId, port: &EgressListener, local: &ClusterId) -> Self {
        let listeners = |bind| {
            let listeners = listener::tcp(id, port, bind).into_iter();
            listeners.map(|listener| (listener.name.clone(), Resource::new(&listener))).collect()
        };
        Self {
            settings: port.clone(),
            name: id.envoy_cluster(),
            cluster: Resource::new(&cluster::outbound(id, port, local)),
            endpoints: Resource::new(&endpoint::assignment(id.envoy_cluster(), port)),
            unbound_listeners: listeners(false),
            bound_listeners: listeners(true),
        }
    }
}

fn routes(config: &GatewayConfig) -> Resources {
    let routes = route::outbound_http(config);
    Resources::shared([(listener::OUTBOUND_HTTP.to_owned(), Resource::new(&routes))].into())
}
