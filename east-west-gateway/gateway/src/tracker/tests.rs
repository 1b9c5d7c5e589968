use std::collections::BTreeMap;
use std::num::NonZeroU16;
use std::sync::OnceLock;

use agent_data_plane::client_rules::ClientRules;
use agent_data_plane::testing::gateway_config;
use agent_data_plane::{
    DEFAULT_CONNECT_TIMEOUT, EgressListener, ExportedPort, GatewayConfig, ServicePortId, Trust,
};
use east_west_gateway_route::RefusalReason;
use federation_model::bundle::CaCertificate;
use federation_model::{AppProtocol, Bundle, ExportScope, Revoked, TrustDomain};
use federation_trust::verify::VerifiedPeer;
use federation_trust::{DomainCa, Lifetime};

use super::*;

fn target() -> ServicePortId {
    ServicePortId {
        service: "demo/echo".parse().unwrap(),
        port: NonZeroU16::MIN,
    }
}

/// The CA that signs for a trust domain in all tests.
fn ca(name: &str) -> &'static DomainCa {
    static KNOWN: OnceLock<Vec<DomainCa>> = OnceLock::new();
    let all = KNOWN.get_or_init(|| ["east.lab", "west.lab"].map(new_ca).into());
    all.iter().find(|ca| ca.domain().as_str() == name).unwrap()
}

fn new_ca(name: &str) -> DomainCa {
    DomainCa::create(
        &name.parse().unwrap(),
        Lifetime {
            not_before: 0,
            not_after: 4_000_000_000,
        },
    )
    .unwrap()
}

fn bundle(ca: &DomainCa) -> Bundle {
    Bundle::new(ca.domain().clone(), vec![ca.ca_certificate()], 1, 1)
}

/// The verified gateway of a cluster.
fn gateway(domain: &str) -> VerifiedPeer {
    VerifiedPeer {
        intermediates: Vec::new(),
        id: format!("spiffe://{domain}/isthmus/gateway")
            .parse()
            .unwrap(),
        ca_id: ca(domain).id(),
        serial: "4f0a".parse().unwrap(),
        description: None,
    }
}

fn apply(tracker: &ConnectionTracker, change: impl FnOnce(&mut GatewayConfig)) -> usize {
    let applied = applied(change);
    let (bundles, _) = BundleSet::from_bundles(applied.config.trust.bundles.values());
    tracker.apply(applied, Arc::new(bundles))
}

fn applied(change: impl FnOnce(&mut GatewayConfig)) -> Arc<AppliedConfig> {
    let route = ExportedPort {
        scope: ExportScope::All,
        end_to_end: false,
        endpoints: Arc::default(),
        sticky: false,
        affinity_seconds: None,
        subsets: BTreeMap::new(),
        clients: ClientRules::default(),
        proxy_protocol: false,
        traits: Default::default(),
    };

    let outbound = EgressListener {
        vip: vec![],
        listen_port: None,
        connect_timeout: DEFAULT_CONNECT_TIMEOUT,
        app: AppProtocol::Tcp,
        sticky: false,
        affinity_seconds: None,
        active_cluster: None,
        groups: Default::default(),
    };

    let mut config = GatewayConfig {
        trust: Trust {
            bundles: ["east.lab", "west.lab"]
                .map(|name| (name.parse().unwrap(), bundle(ca(name))))
                .into(),
            cluster_domains: BTreeMap::from([(
                "east.lab".parse().unwrap(),
                "east".parse().unwrap(),
            )]),
            ..gateway_config("west").trust
        },
        ingress: [(target(), route)].into(),
        egress: [(target(), outbound)].into(),
        ..gateway_config("west")
    };

    change(&mut config);
    Arc::new(AppliedConfig {
        version: "v".to_owned(),
        config,
    })
}

fn caller() -> ConnectionKind {
    ConnectionKind::Terminated {
        target: target(),
        caller: gateway("east.lab").into(),
    }
}

fn outbound() -> ConnectionKind {
    ConnectionKind::Outbound {
        client: [10, 0, 0, 9].into(),
        is_target_local: false,
        port: target(),
        server: Some(gateway("east.lab").into()),
    }
}

#[tokio::test]
async fn promotion_closes_the_connections_to_a_remote_old_primary() {
    let tracker = ConnectionTracker::default();
    let promote = |cluster: &str| {
        apply(&tracker, |config| {
            let import = config.egress.get_mut(&target()).unwrap();
            import.active_cluster = cluster.parse().ok();
        })
    };

    let mut to_east = tracker.register(outbound()).unwrap();
    assert_eq!(promote("east"), 0);
    assert_eq!(promote("south"), 1);
    assert_eq!(to_east.closed().await, CloseReason::Drained);
}

#[tokio::test]
async fn configuration_change_closes_only_forbidden_connections() {
    let tracker = ConnectionTracker::default();
    apply(&tracker, |_| ());

    let mut caller = tracker.register(caller()).unwrap();
    let mut outbound_connection = tracker.register(outbound()).unwrap();
    assert_eq!(apply(&tracker, |_| ()), 0);
    assert_eq!(apply(&tracker, |config| config.ingress.clear()), 1);
    assert_eq!(
        caller.closed().await,
        CloseReason::NoLongerAllowed(RefusalReason::UnknownName)
    );

    // A connection is closed and counted once.
    assert_eq!(apply(&tracker, |config| config.ingress.clear()), 0);
    assert_eq!(apply(&tracker, |config| config.egress.clear()), 1);
    assert_eq!(
        outbound_connection.closed().await,
        CloseReason::NoLongerImported
    );
}

#[tokio::test]
async fn new_connection_is_checked_against_current_configuration() {
    let tracker = ConnectionTracker::default();
    apply(&tracker, |config| config.trust.bundles.clear());
    assert_eq!(
        tracker.register(caller()).err(),
        Some(CloseReason::TrustWithdrawn)
    );

    assert_eq!(
        tracker.register(outbound()).err(),
        Some(CloseReason::TrustWithdrawn)
    );

    apply(&tracker, |config| {
        config
            .trust
            .bundles
            .values_mut()
            .for_each(|b| b.authorities.clear())
    });

    assert_eq!(
        tracker.register(outbound()).err(),
        Some(CloseReason::TrustWithdrawn)
    );
    assert_eq!(
        tracker.count(Direction::Ingress) + tracker.count(Direction::Egress),
        0
    );
}

#[tokio::test]
async fn relayed_connections_stay_open_until_the_export_ends() {
    let end_to_end = |config: &mut GatewayConfig| {
        config.ingress.get_mut(&target()).unwrap().end_to_end = true;
    };

    let tracker = ConnectionTracker::default();
    apply(&tracker, end_to_end);

    let mut tracked = tracker
        .register(ConnectionKind::Relayed { target: target() })
        .unwrap();
    assert_eq!(apply(&tracker, |_| ()), 0);
    assert_eq!(apply(&tracker, |config| config.ingress.clear()), 1);
    assert_eq!(
        tracked.closed().await,
        CloseReason::NoLongerAllowed(RefusalReason::UnknownName)
    );
}

#[tokio::test]
async fn drain_closes_remaining_connections() {
    let tracker = ConnectionTracker::default();
    let closed = tracker.register(caller()).unwrap();
    let mut remaining = tracker.register(outbound()).unwrap();
    drop(closed);

    assert_eq!(
        (
            tracker.count(Direction::Ingress),
            tracker.count(Direction::Egress)
        ),
        (0, 1)
    );

    tracker.close_all(CloseReason::Draining);
    assert_eq!(remaining.closed().await, CloseReason::Draining);
}

#[tokio::test]
async fn connection_closes_when_ca_of_peer_is_removed() {
    let replace = |by: Vec<CaCertificate>| {
        move |config: &mut GatewayConfig| {
            config
                .trust
                .bundles
                .get_mut(&"east.lab".parse().unwrap())
                .unwrap()
                .authorities = by;
        }
    };

    let old = ca("east.lab").ca_certificate();
    let new = new_ca("east.lab").ca_certificate();
    let tracker = ConnectionTracker::default();
    apply(&tracker, |_| ());

    let mut inbound = tracker.register(caller()).unwrap();
    let mut outbound_connection = tracker.register(outbound()).unwrap();
    assert_eq!(
        apply(&tracker, replace(vec![new.clone(), old])),
        0,
        "an additional CA closes nothing"
    );

    assert_eq!(apply(&tracker, replace(vec![new])), 2);
    assert_eq!(inbound.closed().await, CloseReason::TrustWithdrawn);
    assert_eq!(
        outbound_connection.closed().await,
        CloseReason::TrustWithdrawn
    );

    assert_eq!(
        tracker.register(caller()).err(),
        Some(CloseReason::TrustWithdrawn),
        "trust was removed"
    );
}

#[tokio::test]
async fn rotation_keeps_connections_and_revocation_closes_them() {
    let east: &TrustDomain = &"east.lab".parse().unwrap();
    let end_to_end = |config: &mut GatewayConfig| {
        config.ingress.get_mut(&target()).unwrap().end_to_end = true;
    };

    let rotated = |config: &mut GatewayConfig| {
        end_to_end(config);
        let bundle = config.trust.bundles.get_mut(east).unwrap();
        bundle.authorities = vec![new_ca("east.lab").ca_certificate()];
        bundle.retired = [ca("east.lab").id()].into();
    };

    let tracker = ConnectionTracker::default();
    apply(&tracker, end_to_end);

    let mut relayed = tracker
        .register(ConnectionKind::Relayed { target: target() })
        .unwrap();
    let mut outbound_connection = tracker.register(outbound()).unwrap();
    assert_eq!(apply(&tracker, rotated), 0);

    let revoked = |id: &'static str| {
        move |config: &mut GatewayConfig| {
            rotated(config);
            let revocation = Revoked::Identity(id.parse().unwrap());
            config.trust.bundles.get_mut(east).unwrap().revoked = [revocation].into();
        }
    };

    // The clients of relayed connections are unknown.
    assert_eq!(
        apply(&tracker, revoked("spiffe://east.lab/ns/demo/sa/echo")),
        1
    );
    assert_eq!(relayed.closed().await, CloseReason::TrustWithdrawn);

    assert_eq!(
        apply(&tracker, revoked("spiffe://east.lab/isthmus/gateway")),
        1
    );
    assert_eq!(
        outbound_connection.closed().await,
        CloseReason::TrustWithdrawn
    );
}
