//! The filter chain for each destination of a sidecar.

use std::borrow::Cow;
use std::collections::{BTreeMap, BTreeSet};
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr};

use agent_data_plane::sidecars::OutboundTrafficPolicy;
use agent_envoy_api::envoy::config::listener::v3::FilterChain;
use agent_ir::{ClientView, EgressScope, ExternalPort, Ir, Proxy};
use agent_policy::{Hostname, Resolution, TcpTimeouts};
use federation_model::AppProtocol;

use super::destination::{ChainSelection, HTTP, IMPORTED_TCP, TCP, Unknown};
use super::{capture, external, timeouts};
use crate::open_connections::calls::CalledPort;
use crate::open_connections::chains::PortChains;

const ALL_ADDRESSES: [(IpAddr, u8); 2] = [
    (IpAddr::V4(Ipv4Addr::UNSPECIFIED), 0),
    (IpAddr::V6(Ipv6Addr::UNSPECIFIED), 0),
];

pub(super) fn addresses(port: &ExternalPort) -> impl Iterator<Item = SocketAddr> {
    port.backends
        .iter()
        .flat_map(|backend| &backend.port.vip)
        .map(|address| SocketAddr::new(*address, port.port.number.get()))
}

/// Whether several hosts have the addresses of an HTTP port, so that the `Host` header must select
/// one.
pub(super) fn selects_by_host(port: &ExternalPort) -> bool {
    port.port.app != AppProtocol::Tcp && port.host.entry.hosts.len() > 1
}

/// The filter chains for the addresses of services, and for ports of other addresses. An earlier
/// one of `external` takes precedence.
pub(super) fn destinations(
    ir: &Ir,
    view: ClientView<'_>,
    scope: &EgressScope,
    external: &[&ExternalPort],
) -> (Vec<(SocketAddr, ChainSelection)>, Unknown) {
    let mut known = BTreeMap::new();

    let mut unknown = Unknown::default();
    for (id, app, entry) in ir
        .catalog
        .ports()
        .filter(|(id, ..)| scope.includes(id, &id.port.service.namespace))
    {
        let selection = select(
            app,
            entry.spans_clusters,
            timeouts::of_port(view, &id),
            &mut unknown,
        );

        let address = |address: &IpAddr| SocketAddr::new(*address, id.port.port.get());
        known.extend(
            entry
                .addresses
                .iter()
                .map(address)
                .map(|address| (address, selection.clone())),
        );
    }

    for backend in view
        .backends()
        .filter(|backend| backend.policy.tcp_timeouts != TcpTimeouts::default())
    {
        if let Some(pod) = backend.pod() {
            let selection = select(
                AppProtocol::Undeclared,
                false,
                backend.policy.tcp_timeouts,
                &mut unknown,
            );

            known
                .entry(SocketAddr::new(pod, backend.id.port.port.get()))
                .or_insert(selection);
        }
    }

    for external in external {
        let selection = select_external(view, scope, external, &mut unknown);
        for address in addresses(external) {
            known.entry(address).or_insert_with(|| selection.clone());
        }
    }

    (known.into_iter().collect(), unknown)
}

/// The chain for the addresses of an external port. Adds the port to `unknown`, which selects the
/// chain for other addresses.
fn select_external(
    view: ClientView<'_>,
    scope: &EgressScope,
    external: &ExternalPort,
    unknown: &mut Unknown,
) -> ChainSelection {
    let ExternalPort { id, host, port, .. } = external;
    let number = port.number.get();
    let mut selection = select(port.app, false, timeouts::of_port(view, id), unknown);
    let has_routes = scope.streams(external).next().is_some();

    if port.app != AppProtocol::Tcp {
        unknown.http.insert(number);
        if selects_by_host(external) {
            selection = ChainSelection::Declared(external::HTTP.into());
        }
    } else if port.tls {
        unknown.tls.insert(number);
        if has_routes {
            selection = ChainSelection::Declared(external::TLS.into());
        }
    } else if let Some(chain) = tcp_chain(view, scope, external) {
        let ranges = if host.entry.addresses.is_empty() {
            ALL_ADDRESSES.as_slice()
        } else {
            &host.entry.addresses
        };

        for range in ranges {
            unknown
                .ranges
                .entry(number)
                .or_default()
                .entry(*range)
                .or_insert_with(|| chain.name.clone());
        }

        if has_routes {
            selection = ChainSelection::Declared(chain.name.clone().into());
        }

        unknown.chains.insert(chain.name.clone(), chain);
    }

    selection
}

/// The chains for the addresses of a service port. Adds the chain for its timeouts to `unknown`.
fn select(
    app: AppProtocol,
    spans_clusters: bool,
    timeouts: TcpTimeouts,
    unknown: &mut Unknown,
) -> ChainSelection {
    let mut tcp = |base: &'static str| {
        if timeouts == TcpTimeouts::default() {
            return Cow::Borrowed(base);
        }

        let chain = capture::tcp_chain(base, timeouts);
        Cow::Owned(
            unknown
                .chains
                .entry(chain.name.clone())
                .or_insert(chain)
                .name
                .clone(),
        )
    };

    match app {
        AppProtocol::Http | AppProtocol::Http2 => ChainSelection::Declared(HTTP.into()),
        AppProtocol::Tcp => ChainSelection::Declared(tcp(TCP)),
        AppProtocol::Undeclared if spans_clusters => ChainSelection::Detected(tcp(IMPORTED_TCP)),
        AppProtocol::Undeclared => ChainSelection::Detected(tcp(TCP)),
    }
}

/// The chains of a sidecar for a port. A promotion replaces its own chain by itself.
pub(crate) fn port_chains(proxy: Proxy<'_>, called: &CalledPort) -> PortChains {
    let catalog = &proxy.ir.catalog;
    let mut ids = catalog.ports_of(&called.port.service);
    let id = ids.find(|id| id.domain == called.domain && id.port == called.port);
    let entry = catalog.get(called.domain, &called.port.service);
    let app = entry.and_then(|entry| entry.tcp.get(&called.port.port));
    let (Some(id), Some(entry), Some(&app)) = (id, entry, app) else {
        return PortChains::default();
    };

    let name = |timeouts| chain_name(app, entry.spans_clusters, timeouts);
    let timeouts = timeouts::of_port(proxy.view(), &id);
    let earlier = TcpTimeouts {
        while_active: None,
        ..timeouts
    };

    let mut chains = PortChains::default();
    chains.earlier.insert(name(earlier));
    chains.others.insert(name(timeouts));
    if app == AppProtocol::Undeclared {
        chains.others.insert(HTTP.to_owned());
    }
    chains
}

/// The chains of a sidecar for the address of a pod.
pub(crate) fn pod_chains(view: ClientView<'_>, pod: SocketAddr) -> BTreeSet<String> {
    let of_headless_services = view
        .backends()
        .filter(|it| it.pod() == Some(pod.ip()) && it.id.port.port.get() == pod.port())
        .map(|it| chain_name(AppProtocol::Undeclared, false, it.policy.tcp_timeouts));

    of_headless_services
        .chain([HTTP, TCP].map(str::to_owned))
        .collect()
}

/// The chain that [`select`] names, apart from the one for detected HTTP.
fn chain_name(app: AppProtocol, spans_clusters: bool, timeouts: TcpTimeouts) -> String {
    match select(app, spans_clusters, timeouts, &mut Unknown::default()) {
        ChainSelection::Declared(name) | ChainSelection::Detected(name) => name.into_owned(),
    }
}

/// `None` if the default chain has the same effect. Connections for other hosts on the same port
/// then keep their destination.
fn tcp_chain(
    view: ClientView<'_>,
    scope: &EgressScope,
    port: &ExternalPort,
) -> Option<FilterChain> {
    let entry = &port.host.entry;
    let is_transparent = scope.is_transparent(port);
    let keeps_address = is_transparent && entry.resolution == Resolution::Original;
    let has_ranges =
        entry.addresses.is_empty() || entry.single_addresses().count() < entry.addresses.len();

    match scope.outbound {
        _ if !has_ranges && scope.streams(port).next().is_none() => None,
        OutboundTrafficPolicy::AllowAny
            if keeps_address || (is_transparent && entry.addresses.is_empty()) =>
        {
            None
        }
        OutboundTrafficPolicy::RegistryOnly if keeps_address => {
            Some(capture::to_others(OutboundTrafficPolicy::AllowAny))
        }
        _ => Some(external::chain(
            view,
            port,
            scope.streams(port).find(|route| route.sni.is_none()),
        )),
    }
}

/// The chains for TLS by server name and port.
pub(super) fn tls_chains<'a>(
    view: ClientView<'_>,
    scope: &EgressScope,
    ports: &[&'a ExternalPort],
) -> BTreeMap<(&'a Hostname, u16), FilterChain> {
    let mut chains = BTreeMap::new();
    for port in ports.iter().filter(|port| port.port.tls) {
        let host = &port.host.host;
        let number = port.port.number.get();
        let mut own = BTreeMap::new();

        for route in scope.streams(port).map(Some).chain([None]) {
            let name = host.common(route.and_then(|route| route.sni.as_ref()).unwrap_or(host));
            own.extend(
                name.filter(|name| !own.contains_key(name))
                    .map(|name| (name, external::chain(view, port, route))),
            );
        }

        // The routes of a wildcard do not replace the ServiceEntry of a single host.
        own.retain(|name, _| *name == host || !chains.contains_key(&(*name, number)));
        chains.extend(own.into_iter().map(|(name, chain)| ((name, number), chain)));
    }

    chains
}
