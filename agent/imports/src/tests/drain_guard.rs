//! The guard of the federation servers agrees with the planner: a drain that it accepts leaves each
//! client a target.

mod random;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use agent_exports::listing::EndpointLister;
use agent_exports::{DrainedZones, LocalView, LocalViewBuilder};
use agent_ir::dns::DnsKind;
use agent_ir::{Endpoint, Priority, Workloads};
use federation_model::failover::Routing;
use federation_model::testing::parse;
use federation_model::{
    ClusterId, Drain, DrainScope, FederationView, Item, Path, Traffic, UnixMillis, VipRanges,
};

use self::random::{Dice, Member, SERVICE};
use super::fixture::{config, facts};
use crate::{DesiredState, FailoverContext, PlanConfig, plan};

const CASES: u32 = 900;

/// What the agents publish, and what the servers then know.
fn publish(members: &[Member]) -> (Routing, Vec<LocalView>) {
    let mut routing = Routing::default();
    let mut locals = Vec::new();
    routing
        .view
        .vips
        .insert(parse(SERVICE), VipRanges::DEFAULT.nth(0).unwrap());

    for Member {
        cluster,
        objects,
        inputs,
        bundle,
        ..
    } in members
    {
        let mut builder = LocalViewBuilder::new(facts(cluster.id.as_str()));
        builder.drained = DrainedZones::new(cluster);
        let mut local = builder.build(objects, UnixMillis(0));
        assert_eq!(local.invalid, BTreeMap::new());

        EndpointLister::default().apply(&mut local, &cluster.trust_domain, &Workloads::default());
        for own in local.exports.values() {
            routing.view.upsert(Item::Export(Arc::clone(&own.export)));
        }

        routing
            .view
            .clusters
            .insert(cluster.id.clone(), cluster.clone());

        routing
            .view
            .bundles
            .insert(cluster.trust_domain.clone(), bundle.clone());
        routing
            .inputs
            .insert(cluster.id.clone(), Arc::clone(inputs));
        locals.push(local);
    }

    (routing, locals)
}

/// The kinds of clients and ports that have a reachable target in the plans of the agents.
fn served(members: &[Member]) -> BTreeSet<String> {
    let (Routing { view, .. }, locals) = publish(members);
    members
        .iter()
        .zip(&locals)
        .flat_map(|(member, local)| served_in(member, &view, local))
        .collect()
}

fn served_in(member: &Member, view: &FederationView, local: &LocalView) -> Vec<String> {
    let id = &member.cluster.id;
    let config = PlanConfig {
        paths: member.paths.clone(),
        ..config(id.as_str())
    };

    let failover = FailoverContext {
        inputs: Arc::clone(&member.inputs),
        ..FailoverContext::default()
    };
    let DesiredState {
        dns, clusterset, ..
    } = plan(view, local, &config, &failover);

    let is_reachable = |target: &Endpoint| {
        let Some(link) = member.inputs.links.get(&target.cluster) else {
            return true;
        };

        let relays = clusterset.paths.relay_addresses.get(&target.cluster);
        let path = |address| {
            relays
                .and_then(|all| all.get(address))
                .cloned()
                .map_or(Path::Direct, Path::Relay)
        };

        link.is_reachable()
            && target
                .addresses()
                .iter()
                .any(|address| link.may_use(&path(address)))
    };

    let has_target = |priorities: &[Priority]| {
        priorities
            .iter()
            .flat_map(|it| &it.endpoints)
            .any(is_reachable)
    };

    let tcp = clusterset.imports.iter().flat_map(|(port, import)| {
        [
            ("gateway", port, &import.by_gateway),
            ("sidecar", port, &import.port.priorities),
        ]
    });

    let udp = clusterset
        .udp_imports
        .iter()
        .map(|(port, import)| ("UDP", port, &import.by_gateway));
    let ports = tcp
        .chain(udp)
        .filter(|(_, _, priorities)| has_target(priorities));

    let headless = dns
        .services
        .values()
        .filter(|service| matches!(service.kind, DnsKind::Headless(_)));
    let ports = ports.map(|(client, port, _)| format!("{id}: {client} {port}"));
    ports
        .chain(headless.map(|_| format!("{id}: headless")))
        .collect()
}

fn set_traffic(members: &mut [Member], (id, scope): &(ClusterId, DrainScope), traffic: Traffic) {
    let cluster = &mut members
        .iter_mut()
        .find(|member| member.cluster.id == *id)
        .unwrap()
        .cluster;

    match scope {
        DrainScope::Cluster => cluster.traffic = traffic,
        part => drop(cluster.partial_traffic.insert(part.clone(), traffic)),
    }
}

#[test]
fn accepted_drain_leaves_each_client_a_target_in_its_plan() {
    let mut outcomes = BTreeMap::<_, u32>::new();

    let mut violations = Vec::new();
    for seed in 0..CASES {
        let mut dice = Dice::new(seed);
        let mut members = dice.members();
        let others: Vec<_> = (0..dice.pick(&[0, 0, 1, 2]))
            .map(|_| dice.drain())
            .collect();
        for other in &others {
            set_traffic(
                &mut members,
                other,
                Traffic::percent(dice.pick(&[0, 5, 50])),
            );
        }
        let requested = dice.drain();
        let (mut routing, _) = publish(&members);
        let under_way = Drain::new(UnixMillis(0), 60_000, Traffic::ALL, Traffic::NONE);
        routing.complete_drains(others.iter().map(|(id, scope)| (id, scope, &under_way)));
        let is_accepted = routing.stranded_by(&requested.0, &requested.1).is_empty();

        others
            .iter()
            .for_each(|other| set_traffic(&mut members, other, Traffic::NONE));
        let before = served(&members);
        set_traffic(&mut members, &requested, Traffic::NONE);
        let lost: Vec<String> = before.difference(&served(&members)).cloned().collect();
        if is_accepted && !lost.is_empty() {
            violations.push(format!(
                "seed {seed}: {} loses {lost:?}",
                requested.1.describe(&requested.0)
            ));
        }
        // Only drains that move traffic, and rejections that are justified, show that the cases are
        // relevant.
        let export = routing
            .view
            .exports
            .get(&parse(SERVICE))
            .and_then(|all| all.get(&requested.0));
        if export.is_some_and(|it| it.ready() > 0 && requested.1.affects(it))
            && is_accepted == lost.is_empty()
        {
            let scope = requested.1.to_string().replace("zone=b", "zone=a");
            *outcomes.entry((scope, is_accepted)).or_default() += 1;
        }
    }

    assert_eq!(violations, [""; 0]);
    assert!(
        outcomes.len() == 6 && outcomes.values().all(|count| *count >= CASES / 30),
        "{outcomes:?}"
    );
}
