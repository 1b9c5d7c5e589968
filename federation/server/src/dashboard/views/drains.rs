//! The drains of clusters, services and zones.

use federation_model::{ClusterId, Drain, DrainScope, Traffic};
use serde::Serialize;

use crate::dashboard::snapshot::DashboardSnapshot;

/// Maximum number of listed drains. It exceeds the number that one cluster can have.
const MAX_DRAINS: usize = 300;

/// A drain, or the return of the traffic after one.
#[derive(Debug, Serialize)]
pub(super) struct ActiveDrain {
    cluster: ClusterId,
    /// `*`, `namespace/service` or `zone=NAME`.
    scope: DrainScope,
    /// The share of normal traffic now and at the end, in percent.
    traffic: Traffic,
    to: Traffic,
    /// The time of the last step.
    completes: u64,
    /// When the traffic begins to return.
    expires: Option<u64>,
    /// The increase of failed calls that aborts the drain, in thousandths.
    max_error_increase: Option<u32>,
    /// When the east-west gateways close the remaining connections.
    closes: Option<u64>,
    /// The remaining connections. The agent reports them once the drain is complete.
    connections: Option<u32>,
}

/// The drains that `select` accepts; those of whole clusters first.
pub(super) fn drains(
    snapshot: &DashboardSnapshot,
    select: impl Fn(&ClusterId, &DrainScope) -> bool,
) -> Vec<ActiveDrain> {
    let row = |(cluster, scope, drain): (&ClusterId, &DrainScope, &Drain)| ActiveDrain {
        cluster: cluster.clone(),
        scope: scope.clone(),
        traffic: snapshot
            .state
            .cluster(cluster)
            .map(|it| it.traffic_in(scope))
            .unwrap_or_default(),
        to: drain.to,
        completes: drain.at.plus(drain.duration_ms).0,
        expires: drain.expires_at().map(|at| at.0),
        max_error_increase: drain.options.max_error_increase,
        closes: drain.closes_at().map(|at| at.0),
        connections: snapshot
            .live
            .of(cluster)
            .and_then(|it| it.drained_connections.get(scope).copied()),
    };

    let selected = snapshot
        .state
        .all_drains()
        .filter(|(cluster, scope, _)| select(cluster, scope));
    selected.take(MAX_DRAINS).map(row).collect()
}

#[cfg(test)]
mod tests {
    use federation_health::measurements::Measurements;
    use federation_model::DrainOptions;
    use federation_model::testing::parse;
    use serde_json::{Value, json};

    use crate::dashboard::test_state::{START, TestState};
    use crate::dashboard::views::View;

    #[test]
    fn pages_show_the_drains_of_services_and_zones() {
        let mut clusterset = TestState::new(&["east", "west"]);
        clusterset
            .export("west", "demo/a", 1, 1)
            .export("west", "demo/b", 1, 1);
        let options = DrainOptions {
            expires_after_ms: Some(60_000),
            max_error_increase: Some(10),
            close_after_ms: Some(30_000),
            is_last_resort: false,
        };
        clusterset
            .start_drain("west", "demo/a", options)
            .start_drain("east", "zone=a", DrainOptions::default());
        let snapshot = clusterset.snapshot();
        let measured = Measurements {
            drained_connections: [(parse("demo/a"), 3)].into(),
            ..Measurements::default()
        };
        snapshot.live.record(&parse("west"), measured, snapshot.now);
        let render =
            |view: View| serde_json::from_slice::<Value>(&view.json(&snapshot).unwrap()).unwrap();

        let expected = json!([{
            "cluster": "west", "scope": "demo/a", "traffic": 0, "to": 0, "completes": START, "expires": START + 60_000,
            "max_error_increase": 10, "closes": START + 30_000, "connections": 3,
        }]);
        let west = render(View::Cluster(parse("west"), false));
        assert_eq!(
            (&west["drains"], &west["traffic"]),
            (&expected, &json!(100))
        );
        assert_eq!(render(View::Overview)["drains"][0]["scope"], "zone=a");
        for (service, drains, traffic) in [("demo/a", expected, 0), ("demo/b", json!([]), 100)] {
            let page = render(View::Service(parse(service), None));
            assert_eq!(
                (&page["drains"], &page["exporters"][0]["traffic"]),
                (&drains, &json!(traffic))
            );
        }
    }
}
