//! `EndToEnd` mode: the Envoy next to a workload terminates mTLS and authorizes clients by their
//! SPIFFE id.

use agent_envoy_api::envoy::config::cluster::v3 as cds;
use agent_envoy_api::envoy::config::core::v3::TrafficDirection;
use agent_envoy_api::envoy::config::listener::v3 as lds;
use agent_envoy_api::envoy::config::rbac::v3 as rbac;
use agent_envoy_api::envoy::extensions::filters::network::rbac::v3::Rbac as RbacFilter;
use agent_envoy_api::envoy::extensions::filters::network::set_filter_state::v3::Config as Gate;
use agent_ir::Clusterset;
use federation_model::AppProtocol;

use crate::common::listener::{after_gate, filter, forward_to, single_chain, tls_chain};
use crate::common::{filter_state, tls};
use crate::inbound::{http_manager, http_proxy};
use crate::node::Inbound;
use crate::security;
use crate::security::gate::{Stage, gate};
use crate::security::{certificate, peers};
use crate::upstream::cluster::{base, disabled_circuit_breakers, protocol, single_endpoint};

/// The listener of a served port. It requires a client certificate from a cluster in the scope of
/// the export, and forwards the connection to the workload. With the protocol of the port in
/// `mesh`, it also enforces policies.
pub(crate) fn listener(
    clusterset: &Clusterset,
    inbound: &Inbound,
    mesh: Option<AppProtocol>,
) -> lds::Listener {
    let trust = &clusterset.trust;
    let scope = clusterset
        .exports
        .get(&inbound.service_port())
        .map(|export| &export.scope);

    let domains = scope.into_iter().flat_map(|scope| trust.domains_in(scope));
    let rules = peers::single_export(trust, scope);
    let name = format!("inbound_{}", inbound.listen);
    let cluster = cluster_name(inbound);
    let gated = gated_cluster_name(inbound);
    let scope_gate = filter_state::set(&Gate {
        on_new_connection: vec![filter_state::cluster_value(&gated)],
        ..gate(Stage::Handshake, [&rules])
    });
    let mut filters = authorize(rules, format!("inbound_{}.", inbound.port));

    let mut behind_gates = |policies: Vec<lds::Filter>, proxy| {
        let address = filter_state::address_if_selected(&gated, inbound.backend);
        filters.extend(
            [scope_gate.clone()]
                .into_iter()
                .chain(policies)
                .chain([address, proxy]),
        );
    };

    match mesh {
        None => {
            let proxy = after_gate(Stage::Handshake, forward_to(&gated, false));
            behind_gates(
                Vec::new(),
                filter("envoy.filters.network.tcp_proxy", &proxy),
            );
        }
        Some(AppProtocol::Http | AppProtocol::Http2) => {
            filters.push(http_proxy(http_manager(
                &cluster,
                true,
                security::http_filters().collect(),
            )));
        }
        Some(_) => behind_gates(
            security::tcp_filters(Stage::Handshake).collect(),
            security::tcp_proxy(Stage::Handshake, forward_to(&gated, false)),
        ),
    }

    let chain = tls_chain(
        if mesh.is_some() { &name } else { "" },
        tls::downstream(domains),
        filters,
    );
    single_chain(name, inbound.listen, TrafficDirection::Inbound, chain)
}

/// Filters that close connections of clients that no rule allows.
fn authorize(rules: rbac::Rbac, stat_prefix: String) -> Vec<lds::Filter> {
    let rbac = RbacFilter {
        rules: Some(rules),
        stat_prefix,
        ..RbacFilter::default()
    };

    certificate::require_identity()
        .into_iter()
        .chain([filter("envoy.filters.network.rbac", &rbac)])
        .collect()
}

/// The clusters that contain the workload. The second one is for connections behind a gate.
///
/// Users write the bootstrap of this Envoy. Without `tcp_proxy_delay_route_selection` there, it
/// selects the cluster before the gates have decided, but the address of an `ORIGINAL_DST` cluster
/// after them.
pub(crate) fn clusters(inbound: &Inbound, mesh: Option<AppProtocol>) -> [cds::Cluster; 2] {
    // Envoy ends the name of a cluster in statistics at the first dot.
    let alt_stat_name = format!("inbound/{}", inbound.service_port());
    let gated = cds::Cluster {
        alt_stat_name: alt_stat_name.clone(),
        lb_policy: cds::cluster::LbPolicy::ClusterProvided.into(),
        circuit_breakers: Some(disabled_circuit_breakers()),
        ..base(
            gated_cluster_name(inbound),
            cds::cluster::DiscoveryType::OriginalDst,
        )
    };

    let direct = cds::Cluster {
        alt_stat_name,
        typed_extension_protocol_options: mesh
            .map(|_| {
                protocol(
                    AppProtocol::Undeclared,
                    crate::upstream::cluster::Path::Direct,
                    &Default::default(),
                )
            })
            .unwrap_or_default(),
        ..single_endpoint(cluster_name(inbound), inbound.backend)
    };

    [direct, gated]
}

fn gated_cluster_name(inbound: &Inbound) -> String {
    format!("inbound|{}|gated|{}", inbound.port, inbound.backend)
}

fn cluster_name(inbound: &Inbound) -> String {
    format!("inbound|{}||{}", inbound.port, inbound.backend)
}
