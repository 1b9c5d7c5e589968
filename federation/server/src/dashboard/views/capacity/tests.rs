use federation_model::testing::parse;
use serde_json::{Value, json};

use super::*;
use crate::dashboard::test_state::TestState;
use crate::dashboard::views::View;

/// East can take 100 calls per second to `demo/a`, and its clients make 170. West can take 400.
fn overloaded_east() -> TestState {
    let mut clusterset = TestState::new(&["east", "west"]);
    clusterset
        .export_with_capacity("east", "demo/a", 100)
        .export_with_capacity("west", "demo/a", 400);
    clusterset.demand("east", "demo/a", 170);
    clusterset
}

fn render(clusterset: &TestState, view: &View) -> Value {
    serde_json::from_slice(&view.json(&clusterset.snapshot()).unwrap()).unwrap()
}

#[test]
fn service_page_shows_load_spill_over_and_losses() {
    let page = render(&overloaded_east(), &View::Service(parse("demo/a"), None));
    let east = json!({ "cluster": "east", "calls": 85.0, "capacity": 100.0, "utilization": 85, "overloaded": false });
    assert_eq!(page["capacity"]["load"]["exporters"][0], east);
    assert_eq!(page["capacity"]["spill_over_at"], 85);

    let without = |cluster: &str| {
        let load = &page["capacity"]["without"][cluster];
        json!([load["fits"], load["exporters"][0]["utilization"]])
    };
    assert_eq!(
        [without("east"), without("west")],
        [json!([true, 43]), json!([false, 170])]
    );

    let shares = |it: &Value| json!([it["cluster"], it["share"], it["preferred_share"]]);
    let from_east = Vec::from_iter(
        page["ways"][0]["places"]
            .as_array()
            .unwrap()
            .iter()
            .map(shares),
    );

    assert_eq!(
        from_east,
        [json!(["east", 500, 1000]), json!(["west", 500, 0])]
    );
}

#[test]
fn map_includes_spill_over() {
    let snapshot = overloaded_east().snapshot();
    let pairs = snapshot
        .routing()
        .cluster_pairs()
        .map(|(from, to, _)| (from.as_str(), to.as_str()));
    assert_eq!(Vec::from_iter(pairs), [("east", "west")]);
}

#[test]
fn overview_and_cluster_page_list_losses_that_are_not_absorbed() {
    let mut clusterset = overloaded_east();
    clusterset
        .export_with_capacity("west", "demo/only", 100)
        .demand("east", "demo/only", 5);
    clusterset
        .export_with_capacity("east", "demo/idle", 100)
        .export("east", "demo/plain", 1, 1);
    let overview = render(&clusterset, &View::Overview);
    let west = json!({ "cluster": "west", "count": 2, "services": ["demo/a", "demo/only"] });
    assert_eq!(
        overview["losses"],
        json!({ "services": 2, "simulated": 2, "clusters": [west] })
    );

    let loss = |cluster| render(&clusterset, &View::Cluster(parse(cluster), false))["loss"].take();
    assert_eq!(loss("west")["shortages"][1]["load"]["unserved"], 5.0);
    assert_eq!(loss("east")["shortages"], json!([]));
    assert!(render(&clusterset, &View::Service(parse("demo/plain"), None))["capacity"].is_null());
}

#[test]
fn limited_simulation_covers_the_services_with_the_highest_utilization() {
    let mut clusterset = TestState::new(&["east", "west"]);
    for (service, calls) in [("demo/a", 10), ("demo/b", 90), ("demo/c", 50)] {
        clusterset
            .export_with_capacity("west", service, 100)
            .demand("east", service, calls);
    }

    let losses = Losses::simulate(clusterset.snapshot().measured_routing(), 5);
    assert_eq!(
        losses.coverage,
        Coverage {
            services: 3,
            simulated: 2
        }
    );

    let services = losses
        .shortages
        .values()
        .flatten()
        .map(|it| it.service.as_str());
    assert_eq!(Vec::from_iter(services), ["demo/b", "demo/c"]);
}

#[test]
fn preview_of_a_drain_shows_the_resulting_load() {
    let page = render(&overloaded_east(), &View::Cluster(parse("west"), true));
    let load = &page["drain"][0]["load"];
    assert_eq!(
        json!([load["fits"], load["exporters"][0]["utilization"]]),
        json!([false, 170])
    );
}
