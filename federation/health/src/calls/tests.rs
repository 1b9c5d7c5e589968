use std::sync::Arc;

use federation_model::link::Link;
use federation_model::testing;
use federation_model::traffic::TrafficStats;

use super::*;

/// Clusters `east`, `south` and `west`, and an export of `demo/echo` by the last two.
struct Setup {
    clusters: SharedMap<ClusterId, Cluster>,
    signals: BTreeMap<ClusterId, ClusterSignals>,
    exports: Vec<Export>,
}

impl Setup {
    fn new() -> Self {
        let names = ["east", "south", "west"];
        Self {
            clusters: names
                .map(|name| (testing::parse(name), testing::cluster(name)))
                .into_iter()
                .collect(),
            signals: names
                .map(|name| (testing::parse(name), ClusterSignals::default()))
                .into(),
            exports: ["south", "west"]
                .map(|name| testing::export(name, "demo/echo"))
                .into(),
        }
    }

    fn signals(&mut self, cluster: &str) -> &mut ClusterSignals {
        self.signals.entry(testing::parse(cluster)).or_default()
    }

    fn unreachable(&mut self, from: &str, to: &str, since: u64) {
        let recovery = Recovery::Down {
            since: UnixMillis(since),
        };

        let link = Link {
            round_trip: None,
            loss_percent: 100,
            recovery,
            relays: Vec::new(),
            is_lossy: false,
        };

        let inputs = Arc::make_mut(&mut self.signals(from).inputs);
        inputs.links.insert(testing::parse(to), link);
    }

    /// State, cause, responsible clusters and time, for calls from `east`.
    fn health(&self) -> (HealthState, Option<Cause>, String, Option<u64>) {
        let cluster = &testing::parse("east");
        let clusters = &self.clusters;
        let signals = &self.signals;
        let now = UnixMillis(100);
        let own = signals.get(cluster).unwrap();

        let caller = CallerView {
            cluster,
            clusters,
            signals,
            own,
            now,
        };

        let health = caller
            .health(&testing::parse("demo/echo"), &self.exports)
            .unwrap();
        let clusters: Vec<String> = health.clusters.iter().map(ToString::to_string).collect();

        (
            health.state,
            health.cause,
            clusters.join(" "),
            health.since.map(|since| since.0),
        )
    }
}

#[test]
fn calls_are_down_when_no_exporter_can_be_reached() {
    let mut setup = Setup::new();
    assert_eq!(
        setup.health(),
        (HealthState::Healthy, None, String::new(), None)
    );

    setup.unreachable("east", "west", 7);
    let degraded = |cause, clusters: &str, since| {
        (
            HealthState::Degraded,
            Some(cause),
            clusters.to_owned(),
            since,
        )
    };

    assert_eq!(
        setup.health(),
        degraded(Cause::GatewaysUnreachable, "west", Some(7))
    );

    setup.unreachable("east", "south", 9);
    let down =
        |cause, clusters: &str, since| (HealthState::Down, Some(cause), clusters.to_owned(), since);
    assert_eq!(
        setup.health(),
        down(Cause::GatewaysUnreachable, "south west", Some(9))
    );

    let refused = [(testing::parse("south"), UnixMillis(3))].into();
    setup
        .signals("west")
        .failing_targets
        .insert(testing::parse("demo/echo"), refused);

    assert_eq!(
        setup.health(),
        down(Cause::GatewaysUnreachable, "south west", Some(9)),
        "seen by west only"
    );

    // The first cause in the list is reported.
    setup.signals("west").gateways_stopped = true;
    assert_eq!(setup.health(), down(Cause::NoGateway, "west", None));
}

#[test]
fn drained_exporter_is_a_problem_only_if_no_other_remains() {
    let mut setup = Setup::new();
    let drain = |setup: &mut Setup, name: &str| {
        let drained = Cluster {
            traffic: Traffic::NONE,
            ..testing::cluster(name)
        };
        setup.clusters.insert(testing::parse(name), drained);
    };

    drain(&mut setup, "west");
    assert_eq!(setup.health().0, HealthState::Healthy);

    drain(&mut setup, "south");
    assert_eq!(
        setup.health(),
        (
            HealthState::Down,
            Some(Cause::Drained),
            "south west".to_owned(),
            None
        )
    );
}

#[test]
fn measured_failures_count_even_if_all_exporters_look_healthy() {
    let mut setup = Setup::new();
    let calls = TrafficStats {
        connections: 4,
        failed_connections: 4,
        ..TrafficStats::default()
    };

    setup
        .signals("east")
        .failing_calls
        .insert(testing::parse("demo/echo"), calls);

    assert_eq!(
        setup.health(),
        (
            HealthState::Down,
            Some(Cause::ConnectionsFail),
            String::new(),
            None
        )
    );
}

#[test]
fn disconnected_agents_make_the_health_unknown_or_degraded() {
    let mut setup = Setup::new();
    setup.signals("west").disconnected_since = Some(UnixMillis(5));

    let expected = (
        HealthState::Degraded,
        Some(Cause::ExporterDisconnected),
        "west".to_owned(),
        Some(5),
    );
    assert_eq!(setup.health(), expected);

    setup.signals("east").disconnected_since = Some(UnixMillis(6));
    let expected = (
        HealthState::Unknown,
        Some(Cause::CallerDisconnected),
        "east".to_owned(),
        Some(6),
    );
    assert_eq!(setup.health(), expected);
}

#[test]
fn calls_from_a_cluster_without_a_gateway_are_down() {
    let mut setup = Setup::new();
    setup.signals("east").gateways_stopped = true;
    assert_eq!(
        setup.health(),
        (
            HealthState::Down,
            Some(Cause::NoGateway),
            "east".to_owned(),
            None
        )
    );
}

#[test]
fn link_is_down_if_another_cluster_reaches_the_exporter() {
    let mut setup = Setup::new();
    setup.unreachable("east", "west", 7);
    let inputs = Arc::make_mut(&mut setup.signals("south").inputs);
    inputs.links.insert(testing::parse("west"), Link::default());
    assert_eq!(setup.health().1, Some(Cause::LinkDown));

    setup.unreachable("south", "west", 8);
    assert_eq!(setup.health().1, Some(Cause::GatewaysUnreachable));
}

#[test]
fn full_gateway_is_the_cause_instead_of_the_endpoints() {
    let mut setup = Setup::new();
    let targets = [(testing::parse("west"), UnixMillis(7))].into();
    setup.signals("east").failing_targets = [(testing::parse("demo/echo"), targets)].into();
    assert_eq!(setup.health().1, Some(Cause::ConnectionsFail));

    let limit = (FailureKind::GatewayLimitReached, vec!["limit".to_owned()]);
    setup.signals("west").failures = [limit].into();
    let (_, cause, clusters, _) = setup.health();
    assert_eq!((cause, &*clusters), (Some(Cause::GatewayFull), "west"));
}
