//! Targets and reverse sessions with NAT, relays and an HTTP proxy.

use std::sync::Arc;

use agent_data_plane::ClusterTag;
use agent_ir::Priority;
use federation_model::testing::{self, parse};
use federation_model::{Cluster, EndpointId, EndpointList, FailoverInputs, Link};

use super::fixture::{Clusterset, config};
use crate::{DesiredState, FailoverContext, ImportPlanner, LocalPaths, PlanConfig};

const ECHO: &str = "
{kind: Namespace, metadata: {name: demo}}
---
{kind: Service, metadata: {name: echo, namespace: demo}, spec: {ports: [{port: 80}]}}
---
kind: EndpointSlice
metadata: {name: echo, namespace: demo, labels: {kubernetes.io/service-name: echo}}
addressType: IPv4
ports: [{port: 8080}]
endpoints: [{addresses: [10.1.0.1]}]
---
{kind: ServiceExport, metadata: {name: echo, namespace: demo}}
";

const INTERNAL: &str = "10.0.0.9:15444";
const SOUTH: &str = "192.0.2.2:15443";
const WEST: &str = "192.0.2.3:15443";

/// Only `west` exports, and `south` is a relay.
fn clusterset(east: Cluster, west: Cluster) -> Clusterset {
    let mut all = Clusterset::new(&[("east", ""), ("south", ""), ("west", ECHO)]);
    for given in [east, testing::relay("south"), west] {
        let cluster = all.view.clusters.get_mut(&given.id).unwrap();
        if given.has_no_inbound() {
            cluster.gateways.clear();
        }
        cluster.connectivity = given.connectivity;
    }

    let exporters = Arc::make_mut(all.view.exports.get_mut(&parse("demo/echo")).unwrap());
    let list = EndpointList::from_iter([(EndpointId(1), testing::listed_endpoint(&[]))]);
    Arc::make_mut(exporters.get_mut(&parse("west")).unwrap()).endpoint_list = Some(list);
    all
}

/// Plans with a cache that has an earlier plan.
fn plan(
    all: &Clusterset,
    id: &str,
    uses_http_proxy: bool,
    failover: &FailoverContext,
) -> DesiredState {
    let paths = LocalPaths {
        internal_addresses: [parse(INTERNAL)].into(),
        uses_http_proxy,
    };

    let config = PlanConfig {
        paths,
        ..config(id)
    };
    let local = &all.locals[&parse(id)];
    let mut planner = ImportPlanner::default();
    planner.plan(&all.view, local, &config, &FailoverContext::default());
    planner.plan(&all.view, local, &config, failover)
}

/// The addresses that gateways try in order, and those of Envoys.
fn addresses(plan: &DesiredState) -> [Vec<String>; 2] {
    let import = plan.clusterset.imports.values().next().unwrap();
    let of = |priorities: &[Priority]| {
        let endpoints = priorities.iter().flat_map(|priority| &priority.endpoints);
        endpoints
            .flat_map(|endpoint| endpoint.addresses())
            .map(ToString::to_string)
            .collect()
    };
    [of(&import.by_gateway), of(&import.port.priorities)]
}

#[test]
fn relay_follows_the_direct_path_until_that_fails() {
    let all = clusterset(
        testing::with_relays("east", &[]),
        testing::with_relays("west", &["south"]),
    );
    let direct = plan(&all, "east", false, &FailoverContext::default());
    assert_eq!(addresses(&direct), [[WEST, SOUTH]; 2]);
    let import = direct.clusterset.imports.values().next().unwrap();
    let sni = import
        .port
        .endpoints()
        .next()
        .unwrap()
        .remote
        .as_ref()
        .unwrap()
        .sni();
    assert_eq!(
        ClusterTag::in_server_name(&sni),
        Some(ClusterTag::of(&parse("west")))
    );

    let unreachable = [(parse("west"), parse(WEST))].into();
    let links = [(
        parse("west"),
        Link {
            relays: vec![parse("south")],
            ..Link::default()
        },
    )]
    .into();
    let inputs = Arc::new(FailoverInputs {
        links,
        ..FailoverInputs::default()
    });
    for failover in [
        FailoverContext {
            unreachable,
            ..FailoverContext::default()
        },
        FailoverContext {
            inputs,
            ..FailoverContext::default()
        },
    ] {
        assert_eq!(
            addresses(&plan(&all, "east", false, &failover)),
            [[SOUTH, WEST]; 2]
        );
    }
}

#[test]
fn cluster_behind_nat_is_reached_at_the_local_gateways_or_at_a_relay() {
    let west = || testing::behind_nat("west", &["south"]);

    for (east, expected) in [
        (testing::with_relays("east", &[]), vec![INTERNAL, SOUTH]),
        (testing::behind_nat("east", &[]), vec![SOUTH]),
    ] {
        let planned = plan(
            &clusterset(east, west()),
            "east",
            false,
            &FailoverContext::default(),
        );
        assert_eq!(addresses(&planned), [expected.clone(), expected]);
    }
}

#[test]
fn both_ends_of_a_reverse_session_agree() {
    let all = clusterset(
        testing::with_relays("east", &[]),
        testing::behind_nat("west", &["south"]),
    );

    let [east, south, west] = ["east", "south", "west"].map(|id| {
        plan(&all, id, false, &FailoverContext::default())
            .clusterset
            .paths
    });

    assert_eq!(
        Vec::from_iter(west.reverse_to.keys().map(|id| id.as_str())),
        ["east", "south"]
    );

    let is_relayed = [east, south].map(|paths| {
        paths
            .reverse_cluster(&parse("west"))
            .map(|it| it.is_relayed)
    });
    assert_eq!(is_relayed, [Some(false), Some(true)]);
}

#[test]
fn only_exporters_are_probed_through_a_relay() {
    let all = clusterset(
        testing::behind_nat("east", &["south"]),
        testing::behind_nat("west", &["south"]),
    );

    let probed = |from, to| {
        plan(&all, from, false, &FailoverContext::default())
            .clusterset
            .gateways[&parse(to)]
            .len()
    };
    assert_eq!([probed("east", "west"), probed("west", "east")], [1, 0]);
}

#[test]
fn envoys_behind_an_http_proxy_connect_through_the_local_gateways() {
    let all = clusterset(
        testing::behind_nat("east", &[]),
        testing::with_relays("west", &[]),
    );
    let planned = plan(&all, "east", true, &FailoverContext::default());
    assert_eq!(addresses(&planned), [[WEST], [INTERNAL]]);
}
