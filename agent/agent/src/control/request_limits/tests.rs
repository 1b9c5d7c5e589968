use std::num::NonZeroU32;

use agent_api::replica::leader_client::LeaderClient;
use agent_api::replica::leader_server::LeaderServer;
use agent_kubernetes::lease::Role;
use agent_policy::{RateLimitPolicy, Selection};
use federation_kit::drain;
use federation_model::request_counts::MAX_COUNTERS;
use tonic::transport::Server;
use tonic::transport::server::TcpIncoming;

use super::*;
use crate::replicas::DataPlane;
use crate::replicas::followers::Followers;
use crate::replicas::leader::LeaderService;

const NOW: UnixMillis = UnixMillis(1);

fn replica() -> RequestLimits {
    let clock = Arc::new(|| NOW);
    RequestLimits::new(
        watch::channel(None).1,
        RequestCounts::default(),
        clock,
        &mut Registry::default(),
    )
}

/// Counts a request against a limit of two.
async fn allows(replica: &RequestLimits) -> bool {
    let count = RequestCount {
        counter: Counter::new("demo/limits/0", "", 60_000, NOW),
        requests: 2,
    };

    let limit = Limit {
        count: Some((&count).into()),
        is_shared: false,
        is_strict: false,
    };

    let request = CountRequest {
        limits: vec![limit],
        namespace: "demo".to_owned(),
    };
    matches!(replica.decide(request).await.unwrap(), Counted::Allowed)
}

#[tokio::test(start_paused = true)]
async fn replicas_share_a_limit_while_one_of_them_leads() {
    // A blocking task keeps the paused clock from reaching `LEADER_TIMEOUT`.
    let (_running, stopped) = std::sync::mpsc::channel::<()>();
    tokio::task::spawn_blocking(move || stopped.recv());
    let leader = replica();
    let role = watch::Sender::new(Role::Leader);
    let (_trigger, drain) = drain::channel();
    let service = LeaderService {
        role: role.subscribe(),
        plane: DataPlane::default(),
        followers: Followers::default(),
        limits: Some(leader.clone()),
        drain: drain.into_observer(),
    };
    let incoming = TcpIncoming::bind(([127, 0, 0, 1], 0).into()).unwrap();
    let url = format!("http://{}", incoming.local_addr().unwrap());
    tokio::spawn(
        Server::builder()
            .add_service(LeaderServer::new(service))
            .serve_with_incoming(incoming),
    );
    let link = watch::Sender::new(Some(LeaderClient::connect(url).await.unwrap()));
    let follower = replica().with_leader(link.subscribe());

    // Another namespace has used all counters.
    let limit = |client: usize| {
        let counter = Counter::new("many/limits/0", &client.to_string(), 60_000, NOW);
        Limit {
            count: Some(
                (&RequestCount {
                    counter,
                    requests: 1,
                })
                    .into(),
            ),
            ..Limit::default()
        }
    };
    let request = CountRequest {
        limits: (0..MAX_COUNTERS).map(limit).collect(),
        namespace: "many".to_owned(),
    };
    assert_eq!(leader.count_locally(request).unwrap(), Counted::Allowed);

    for (replica, is_allowed) in [
        (&follower, true),
        (&leader, true),
        (&follower, false),
        (&leader, false),
    ] {
        assert_eq!(allows(replica).await, is_allowed);
    }
    role.send_replace(Role::Follower(None));
    for is_allowed in [true, true, false] {
        assert_eq!(
            allows(&follower).await,
            is_allowed,
            "without a leader, a replica counts its own requests"
        );
    }
}

#[test]
fn pod_cannot_use_up_the_limits_of_another_namespace_or_of_a_shared_gateway() {
    let limit = RequestLimit {
        requests: NonZeroU32::MIN,
        interval: Duration::from_secs(1),
        is_per_client: true,
        scope: LimitScope::Cluster,
        is_strict: false,
        methods: Vec::new(),
        paths: Vec::new(),
    };

    let policy = |name: &str, selection| {
        (
            name.into(),
            RateLimitPolicy {
                selection,
                limits: vec![limit.clone()],
            }
            .into(),
        )
    };

    let pods = Selection::Pods([].into());
    let edge = Selection::Gateways(vec!["edge".to_owned()]);

    let limits = [
        (
            "root".into(),
            [policy("all", pods.clone()), policy("edge", edge)].into(),
        ),
        ("shop".into(), [policy("all", pods)].into()),
    ];

    let policies = SecurityPolicies {
        root: "root".parse().unwrap(),
        limits: limits.into(),
        ..Default::default()
    };

    for (id, caller, expected) in [
        ("shop/all/0", "shop", Some("shop/all/0")),
        ("shop/all/0", "team", None),
        ("root/all/0", "team", Some("root/all/0")),
        ("root/edge/0", "root", Some("root/edge/0")),
        ("root/edge/0", "team", Some("root/edge/0/team")),
    ] {
        assert_eq!(
            find(&policies, id, Some(caller))
                .map(|(name, _)| name)
                .as_deref(),
            expected
        );
    }
}
