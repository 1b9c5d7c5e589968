use std::collections::BTreeMap;
use std::sync::Arc;

use federation_model::failover::{Caller, RankReason};
use federation_model::policy::{FailoverPolicy, Scope};
use federation_model::testing::{self, parse};
use federation_model::{Connectivity, FailoverInputs, Import, Link, UnixMillis};

use super::*;
use crate::measurements::ClusterSignals;
use crate::{ClustersetCalls, Finding, Problem, Severity};

fn by_id(clusters: impl IntoIterator<Item = Cluster>) -> SharedMap<ClusterId, Cluster> {
    clusters
        .into_iter()
        .map(|cluster| (cluster.id.clone(), cluster))
        .collect()
}

/// The problems of the calls from `east` to a service of `west`. Both are in the region `eu`, and
/// the relay `south` is not.
fn problems(
    east: Cluster,
    west: Cluster,
    inputs: FailoverInputs,
) -> Vec<(Severity, &'static str, String)> {
    let [east, west] = [east, west].map(|cluster| Cluster {
        region: Some(parse("eu")),
        ..cluster
    });
    let clusters = by_id([east, west, testing::relay("south")]);
    let cluster = &parse("east");
    let export = testing::export("west", "demo/echo");
    let now = UnixMillis(1);
    let port = Import::merge([&export]).unwrap().ports.remove(0);
    let caller = Caller {
        cluster,
        clusters: &clusters,
        inputs: &inputs,
        loads: &federation_model::capacity::NO_LOADS,
        now,
    };
    let ranked = caller
        .rank_port(&export.service, [&export], &port)
        .exporters
        .remove(0);

    let own = ClusterSignals {
        inputs: Arc::new(inputs),
        ..ClusterSignals::default()
    };
    let signals = [
        (parse("east"), own),
        (parse("west"), ClusterSignals::default()),
    ]
    .into();
    let problems = ClustersetCalls::evaluate([&export], &clusters, &signals, now)
        .problems(&BTreeMap::new(), now);
    let findings = problems
        .into_iter()
        .map(|(_, calls)| Finding::from(Problem::Calls(calls)));
    let found: Vec<_> = findings
        .map(|it| (it.severity, it.problem.code(), it.text))
        .collect();
    let is_down = found
        .iter()
        .any(|(severity, ..)| *severity == Severity::Critical);
    assert_eq!(
        is_down,
        matches!(ranked.reason, RankReason::NoPath { .. }),
        "health and failover disagree"
    );
    found
}

fn through(relays: &[&str]) -> FailoverInputs {
    let link = Link {
        relays: relays.iter().map(|id| parse(id)).collect(),
        ..Link::default()
    };
    FailoverInputs {
        links: [(parse("west"), link)].into(),
        ..FailoverInputs::default()
    }
}

#[test]
fn cluster_without_inbound_address_is_healthy_on_its_normal_path() {
    let west = || testing::behind_nat("west", &["south"]);
    for inputs in [FailoverInputs::default(), through(&[])] {
        assert_eq!(
            problems(testing::with_relays("east", &[]), west(), inputs),
            []
        );
    }

    for inputs in [FailoverInputs::default(), through(&["south"])] {
        assert_eq!(
            problems(testing::behind_nat("east", &[]), west(), inputs),
            []
        );
    }

    let calls_out = problems(
        testing::behind_nat("east", &[]),
        testing::cluster("west"),
        through(&[]),
    );
    assert_eq!(calls_out, []);
}

#[test]
fn missing_path_is_reported_with_its_cause_and_remedy() {
    let no_internal_port = Cluster {
        connectivity: Some(Connectivity::default()),
        ..testing::cluster("east")
    };

    for (east, code, text) in [
        (
            testing::behind_nat("east", &["south"]),
            "no_relay",
            "no relay leads from east to west, and neither side has an inbound address: traffic fails for demo/echo; name a relay in \
             connectivity.relays of west",
        ),
        (
            no_internal_port,
            "no_internal_port",
            "the east-west gateways of east have no internal port to reach west (no inbound address): traffic fails for \
             demo/echo; configure the port, or name a relay in connectivity.relays of west",
        ),
    ] {
        let found = problems(
            east,
            testing::behind_nat("west", &[]),
            FailoverInputs::default(),
        );
        assert_eq!(found, [(Severity::Critical, code, text.to_owned())]);
    }
}

#[test]
fn relay_instead_of_the_direct_link_is_a_warning() {
    let text =
        "the direct link between east and west is cut: a relay carries the traffic for demo/echo";

    for west in [
        testing::with_relays("west", &["south"]),
        testing::behind_nat("west", &["south"]),
    ] {
        let found = problems(testing::with_relays("east", &[]), west, through(&["south"]));
        assert_eq!(
            found,
            [(Severity::Warning, "direct_link_cut", text.to_owned())]
        );
    }

    let found = problems(
        testing::with_relays("east", &[]),
        testing::cluster("west"),
        through(&["south"]),
    );

    assert_eq!(
        found[0].1, "gateways_unreachable",
        "west no longer names the relay"
    );
}

#[test]
fn relay_outside_the_allowed_regions_is_no_path() {
    let codes = |east, west, relays: &[&str]| -> Vec<&'static str> {
        let policy = FailoverPolicy {
            allowed_regions: Some([parse("eu")].into()),
            ..FailoverPolicy::default()
        };
        let inputs = FailoverInputs {
            policies: [(Scope::All, policy)].into(),
            ..through(relays)
        };

        problems(east, west, inputs)
            .into_iter()
            .map(|(_, code, _)| code)
            .collect()
    };

    let [public, private] = [testing::with_relays, testing::behind_nat];
    assert_eq!(
        codes(public("east", &[]), private("west", &["south"]), &[]),
        [""; 0]
    );

    assert_eq!(
        codes(private("east", &[]), private("west", &["south"]), &[]),
        ["relay_not_allowed"]
    );
    assert_eq!(
        codes(public("east", &[]), public("west", &["south"]), &["south"]),
        ["relay_not_allowed"]
    );
}

#[test]
fn named_relay_must_exist_and_opt_in() {
    let mut hidden = testing::relay("hidden");
    hidden.connectivity.get_or_insert_default().no_inbound = true;

    let shop = testing::behind_nat("shop", &["east", "gone", "hidden", "shop", "south"]);
    let others = [
        testing::with_relays("east", &[]),
        hidden,
        testing::relay("south"),
    ];

    let expected = [
        "east has not opted in; set connectivity.relay there",
        "no cluster named gone has joined; correct connectivity.relays",
        "hidden lacks an inbound address or an internal port; add it, or name another relay",
    ];
    assert_eq!(unusable_relays(&shop, &by_id(others)), expected);
}
