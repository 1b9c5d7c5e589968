//! Plans with a load, and with drains of single services.

use std::collections::BTreeMap;
use std::sync::Arc;

use agent_ir::{ImportedPort, Priority};
use federation_model::capacity::{ClientLoad, Utilization};
use federation_model::testing::parse;
use federation_model::{DrainScope, Rate, Traffic};

use super::fixture::{Clusterset, config};
use crate::pod_access::{LocalPath, ServiceAccess};
use crate::{CapacityUse, DesiredState, FailoverContext, ImportPlanner};

/// Three clusters export `demo/a` and `demo/b`, each with one endpoint that takes 100 calls per
/// second.
fn clusterset() -> Clusterset {
    let service = |name| {
        format!(
            "---\n{{kind: Service, metadata: {{name: {name}, namespace: demo}}, spec: {{ports: [{{port: 80}}]}}}}\n---
kind: EndpointSlice\nmetadata: {{name: {name}, namespace: demo, labels: {{kubernetes.io/service-name: {name}}}}}
addressType: IPv4\nports: [{{port: 8080}}]\nendpoints: [{{addresses: [10.1.0.1]}}]\n---
kind: ServiceExport\nmetadata: {{name: {name}, namespace: demo, annotations: {{isthmus.dev/capacity: 100rps}}}}\n"
        )
    };

    let yaml = format!(
        "{{kind: Namespace, metadata: {{name: demo}}}}\n{}{}",
        service("a"),
        service("b")
    );
    Clusterset::new(&[("east", &yaml), ("south", &yaml), ("west", &yaml)])
}

fn load(demand: u32, room_in_west: Option<u32>) -> FailoverContext {
    let room = room_in_west
        .iter()
        .map(|room| (parse("west"), Utilization(*room)))
        .collect();
    let load = ClientLoad {
        demand: Rate::per_second(demand),
        room,
    };

    FailoverContext {
        loads: Arc::new([(parse("demo/a"), load)].into()),
        ..FailoverContext::default()
    }
}

fn import<'a>(plan: &'a DesiredState, port: &str) -> &'a Arc<ImportedPort> {
    &plan.clusterset.imports[&parse(port)]
}

/// The percentages of east, south and west in the first priority.
fn percentages(priorities: &[Priority]) -> [u32; 3] {
    let weights: BTreeMap<_, _> = priorities[0]
        .endpoints
        .iter()
        .map(|it| (it.cluster.as_str(), it.weight))
        .collect();
    let total: u32 = weights.values().sum();
    ["east", "south", "west"].map(|id| (weights.get(id).unwrap_or(&0) * 100 + total / 2) / total)
}

#[test]
fn load_changes_only_the_weights_of_its_own_service() {
    let all = clusterset();
    let mut planner = ImportPlanner::default();
    let mut plan = |failover| {
        planner.plan(
            &all.view,
            &all.locals[&parse("east")],
            &config("east"),
            &failover,
        )
    };

    let idle = plan(FailoverContext::default());

    for (demand, room, expected) in [
        (170, None, [50, 25, 25]),
        (170, Some(170_000), [50, 40, 10]),
        (85, None, [100, 0, 0]),
    ] {
        let loaded = plan(load(demand, room));
        let port = import(&loaded, "demo/a:80");
        let spills_over = expected[0] < 100;
        assert_eq!(
            [
                percentages(&port.by_gateway),
                percentages(&port.port.priorities)
            ],
            [expected; 2]
        );

        let local = Some(Rate::per_second(100));
        let remote_share = 1_000 - 10 * expected[0];
        assert_eq!(
            loaded.capacities[&parse("demo/a")],
            CapacityUse {
                local,
                remote_share,
                spills_over
            }
        );

        assert_eq!(port.spills_over, spills_over);
        assert!(Arc::ptr_eq(
            import(&loaded, "demo/b:80"),
            import(&idle, "demo/b:80")
        ));
        assert!(Arc::ptr_eq(&loaded.dns, &idle.dns));
    }
}

/// The agent cannot count these clients, so moving them would make the demand oscillate.
#[test]
fn clients_that_connect_directly_keep_the_local_pods_under_overload() {
    let all = clusterset();
    let mut config = config("east");
    let access = ServiceAccess {
        local_path: LocalPath::Direct,
        ..ServiceAccess::default()
    };
    config.pod_access.services.insert(parse("demo/a"), access);

    let direct = |demand| {
        crate::plan(
            &all.view,
            &all.locals[&parse("east")],
            &config,
            &load(demand, None),
        )
        .direct
    };

    assert_eq!(
        (direct(100_000), direct(0)[&parse("demo/a")].len()),
        (direct(0), 1)
    );
}

#[test]
fn drain_of_a_service_impairs_only_that_service_and_reaches_the_gateways_when_complete() {
    let mut all = clusterset();
    let scope = parse::<DrainScope>("demo/a");

    for (percent, expected) in [(50, [50, 25, 25]), (0, [0, 50, 50])] {
        let east = all.view.clusters.get_mut(&parse("east")).unwrap();
        east.partial_traffic
            .insert(scope.clone(), Traffic::percent(percent));

        let plan = all.plan("east");
        assert_eq!(
            percentages(&import(&plan, "demo/a:80").by_gateway),
            expected
        );
        assert_eq!(
            ["demo/a:80", "demo/b:80"].map(|port| import(&plan, port).impaired.len()),
            [1, 0]
        );

        let drains = Vec::from_iter(
            plan.clusterset
                .drains
                .iter()
                .map(|(scope, it)| (scope, it.closes)),
        );

        assert_eq!(
            drains,
            Vec::from_iter((percent == 0).then_some((&scope, false)))
        );
    }
}
