//! Random configurations of east-west gateways.

use std::collections::{BTreeMap, BTreeSet};
use std::num::NonZeroU16;
use std::sync::Arc;

use agent_data_plane::client_rules::{
    ClientCondition, ClientIdentity, ClientRule, ClientRules, Glob,
};
use agent_data_plane::endpoint_selector::{EndpointTraits, Tag};
use agent_data_plane::{
    DEFAULT_CONNECT_TIMEOUT, EgressListener, ExpectedPeer, ExportedPort, GatewayConfig,
    GatewayPaths, ReverseCluster, ServicePortId, Target, TargetGroup, Trust, Via,
};
use federation_model::{AppProtocol, *};
use proptest::collection::{btree_map, btree_set, vec};
use proptest::option;
use proptest::prelude::*;

use federation_testkit::protobuf::strategies::{
    bundle, ip, label, port, scope, service_id, socket_address, spiffe_id, trust_domain,
};

fn service_port() -> impl Strategy<Value = ServicePortId> {
    (service_id(), port()).prop_map(|(service, port)| ServicePortId { service, port })
}

fn client_rule() -> impl Strategy<Value = ClientRule> {
    let glob = || {
        (label(), 0..4).prop_map(|(text, kind)| match kind {
            0 => Glob::Exact(text),
            1 => Glob::Prefix(text),
            2 => Glob::Suffix(text),
            _ => Glob::Any,
        })
    };

    let identity = prop_oneof![
        glob().prop_map(ClientIdentity::Principal),
        glob().prop_map(ClientIdentity::Namespace),
        (label(), label())
            .prop_map(|(namespace, name)| ClientIdentity::Account { namespace, name }),
    ];

    let condition =
        (vec(identity, 0..3), any::<bool>()).prop_map(|(clients, is_negated)| ClientCondition {
            clients,
            is_negated,
        });
    vec(condition, 0..3)
}

fn ingress_route() -> impl Strategy<Value = ExportedPort> {
    let clients = (
        vec(client_rule(), 0..3),
        vec(vec(client_rule(), 0..3), 0..3),
    )
        .prop_map(|(deny, allow)| ClientRules {
            deny_policies: vec!["demo/deny".to_owned(); deny.len()],
            allow_policies: vec!["demo/allow".to_owned(); allow.len()],
            deny,
            allow,
        });

    (
        scope(),
        any::<bool>(),
        btree_set(socket_address(), 0..4).prop_map(Arc::new),
        clients,
    )
        .prop_map(|(scope, end_to_end, endpoints, clients)| ExportedPort {
            clients,
            traits: Arc::new(
                endpoints
                    .iter()
                    .map(|address| {
                        (
                            *address,
                            EndpointTraits {
                                id: EndpointId(7),
                                end_to_end,
                                identity: Tag(1),
                                labels: vec![Tag(2)],
                            },
                        )
                    })
                    .collect(),
            ),
            subsets: [("v2".to_owned(), endpoints.as_ref().clone())].into(),
            scope,
            end_to_end,
            endpoints,
            sticky: end_to_end,
            affinity_seconds: std::num::NonZeroU32::new(end_to_end.into()),
            proxy_protocol: false,
        })
}

fn via() -> impl Strategy<Value = Via> {
    let expect = prop_oneof![
        btree_set(spiffe_id(), 0..4).prop_map(ExpectedPeer::OneOf),
        label().prop_map(ExpectedPeer::AnyOfNamespace),
    ];

    let mtls = (service_port(), trust_domain(), expect).prop_map(|(port, trust_domain, expect)| {
        Via::Mtls {
            sni: port.sni(),
            trust_domain,
            expect,
        }
    });
    prop_oneof![Just(Via::Plain), mtls]
}

fn target() -> impl Strategy<Value = Target> {
    (socket_address(), 1..=u32::MAX, label(), via()).prop_map(|(address, weight, cluster, via)| {
        Target {
            address,
            weight,
            cluster,
            via,
        }
    })
}

fn egress_listener() -> impl Strategy<Value = EgressListener> {
    let app = prop_oneof![
        Just(AppProtocol::Http),
        Just(AppProtocol::Http2),
        Just(AppProtocol::Tcp),
        Just(AppProtocol::Undeclared)
    ];

    let group = vec(target(), 1..4).prop_map(|targets| TargetGroup { targets });
    let listen_port = option::of(any::<NonZeroU16>());

    (vec(ip(), 0..=2), listen_port, app, vec(group, 0..4)).prop_map(
        |(vip, listen_port, app, groups)| {
            let connect_timeout = DEFAULT_CONNECT_TIMEOUT;
            let sticky = app == AppProtocol::Http;
            EgressListener {
                vip,
                listen_port,
                app,
                active_cluster: sticky.then(|| "west".parse().unwrap()),
                connect_timeout,
                sticky,
                affinity_seconds: std::num::NonZeroU32::new(sticky.into()),
                groups: groups.into(),
            }
        },
    )
}

fn paths() -> GatewayPaths {
    let [shop, south] = ["shop", "south"].map(|id| id.parse::<ClusterId>().unwrap());
    let address = "192.0.2.2:15443".parse().unwrap();
    GatewayPaths {
        internal_addresses: ["10.0.0.1:15444".parse().unwrap()].into(),
        reverse_to: [(south.clone(), [address].into())].into(),
        reverse_from: [ReverseCluster::entry(shop.clone(), true)].into(),
        relay_addresses: [(shop, [(address, south)].into())].into(),
        uses_http_proxy: true,
    }
}

pub(crate) fn gateway_config() -> impl Strategy<Value = GatewayConfig> {
    let bundles = vec(bundle(), 0..4).prop_map(|bundles| {
        bundles
            .into_iter()
            .map(|b| (b.trust_domain.clone(), b))
            .collect()
    });

    let routes = || {
        (
            btree_map(service_port(), ingress_route(), 0..4),
            btree_map(service_port(), egress_listener(), 0..4),
        )
    };

    let routes = (routes(), routes());

    (
        label(),
        trust_domain(),
        bundles,
        btree_map(trust_domain(), label(), 0..4),
        routes,
    )
        .prop_map(
            |(
                cluster,
                trust_domain,
                bundles,
                cluster_domains,
                ((ingress, egress), (udp_ingress, udp_egress)),
            )| GatewayConfig {
                trust: Trust {
                    cluster,
                    trust_domain,
                    bundles,
                    cluster_domains,
                },
                peers: [(
                    "west".parse().unwrap(),
                    ["192.0.2.1:15443".parse().unwrap()].into(),
                )]
                .into(),
                paths: if egress.is_empty() {
                    GatewayPaths::default()
                } else {
                    paths()
                },
                ingress: ingress.into(),
                egress: egress.into(),
                udp_ingress: udp_ingress.into(),
                udp_egress: udp_egress.into(),
                drains: BTreeMap::new(),
                withheld_endpoints: BTreeSet::new(),
                active_exports: Default::default(),
                clients: Default::default(),
            },
        )
}
