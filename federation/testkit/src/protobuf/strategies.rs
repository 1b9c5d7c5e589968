//! Proptest strategies for all model types that are sent.

mod exports;
mod measurements;

use std::net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr};
use std::num::NonZeroU16;
use std::sync::Arc;

use federation_api::convert::capacity::Rooms;
use federation_api::convert::drain::ActiveDrain;
use federation_model::ClusterGrant;
use federation_model::bundle::CaCertificate;
use federation_model::capacity::Utilization;
use federation_model::command::Registration;
use federation_model::failover_inputs::RoutedSubset;
use federation_model::global_host::{HostGrant, IngressHost};
use federation_model::link::{Link, Percentiles};
use federation_model::policy::{Order, Scope};
use federation_model::recovery::RampUp;
use federation_model::rotation::{Progress, RotationTarget, Step};
use federation_model::*;
use proptest::collection::{btree_map, btree_set, vec};
use proptest::option;
use proptest::prelude::*;

use self::exports::recovery;
pub use self::exports::{export, scope};
pub use self::measurements::measurements;

pub fn label<T: std::str::FromStr<Err: std::fmt::Debug> + std::fmt::Debug>()
-> impl Strategy<Value = T> {
    "[a-z0-9]([a-z0-9-]{0,61}[a-z0-9])?".prop_map(|text| text.parse().unwrap())
}

fn topology<T: std::str::FromStr<Err: std::fmt::Debug> + std::fmt::Debug>()
-> impl Strategy<Value = T> {
    "[A-Za-z0-9._-]{1,63}".prop_map(|text| text.parse().unwrap())
}

pub fn trust_domain() -> impl Strategy<Value = TrustDomain> {
    "[a-z0-9._-]{1,255}".prop_map(|text| text.parse().unwrap())
}

fn instance() -> impl Strategy<Value = InstanceId> {
    "[0-9a-f]{32}".prop_map(|text| text.parse().unwrap())
}

pub fn spiffe_id() -> impl Strategy<Value = SpiffeId> {
    (
        "[a-z0-9._-]{1,40}",
        vec("[A-Za-z0-9_-][A-Za-z0-9._-]{0,9}", 1..5),
    )
        .prop_map(|(domain, path)| {
            format!("spiffe://{domain}/{}", path.join("/"))
                .parse()
                .unwrap()
        })
}

pub fn service_id() -> impl Strategy<Value = ServiceId> {
    (label(), label()).prop_map(|(namespace, name)| ServiceId { namespace, name })
}

pub fn ip() -> impl Strategy<Value = IpAddr> {
    prop_oneof![
        any::<u32>().prop_map(|bits| Ipv4Addr::from(bits).into()),
        any::<u128>().prop_map(|bits| Ipv6Addr::from(bits).into()),
    ]
}

pub fn port() -> impl Strategy<Value = NonZeroU16> {
    (1..=u16::MAX).prop_map(|port| NonZeroU16::new(port).unwrap())
}

pub fn socket_address() -> impl Strategy<Value = SocketAddr> {
    (ip(), port()).prop_map(|(ip, port)| SocketAddr::new(ip, port.get()))
}

fn gateway() -> impl Strategy<Value = Gateway> {
    (socket_address(), option::of(topology()), 1..=1_000u32).prop_map(|(address, zone, weight)| {
        Gateway {
            address,
            zone,
            weight,
        }
    })
}

fn named_gateway(gateway: &Gateway) -> NamedGateway {
    NamedGateway {
        host: "lb.example".parse().unwrap(),
        port: gateway.address.port().try_into().unwrap(),
        zone: gateway.zone.clone(),
        weight: gateway.weight,
        published: [gateway.address.ip()].into(),
    }
}

fn lease() -> impl Strategy<Value = Lease> {
    prop_oneof![
        (instance(), any::<u64>()).prop_map(|(instance, until)| Lease::Held {
            instance,
            until: UnixMillis(until)
        }),
        any::<u64>().prop_map(|at| Lease::Expired { at: UnixMillis(at) }),
    ]
}

fn drain_scope() -> impl Strategy<Value = DrainScope> {
    prop_oneof![
        service_id().prop_map(DrainScope::Service),
        topology().prop_map(DrainScope::Zone)
    ]
}

fn rate() -> impl Strategy<Value = Rate> {
    (1..=Rate::MAX.millis()).prop_map(Rate::from_millis)
}

fn global_host() -> impl Strategy<Value = GlobalHost> {
    r"(\*\.)?[a-z]{1,9}\.example".prop_map(|text| text.parse().unwrap())
}

fn ingress_host() -> impl Strategy<Value = IngressHost> {
    (
        btree_set(ip(), 0..3),
        option::of(Just("lb.example".parse().unwrap())),
        any::<bool>(),
    )
        .prop_map(|(addresses, alias, is_ready)| IngressHost {
            addresses,
            alias,
            is_ready,
        })
}

fn host_grant() -> impl Strategy<Value = HostGrant> {
    (any::<u8>(), option::of(1..=1_000_u32))
        .prop_map(|(priority, weight)| HostGrant { priority, weight })
}

pub fn active_drain() -> impl Strategy<Value = ActiveDrain> {
    let scope = prop_oneof![Just(DrainScope::Cluster), drain_scope()];
    let options = any::<(Option<u64>, Option<u32>, Option<u64>, bool)>().prop_map(
        |(expires_after_ms, max_error_increase, close_after_ms, is_last_resort)| DrainOptions {
            is_last_resort,
            expires_after_ms,
            max_error_increase,
            close_after_ms,
        },
    );

    let drain = (any::<(u64, u64, u8, u8)>(), options).prop_map(
        |((at, duration_ms, from, to), options)| Drain {
            at: UnixMillis(at),
            duration_ms,
            from: from.into(),
            to: to.into(),
            options,
        },
    );

    (label(), scope, drain, any::<Option<u32>>()).prop_map(
        |(cluster, scope, drain, open_connections)| ActiveDrain {
            cluster,
            scope,
            drain,
            open_connections,
        },
    )
}

pub fn rooms() -> impl Strategy<Value = Rooms> {
    btree_map(
        service_id(),
        btree_map(label(), any::<u32>().prop_map(Utilization), 1..3),
        0..3,
    )
}

pub fn cluster() -> impl Strategy<Value = Cluster> {
    let place = (label(), option::of(topology()), option::of(topology()));
    let drains = btree_map(drain_scope(), any::<u8>().prop_map(Traffic::percent), 0..3);
    let hosts = (
        btree_map(global_host(), ingress_host(), 0..3),
        btree_map(global_host(), host_grant(), 0..3),
    );

    (
        label(),
        place,
        trust_domain(),
        vec(gateway(), 0..4),
        lease(),
        drains,
        hosts,
    )
        .prop_map(
            |(
                id,
                (network, region, zone),
                trust_domain,
                gateways,
                lease,
                partial_traffic,
                hosts,
            )| Cluster {
                grant: ClusterGrant {
                    region: region.clone(),
                    ..ClusterGrant::default()
                },
                id,
                network,
                region,
                zone,
                trust_domain,
                named_gateways: gateways.iter().map(named_gateway).collect(),
                connectivity: gateways.first().map(|gateway| Connectivity {
                    no_inbound: gateway.weight % 2 == 0,
                    accepts_reverse_sessions: gateway.weight % 3 == 0,
                    is_relay: gateway.weight % 5 == 0,
                    relays: ["south".parse().unwrap()].into(),
                    private_gateways: vec![gateway.clone()],
                }),
                awaits_agent: gateways.len() % 2 == 1,
                drains: partial_traffic
                    .iter()
                    .map(|(scope, to)| {
                        (
                            scope.clone(),
                            Drain::new(UnixMillis(7), 30_000, Traffic::ALL, *to),
                        )
                    })
                    .collect(),
                gateways,
                lease,
                traffic: Traffic::percent(40),
                gateway_traffic: [(([192, 0, 2, 7], 15443).into(), Traffic::percent(70))].into(),
                closing: partial_traffic
                    .keys()
                    .skip(1)
                    .cloned()
                    .chain([DrainScope::Cluster])
                    .collect(),
                partial_traffic,
                ingress_hosts: hosts.0,
                host_grants: hosts.1,
            },
        )
}

pub fn registration() -> impl Strategy<Value = Registration> {
    (cluster(), instance()).prop_map(|(cluster, instance)| Registration {
        cluster: cluster.id,
        instance,
        network: cluster.network,
        region: cluster.region,
        zone: cluster.zone,
        trust_domain: cluster.trust_domain,
        gateways: cluster.gateways,
        named_gateways: cluster.named_gateways,
        connectivity: cluster.connectivity,
        ingress_hosts: cluster.ingress_hosts,
        claims: Default::default(),
        provisional_vips: Default::default(),
    })
}

fn ca_id() -> impl Strategy<Value = CaId> {
    any::<[u8; 32]>().prop_map(CaId)
}

fn revoked() -> impl Strategy<Value = Revoked> {
    let serial = vec(any::<u8>(), 0..20).prop_map(|bytes| Serial::new(&bytes).unwrap());
    prop_oneof![
        spiffe_id().prop_map(Revoked::Identity),
        serial.prop_map(Revoked::Certificate)
    ]
}

/// A bundle as it is sent to gateways.
pub fn bundle() -> impl Strategy<Value = Bundle> {
    let authorities = vec(vec(any::<u8>(), 0..100).prop_map(CaCertificate), 0..4);

    let sets = (btree_set(ca_id(), 0..3), btree_set(revoked(), 0..3));
    (
        trust_domain(),
        authorities,
        any::<u64>(),
        any::<u32>(),
        sets,
    )
        .prop_map(
            |(trust_domain, authorities, sequence, refresh_hint, (retired, revoked))| Bundle {
                retired,
                revoked,
                ..Bundle::new(trust_domain, authorities, sequence, refresh_hint)
            },
        )
}

/// A bundle as agents send and receive it.
pub fn bundle_in_rotation() -> impl Strategy<Value = Bundle> {
    let steps = [
        Step::Requested,
        Step::Announced,
        Step::Distributed,
        Step::Active,
        Step::Retiring,
        Step::Removed,
    ];

    let target = prop_oneof![Just(RotationTarget::New), Just(RotationTarget::Old)];
    let progress = (proptest::sample::select(steps.to_vec()), target)
        .prop_map(|(step, target)| Progress { step, target });

    (bundle(), option::of(ca_id()), option::of(progress)).prop_map(
        |(bundle, incoming, rotation)| Bundle {
            incoming,
            rotation,
            ..bundle
        },
    )
}

pub fn vip() -> impl Strategy<Value = (ServiceId, Vip)> {
    (service_id(), any::<u32>(), any::<u128>()).prop_map(|(service, v4, v6)| {
        (
            service,
            Vip {
                v4: v4.into(),
                v6: v6.into(),
            },
        )
    })
}

fn link() -> impl Strategy<Value = Link> {
    let round_trip = || any::<u32>().prop_map(RoundTrip::from);
    let percentiles = (round_trip(), round_trip(), round_trip())
        .prop_map(|(p50, p90, p99)| Percentiles { p50, p90, p99 });
    (option::of(percentiles), 0..=100_u8, recovery()).prop_map(
        |(round_trip, loss_percent, recovery)| Link {
            round_trip,
            loss_percent,
            recovery,
            relays: vec!["south".parse().unwrap(); usize::from(loss_percent % 2)],
            is_lossy: loss_percent % 3 == 0,
        },
    )
}

fn policy() -> impl Strategy<Value = FailoverPolicy> {
    let order = prop_oneof![
        Just(Order::Region),
        Just(Order::Latency),
        vec(label(), 0..4).prop_map(Order::Clusters),
        btree_map(label(), prop_oneof![Just(0), 1..=1_000_000_u32], 0..4).prop_map(Order::Weights),
    ];

    let ramp_up =
        (any::<u64>(), any::<u64>()).prop_map(|(hold_ms, ramp_ms)| RampUp { hold_ms, ramp_ms });
    let allowed = option::of(btree_set(topology(), 0..4));

    (order, 1..=100_u8, 1..=100_u8, any::<u8>(), allowed, ramp_up).prop_map(
        |(order, threshold, max_share, min_clusters, allowed_regions, ramp_up)| FailoverPolicy {
            excluded_clusters: match &order {
                Order::Clusters(named) => named.iter().cloned().collect(),
                _ => Default::default(),
            },
            order,
            threshold,
            max_share,
            min_clusters,
            allowed_regions,
            ramp_up,
        },
    )
}

pub fn failover_inputs() -> impl Strategy<Value = FailoverInputs> {
    let scope = prop_oneof![
        Just(Scope::All),
        label().prop_map(Scope::Namespace),
        service_id().prop_map(Scope::Service),
    ];
    let subset = service_id().prop_map(|service| RoutedSubset {
        service,
        labels: [("version".to_owned(), "v1".to_owned())].into(),
    });

    (
        btree_map(label(), link(), 0..4),
        btree_map(scope, policy(), 0..4),
        btree_set(subset, 0..3),
    )
        .prop_map(|(links, policies, subsets)| FailoverInputs {
            links,
            policies,
            subsets,
        })
}

pub fn item() -> impl Strategy<Value = Item> {
    prop_oneof![
        cluster().prop_map(Item::Cluster),
        bundle_in_rotation().prop_map(Item::Bundle),
        vip().prop_map(|(service, vip)| Item::Vip(service, vip)),
        export().prop_map(|export| Item::Export(Arc::new(export))),
    ]
}
