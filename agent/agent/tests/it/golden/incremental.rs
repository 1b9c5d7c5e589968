//! The caches of the translator and the encoder never change a result.

use std::collections::{BTreeMap, BTreeSet};

use agent_plan::translate::{Translation, Translator};
use agent_xds::build::{Encoder, PodDestinations};
use agent_xds::{ResourceType, Snapshot};
use federation_model::data_plane::GatewayConfig;
use proptest::prelude::*;
use proptest::test_runner::RngSeed;
use serde_json::{Value, json};

use super::cases;
use super::outputs::{federation, nodes};
use crate::support::resources::{Resources, settings};

struct Agent(Translator, Encoder, PodDestinations);

impl Agent {
    fn new() -> Self {
        let mut pods = PodDestinations::default();
        pods.add(&["10.1.0.2:8080".to_owned()]);
        Self(Translator::new(settings()), Encoder::default(), pods)
    }

    fn apply(&mut self, resources: &[&Value], federation: GatewayConfig) -> (Translation, [Snapshot; 4]) {
        let translation = Resources::decode(resources.iter().copied()).translate(&mut self.0, federation);
        let snapshots = nodes().map(|(_, node)| self.1.encode(&translation.ir, &node, &mut self.2));
        (translation, snapshots)
    }
}

/// The resources that differ, or that only one wildcard subscription includes.
fn changes(snapshots: [&Snapshot; 2], kind: ResourceType) -> BTreeSet<&String> {
    let [before, after] = snapshots.map(|snapshot| {
        let resources = snapshot.resources(kind);
        resources
            .iter()
            .map(|(name, resource)| (name, (resource, resources.lists(name))))
            .collect::<BTreeMap<_, _>>()
    });
    before.keys().chain(after.keys()).copied().filter(|name| before.get(name) != after.get(name)).collect()
}

/// Each step adds or removes one resource, or changes the federation.
fn check_steps(start: &[bool], steps: &[usize]) {
    let mut all: Vec<(Value, bool)> = Vec::new();
    for ((name, resources), exists) in cases().into_iter().zip(start.iter().cycle()) {
        all.extend(resources.into_iter().map(|resource| (resource, *exists || name == "cluster")));
    }
    let (mut agent, mut config, mut last) = (Agent::new(), federation(), <[Snapshot; 4]>::default());
    for step in steps {
        match (step % (all.len() + 12)).checked_sub(12) {
            Some(index) => all[index].1 ^= true,
            None => match step % 4 {
                0 => config.egress.clear(),
                1 => config.ingress.clear(),
                2 => config
                    .egress
                    .values_mut()
                    .for_each(|port| port.demote(|target| target.address.port() == 8080)),
                _ => config = federation(),
            },
        }
        let resources: Vec<_> =
            all.iter().filter(|(_, exists)| *exists).map(|(resource, _)| resource).collect();
        let (translation, snapshots) = agent.apply(&resources, config.clone());
        let (fresh_translation, fresh) = Agent::new().apply(&resources, config.clone());
        assert_eq!(translation, fresh_translation);
        for ((snapshot, fresh), last) in snapshots.iter().zip(&fresh).zip(&last) {
            for kind in ResourceType::ALL {
                assert_eq!(changes([snapshot, fresh], kind), BTreeSet::new(), "{kind:?}");
                // A stream sends only what the version and the list of changes announce.
                let (now, before, changed) =
                    (snapshot.resources(kind), last.resources(kind), changes([snapshot, last], kind));
                assert!(changed.is_empty() || now.version() != before.version(), "{changed:?}");
                assert!(
                    now.changed_since(before).is_none_or(|listed| changed.is_subset(&listed.collect())),
                    "{changed:?}"
                );
            }
        }
        last = snapshots;
    }
}

proptest! {
    #![proptest_config(ProptestConfig { cases: 16, rng_seed: RngSeed::Fixed(1), ..ProptestConfig::default() })]

    #[test]
    fn incremental_output_equals_a_fresh_build(start: [bool; 32], steps in prop::collection::vec(0..10_000_usize, 2..40)) {
        check_steps(&start, &steps);
    }
}

/// Envoy closes connections when their listener or cluster changes.
#[test]
fn change_affects_one_type_of_resource() {
    let (cases, weight) = (cases(), "/spec/rules/0/backendRefs/0/weight");
    for (case, kind, field, value, expected) in [
        ("ingress_streams", "TCPRoute", weight, json!(9), &[ResourceType::Extension][..]),
        ("ingress_https", "Secret", "/stringData/tls.key", json!("new"), &[ResourceType::Secret]),
        (
            "ingress_udp",
            "EndpointSlice",
            "/endpoints/0/addresses/0",
            json!("10.1.0.8"),
            &[ResourceType::Endpoint],
        ),
        ("tcp_split", "VirtualService", "/spec/tcp/0/route/0/weight", json!(9), &[ResourceType::Endpoint]),
        (
            "canary",
            "VirtualService",
            "/spec/http/1/route/0/weight",
            json!(9),
            &[ResourceType::Route, ResourceType::VirtualHost],
        ),
        ("authorization", "AuthorizationPolicy", "/spec/action", json!("ALLOW"), &[ResourceType::Extension]),
    ] {
        let (mut agent, mut resources) =
            (Agent::new(), [cases["cluster"].clone(), cases[case].clone()].concat());
        let (_, before) = agent.apply(&Vec::from_iter(&resources), federation());
        *resources
            .iter_mut()
            .rfind(|resource| resource["kind"] == kind)
            .unwrap()
            .pointer_mut(field)
            .unwrap() = value;
        let (_, after) = agent.apply(&Vec::from_iter(&resources), federation());
        let is_changed = |kind: &ResourceType| {
            before.iter().zip(&after).any(|pair| !changes(pair.into(), *kind).is_empty())
        };
        assert_eq!(Vec::from_iter(ResourceType::ALL.into_iter().filter(is_changed)), expected, "{case}");
    }
}
