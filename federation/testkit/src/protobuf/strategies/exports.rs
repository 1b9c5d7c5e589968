//! Strategies for exports.

use federation_model::active_cluster::ActiveCluster;
use federation_model::endpoint::TargetPort;
use federation_model::endpoint_list::{EndpointClass, EndpointState, ListedEndpoint};
use federation_model::export::{
    InternalTrafficPolicy, Locality, Protocol, SessionAffinity, SharedPolicy, SharedRoute,
};
use federation_model::*;
use proptest::collection::{btree_map, btree_set, vec};
use proptest::option;
use proptest::prelude::*;
use std::collections::{BTreeMap, BTreeSet};
use std::num::NonZeroU16;
use std::sync::Arc;

use super::{ip, label, port, rate, service_id, spiffe_id, topology};

/// Ports with unique names and numbers. A single port may be unnamed.
fn ports() -> impl Strategy<Value = Vec<ServicePort>> {
    let app = || option::of("[a-z./]{1,20}");
    let protocol = || {
        prop_oneof![
            Just(Protocol::Tcp),
            Just(Protocol::Udp),
            Just(Protocol::Sctp)
        ]
    };

    let named = (
        btree_set(label(), 0..5),
        btree_set((protocol(), port()), 5),
        vec(app(), 5),
    )
        .prop_map(|(names, numbers, apps): (BTreeSet<PortName>, _, _)| {
            let all = names.into_iter().zip(numbers).zip(apps);
            all.map(|((name, (protocol, port)), app_protocol)| ServicePort {
                name: Some(name),
                protocol,
                app_protocol,
                port,
            })
            .collect()
        });

    let unnamed = (protocol(), app(), port()).prop_map(|(protocol, app_protocol, port)| {
        vec![ServicePort {
            name: None,
            protocol,
            app_protocol,
            port,
        }]
    });
    prop_oneof![4 => named, 1 => unnamed]
}

pub fn scope() -> impl Strategy<Value = ExportScope> {
    prop_oneof![
        Just(ExportScope::All),
        btree_set(label(), 0..4).prop_map(ExportScope::Clusters)
    ]
}

fn mtls() -> impl Strategy<Value = MtlsMode> {
    prop_oneof![
        Just(MtlsMode::Gateway),
        btree_set(spiffe_id(), 0..4).prop_map(|identities| MtlsMode::EndToEnd { identities }),
    ]
}

fn locality() -> impl Strategy<Value = Locality> {
    (option::of(topology()), any::<u32>(), any::<u32>()).prop_map(|(zone, a, b)| Locality {
        zone,
        ready: a.min(b),
        total: a.max(b),
    })
}

fn endpoint() -> impl Strategy<Value = Endpoint> {
    (
        ip(),
        option::of(label()),
        option::of(topology()),
        any::<bool>(),
    )
        .prop_map(|(address, hostname, zone, ready)| Endpoint {
            address,
            hostname,
            zone,
            ready,
            vip_service: ready.then(|| "pod".parse().unwrap()),
            target_ports: Vec::from_iter(address.is_ipv4().then_some(TargetPort {
                protocol: Protocol::Udp,
                port: NonZeroU16::MIN,
                target: NonZeroU16::MAX,
            })),
        })
}

fn endpoint_list() -> impl Strategy<Value = EndpointList> {
    let state = prop::sample::select(
        &[
            EndpointState::Ready,
            EndpointState::Terminating,
            EndpointState::NotReady,
        ][..],
    );

    let class = (
        option::of(spiffe_id()),
        metadata(),
        btree_set(any::<NonZeroU16>(), 0..3),
    )
        .prop_map(|(identity, labels, ports)| {
            Arc::new(EndpointClass {
                identity,
                labels,
                ports,
            })
        });

    let endpoint = (state, option::of(topology()), option::of(label()), class).prop_map(
        |(state, zone, hostname, class)| ListedEndpoint {
            state,
            zone,
            hostname,
            class,
        },
    );
    btree_map(any::<u64>().prop_map(EndpointId), endpoint, 0..4).prop_map(EndpointList::from_iter)
}

fn metadata() -> impl Strategy<Value = BTreeMap<String, String>> {
    btree_map("[a-z./]{1,30}", "[ -~]{0,63}", 0..4)
}

fn session_affinity() -> impl Strategy<Value = SessionAffinity> {
    prop_oneof![
        Just(SessionAffinity::None),
        any::<u32>().prop_map(|timeout_seconds| SessionAffinity::ClientIp { timeout_seconds }),
    ]
}

type Behavior = (InternalTrafficPolicy, Option<String>, BTreeSet<IpFamily>);

fn behavior() -> impl Strategy<Value = Behavior> {
    let policy = prop_oneof![
        Just(InternalTrafficPolicy::Cluster),
        Just(InternalTrafficPolicy::Local)
    ];

    let family = prop_oneof![Just(IpFamily::IPv4), Just(IpFamily::IPv6)];
    (
        policy,
        option::of("[a-zA-Z./]{1,30}"),
        btree_set(family, 0..=2),
    )
}

pub(super) fn recovery() -> impl Strategy<Value = Recovery> {
    prop_oneof![
        Just(Recovery::Stable),
        any::<u64>().prop_map(|at| Recovery::Down {
            since: UnixMillis(at)
        }),
        any::<u64>().prop_map(|at| Recovery::Recovered {
            since: UnixMillis(at)
        }),
    ]
}

pub fn export() -> impl Strategy<Value = Export> {
    let identity = (
        label(),
        service_id(),
        any::<u64>(),
        any::<u64>(),
        option::of(rate()),
    );

    let kind = prop_oneof![Just(ExportKind::ClusterSetIp), Just(ExportKind::Headless)];
    let content = (
        kind,
        ports(),
        session_affinity(),
        behavior(),
        metadata(),
        metadata(),
        scope(),
        mtls(),
    );

    (
        identity,
        content,
        vec(locality(), 0..4),
        vec(endpoint(), 0..6),
        option::of(endpoint_list()),
        recovery(),
    )
        .prop_map(
            |(
                (cluster, service, first_seen, generation, capacity),
                content,
                localities,
                endpoints,
                endpoint_list,
                recovery,
            )| {
                let (kind, ports, session_affinity, behavior, labels, annotations, scope, mtls) =
                    content;
                let (internal_traffic_policy, traffic_distribution, ip_families) = behavior;

                Export {
                    is_terminating: generation % 3 == 0,
                    active: (generation % 2 == 0).then(|| ActiveCluster {
                        term: first_seen,
                        cluster: "south".parse().unwrap(),
                    }),
                    cluster,
                    service,
                    first_seen: UnixMillis(first_seen),
                    generation: Generation(generation),
                    kind,
                    ports,
                    session_affinity,
                    internal_traffic_policy,
                    traffic_distribution,
                    ip_families,
                    labels,
                    annotations,
                    scope,
                    mtls,
                    localities,
                    endpoints,
                    endpoint_list,
                    policies: vec![SharedPolicy {
                        name: "a".to_owned(),
                        spec: "{}".to_owned(),
                    }],
                    routes: vec![SharedRoute {
                        kind: "HTTPRoute".to_owned(),
                        name: "a".to_owned(),
                        spec: "{}".to_owned(),
                    }],
                    recovery,
                    capacity,
                }
            },
        )
}
