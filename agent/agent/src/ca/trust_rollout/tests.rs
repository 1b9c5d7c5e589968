#![allow(clippy::unwrap_used, reason = "a test fails by panicking")]

use std::sync::Arc;
use std::time::SystemTime;

use federation_model::Item;
use federation_model::rotation::{RotationTarget, Step};
use federation_trust::{DomainCa, Lifetime};

use super::*;

fn view(revision: u64, step: Option<Step>) -> FederationView {
    let mut view = FederationView {
        revision: Revision(revision),
        ..FederationView::default()
    };
    let rotation = step.map(|step| Progress {
        step,
        target: RotationTarget::New,
    });

    view.upsert(Item::Bundle(Bundle {
        rotation,
        ..Bundle::new("west.lab".parse().unwrap(), vec![], 1, 1)
    }));
    view
}

#[tokio::test(start_paused = true)]
async fn rotation_step_waits_for_connected_gateways_only() {
    let domain: TrustDomain = "east.lab".parse().unwrap();
    let lifetime = Lifetime::starting_at(SystemTime::now(), Duration::from_secs(3_600));
    let signing_ca = Arc::new(DomainCa::create(&domain, lifetime).unwrap());
    let trust = ClusterTrust {
        bundle: Bundle::new(domain, vec![], 1, 1),
        signing_ca,
        rotation: None,
    };
    let mut tracker = TrustRolloutTracker::new();
    let mut apply = |view: &FederationView, sequence| {
        let bundles = is_rotation_in_progress(view).then(BTreeMap::new);
        tracker.plan_applied(view, &trust, bundles, sequence);
        *tracker.target().borrow()
    };
    assert_eq!(apply(&view(1, None), 1), None, "no rotation");
    let first = apply(&view(2, Some(Step::Announced)), 2).unwrap();
    assert_eq!(
        apply(&view(3, Some(Step::Announced)), 3),
        Some(first),
        "the trust did not change"
    );
    let second = apply(&view(4, Some(Step::Distributed)), 4).unwrap();
    assert_eq!(
        (second.revision, second.sequence),
        (Revision(4), 2),
        "the bundles did not change"
    );

    let ca = Some(trust.signing_ca.id());
    let gateway = GatewayStatus {
        open_watches: 1,
        applied_sequence: 2,
        ca,
        ..GatewayStatus::default()
    };
    assert!(second.is_reached_by(&gateway));
    assert!(!second.is_reached_by(&GatewayStatus {
        applied_sequence: 1,
        ..gateway.clone()
    }));
    assert!(!second.is_reached_by(&GatewayStatus {
        ca: None,
        ..gateway.clone()
    }));
    let gone = GatewayStatus {
        open_watches: 0,
        disconnected_at: Some(Instant::now()),
        ..gateway
    };
    assert!(!second.is_reached_by(&gone));
    tokio::time::advance(RECONNECT_TIME + CHECK_INTERVAL).await;
    assert!(second.is_reached_by(&gone));
}

#[tokio::test(start_paused = true)]
async fn silent_proxy_is_named_and_delays_a_step_only_until_the_deadline() {
    let lifetime = Lifetime::starting_at(SystemTime::now(), Duration::from_secs(3_600));
    let signing_ca = DomainCa::create(&"east.lab".parse().unwrap(), lifetime)
        .unwrap()
        .id();
    let target = RolloutTarget {
        revision: Revision(4),
        sequence: 2,
        signing_ca,
        ca_manager_ready: true,
    };
    let proxies = XdsStatus::default();
    let [_silent, current] =
        ["team/silent", "shop/web"].map(|node| proxies.add_stream(node, None).unwrap());
    current.report(Some(2), None);
    let (confirmed, mut revision) = watch::channel(Revision(0));
    let (delaying, mut names) = watch::channel(BTreeSet::new());
    let (_targets, targets) = watch::channel(Some(target));
    let (_trigger, drain) = federation_kit::drain::channel();
    tokio::spawn(
        RolloutWatcher {
            gateways: Gateways::default(),
            proxies,
            confirmed,
            delaying,
        }
        .run(targets, drain),
    );

    names.changed().await.unwrap();
    assert_eq!(
        (names.borrow().clone(), *revision.borrow()),
        (["team/silent".to_owned()].into(), Revision(0))
    );
    revision.changed().await.unwrap();
    assert_eq!((names.borrow().len(), *revision.borrow()), (0, Revision(4)));
}
