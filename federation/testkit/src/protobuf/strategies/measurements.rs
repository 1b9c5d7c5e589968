//! Strategies for the reports of agents.

use std::num::NonZeroU16;
use std::sync::Arc;

use federation_health::FailureKind;
use federation_health::diagnostics::{CaIssuer, LocalName, PortMapping};
use federation_health::measurements::{
    AgentReplica, GatewayState, LinkSample, Measurements, ProxyState, RouteRule,
};
use federation_health::{Diagnostics, IgnoredResource};
use federation_model::link_traffic::LinkCounters;
use federation_model::traffic::{Latencies, TrafficReport, TrafficStats};
use federation_model::*;
use proptest::collection::{btree_map, btree_set, vec};
use proptest::option;
use proptest::prelude::*;

use super::{drain_scope, failover_inputs, label, rate, service_id};

fn call_stats() -> impl Strategy<Value = TrafficStats> {
    (
        any::<[u32; 5]>(),
        any::<[u64; 2]>(),
        vec((any::<u8>(), 1..9_u32), 0..4),
    )
        .prop_map(
            |(
                [
                    connections,
                    failed_connections,
                    requests,
                    failed_requests,
                    failed_attempts,
                ],
                [sent, received],
                buckets,
            )| {
                TrafficStats {
                    connections,
                    failed_connections,
                    requests,
                    failed_requests,
                    opaque_connections: if requests > 0 {
                        [connections / 2, failed_connections / 2]
                    } else {
                        [0; 2]
                    },
                    failed_attempts,
                    trials: connections / 3,
                    failed_trials: failed_connections / 3,
                    open_ms: sent / 2,
                    unresolved: failed_attempts / 2,
                    bytes_sent: sent,
                    bytes_received: received,
                    latencies: Latencies::from_buckets(buckets),
                }
            },
        )
}

pub fn measurements() -> impl Strategy<Value = Measurements> {
    let gateway =
        (any::<bool>(), vec("[a-z]{1,9}", 0..3)).prop_map(|(connected, problems)| GatewayState {
            version: "1".to_owned(),
            connected,
            problems,
        });

    let calls = btree_map((service_id(), option::of(label())), call_stats(), 0..4);
    let gateways = btree_map("[a-z]{1,9}", gateway, 0..3);

    let link = (
        any::<bool>(),
        option::of([1..9_u32, 1..9_u32, 1..9_u32]),
        any::<[u64; 2]>(),
    )
        .prop_map(
            |(reachable, round_trip_micros, [probes, lost])| LinkSample {
                reachable,
                round_trip_micros,
                min_micros: round_trip_micros.map(|[p50, ..]| p50),
                age_ms: round_trip_micros.map(|[_, p90, _]| p90),
                loss_percent: 5,
                probes,
                lost,
                last_minute: LinkCounters {
                    sent_bytes: 4,
                    received_bytes: 3,
                    sent_segments: 2,
                    retransmitted_segments: 1,
                },
            },
        );

    let links = btree_map(label(), link, 0..3);
    let failing = btree_map((service_id(), label()), any::<u64>(), 0..3);

    let proxy =
        (any::<u64>(), option::of("[a-z]{1,9}")).prop_map(|(connected_ms, problem)| ProxyState {
            connected_ms,
            problem,
        });

    let texts = ["[a-z]{0,9}", "[a-z]{0,9}", "[a-z]{0,9}", "[a-z]{0,9}"];
    let rule = texts.prop_map(|[source, clients, conditions, action]| RouteRule {
        source,
        clients,
        conditions,
        action,
    });

    let rules = btree_map((service_id(), any::<NonZeroU16>()), vec(rule, 1..3), 0..3);
    let proxies = (
        btree_map("[a-z]{1,9}", proxy, 0..3),
        btree_set("[a-z]{1,9}", 0..3),
        rules,
    );

    let load = (
        btree_map(service_id(), rate(), 0..3),
        btree_map(drain_scope(), any::<u32>(), 0..3),
    );

    (
        failover_inputs(),
        (gateways, proxies),
        (calls, failing),
        links,
        any::<[u32; 2]>(),
        load,
    )
        .prop_map(
            |(
                inputs,
                (gateways, proxies),
                (calls, failing_targets),
                links,
                [envoys, interval_ms],
                load,
            )| {
                let edge = testing::edge("demo/a@east", "b.demo.svc.cluster.local", "@west");
                Measurements {
                    traffic: TrafficReport {
                        interval_ms,
                        edges: calls
                            .values()
                            .map(|stats| (edge.clone().into(), stats.clone()))
                            .collect(),
                        imports: calls,
                        is_truncated: envoys % 2 == 0,
                    },
                    links,
                    version: "2".to_owned(),
                    agents: [(
                        "a".to_owned(),
                        AgentReplica {
                            version: "3".to_owned(),
                            is_leader: true,
                            envoys,
                        },
                    )]
                    .into(),
                    inputs: Arc::new(inputs),
                    gateways,
                    envoys,
                    failing_targets,
                    proxies: proxies.0,
                    failures: [(FailureKind::WritesRejected, vec!["quota".to_owned()])].into(),
                    certificates: [(CertificateKind::Envoy, Lifetime::UNLIMITED)].into(),
                    clock_offset_ms: Some(-7),
                    diagnostics: diagnostics(),
                    policy_problems: proxies.1.iter().rev().cloned().collect(),
                    pods_without_sidecar: proxies.1,
                    access: [("demo/a".parse().unwrap(), vec![RouteRule::default()])].into(),
                    rules: proxies.2,
                    demand: load.0,
                    drained_connections: load.1,
                }
            },
        )
}

fn diagnostics() -> Diagnostics {
    let mapping = PortMapping {
        port: NonZeroU16::MIN,
        target: NonZeroU16::MAX,
    };

    Diagnostics {
        ignored: vec![IgnoredResource {
            cause: "is unknown".to_owned(),
            services: vec!["demo/*".parse().unwrap()],
            is_unresolved: true,
            ..IgnoredResource::default()
        }],
        missing_namespaces: ["shop".parse().unwrap()].into(),
        target_ports: [("demo/a".parse().unwrap(), [mapping].into())].into(),
        denials: [(
            ("demo/a".parse().unwrap(), "east".parse().unwrap()),
            "demo/deny".to_owned(),
        )]
        .into(),
        export_notes: vec![federation_health::diagnostics::ExportNote {
            service: "demo/a".parse().unwrap(),
            text: "has no pod".to_owned(),
            next_step: Some("add one".to_owned()),
        }],
        local_names: [
            ("demo/a".parse().unwrap(), LocalName::LocalPods),
            ("demo/b".parse().unwrap(), LocalName::OtherClusters),
            ("demo/c".parse().unwrap(), LocalName::Unavailable),
            (
                "demo/d".parse().unwrap(),
                LocalName::Unsupported("it is headless".to_owned()),
            ),
        ]
        .into(),
        lacks_recovery_secret: true,
        ca_issuer: Some(CaIssuer {
            root: "O=lab".to_owned(),
            name_constraints: Some("permits DNS:svc".to_owned()),
            ..CaIssuer::default()
        }),
    }
}
