//! The caches of the translator and the encoder never change a result.

use std::collections::{BTreeMap, BTreeSet};

use agent_ambient::NodeConfig;
use agent_policy::Semantics;
use agent_testkit::node_stream::NodeStream;
use agent_translate::analysis::{Inventory, PodInventory};
use agent_xds::encoder::Encoder;
use agent_xds::{ResourceType, Snapshot};
use proptest::prelude::*;
use proptest::sample::{select, subsequence};
use serde_json::{Value, json};

use super::agent::{Agent, Results};
use super::outputs::{NODE_PROXIES, encode, nodes};
use super::{CASES, resources};

struct Pipeline(Agent, Encoder);

impl Pipeline {
    fn new(semantics: Semantics) -> Self {
        Self(Agent::new(&[], semantics), Encoder::default())
    }

    fn apply(&mut self, resources: &[Value]) -> (Results, [Snapshot; 7]) {
        let results = self.0.apply(resources);
        let snapshots = nodes().map(|(name, node)| {
            let mut envoy = self.1.connect(node);
            envoy.request_clusters(&["10.1.0.2:8080".to_owned()], |_| true);
            encode(&mut self.1, &results, name, envoy)
        });
        (results, snapshots)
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

    before
        .keys()
        .chain(after.keys())
        .copied()
        .filter(|name| before.get(name) != after.get(name))
        .collect()
}

/// Each step adds or removes one resource of some cases.
fn check_steps(semantics: Semantics, cases: &[&String], steps: &[usize]) {
    let mut all: Vec<(Value, bool)> = Vec::new();
    for resource in cases.iter().flat_map(|case| resources(case)) {
        if all.iter().all(|(known, _)| *known != resource) {
            all.push((resource, true));
        }
    }

    let mut agent = Pipeline::new(semantics);

    let mut node_proxies =
        NODE_PROXIES.map(|proxy| (NodeStream::new(proxy), NodeConfig::default()));
    let mut pods = PodInventory::default();

    let mut last = <[Snapshot; 7]>::default();
    for step in steps {
        let index = step % all.len();
        all[index].1 ^= true;
        let resources: Vec<_> = all
            .iter()
            .filter(|(_, exists)| *exists)
            .map(|(resource, _)| resource.clone())
            .collect();

        let (results, snapshots) = agent.apply(&resources);
        let (fresh_results, fresh) = Pipeline::new(semantics).apply(&resources);
        assert_eq!(results, fresh_results);

        let translation = &results.translation;
        assert_eq!(
            Inventory::with_cache(translation, &mut pods),
            Inventory::new(translation)
        );

        for (proxy, (stream, config)) in NODE_PROXIES.iter().zip(&mut node_proxies) {
            let mut fresh = NodeConfig::default();
            if NodeStream::new(proxy)
                .update(&mut fresh, &fresh_results.translation.ir)
                .is_some()
            {
                stream.update(config, &translation.ir);
                assert_eq!(*config, fresh, "{proxy}");
            }
        }

        for ((snapshot, fresh), last) in snapshots.iter().zip(&fresh).zip(&last) {
            for kind in ResourceType::ALL {
                assert_eq!(
                    changes([snapshot, fresh], kind),
                    BTreeSet::new(),
                    "{kind:?}"
                );

                // A stream sends only what the version and the list of changes announce.
                let now = snapshot.resources(kind);
                let before = last.resources(kind);
                let changed = changes([snapshot, last], kind);
                assert!(
                    changed.is_empty() || now.version() != before.version(),
                    "{changed:?}"
                );

                assert!(
                    now.changed_since(before)
                        .is_none_or(|listed| changed.is_subset(&listed.collect())),
                    "{changed:?}"
                );
            }
        }

        last = snapshots;
    }
}

/// Random steps seldom meet the few resources that depend on each other.
#[test]
fn removing_and_restoring_each_resource_equals_a_fresh_build() {
    for case in CASES.keys().filter(|case| case.starts_with("ambient/")) {
        let count = resources(case).len();
        let steps = Vec::from_iter((0..count).flat_map(|index| [index, index]));
        check_steps(Semantics::Isthmus, &[case], &steps);
    }
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(16))]

    #[test]
    fn incremental_output_equals_a_fresh_build(
        semantics in select(vec![Semantics::Isthmus, Semantics::Istio]),
        cases in subsequence(Vec::from_iter(CASES.keys()), 12),
        steps in prop::collection::vec(any::<usize>(), 2..30),
    ) {
        check_steps(semantics, &cases, &steps);
    }
}

/// Envoy closes connections when their listener or cluster changes.
#[test]
fn change_affects_one_type_of_resource() {
    let weight = "/spec/rules/0/backendRefs/0/weight";
    for (case, kind, field, value, expected) in [
        (
            "ingress/streams",
            "TCPRoute",
            weight,
            json!(9),
            &[ResourceType::Extension][..],
        ),
        (
            "ingress/https",
            "Secret",
            "/stringData/tls.key",
            json!("new"),
            &[ResourceType::Secret],
        ),
        (
            "ingress/udp",
            "EndpointSlice",
            "/endpoints/0/addresses/0",
            json!("10.1.0.8"),
            &[ResourceType::Endpoint],
        ),
        (
            "sidecar/tcp_split",
            "VirtualService",
            "/spec/tcp/0/route/0/weight",
            json!(9),
            &[ResourceType::Endpoint],
        ),
        (
            "sidecar/canary",
            "VirtualService",
            "/spec/http/1/route/0/weight",
            json!(9),
            &[ResourceType::Route, ResourceType::VirtualHost],
        ),
        (
            "security/authorization",
            "AuthorizationPolicy",
            "/spec/action",
            json!("ALLOW"),
            &[ResourceType::Extension],
        ),
    ] {
        let mut agent = Pipeline::new(Semantics::Isthmus);
        let mut resources = resources(case);
        let (_, before) = agent.apply(&resources);

        *resources
            .iter_mut()
            .rfind(|resource| resource["kind"] == kind && resource["cluster"].is_null())
            .unwrap()
            .pointer_mut(field)
            .unwrap() = value;

        let (_, after) = agent.apply(&resources);
        let is_changed = |kind: &ResourceType| {
            before
                .iter()
                .zip(&after)
                .any(|pair| !changes(pair.into(), *kind).is_empty())
        };

        assert_eq!(
            Vec::from_iter(ResourceType::ALL.into_iter().filter(is_changed)),
            expected,
            "{case}"
        );
    }
}

/// Envoy closes the connections of a removed filter chain.
#[test]
fn sidecar_keeps_its_listeners_when_its_pod_leaves_a_service() {
    let mut resources = resources("sidecar/undeclared_protocol");
    for service in resources
        .iter_mut()
        .filter(|resource| resource["spec"]["clusterIP"] == "10.96.0.4")
    {
        service["spec"]["ports"] = json!([{"port": 80}]);
    }

    let is_service = |resource: &Value| resource["kind"] == "Service";
    let (_, node) = nodes()
        .into_iter()
        .find(|(proxy, _)| *proxy == "sidecar")
        .unwrap();
    let Pipeline(mut agent, mut encoder) = Pipeline::new(Semantics::Isthmus);
    let mut envoy = encoder.connect(node);

    let mut has_late_chains = |resources: &[Value]| {
        let snapshot = encoder.encode(&agent.apply(resources).translation.ir, &mut envoy);
        let listeners = snapshot.resources(ResourceType::Listener);
        let inbound =
            String::from_utf8_lossy(&listeners.get("inbound").unwrap().body.value).into_owned();
        [
            inbound.contains("mtls_late"),
            listeners.get("late_detection").is_some(),
        ]
    };

    let without_service: Vec<_> = resources
        .iter()
        .filter(|resource| !is_service(resource))
        .cloned()
        .collect();

    assert_eq!(has_late_chains(&without_service), [false; 2]);
    assert_eq!(has_late_chains(&resources), [true; 2]);
    assert_eq!(has_late_chains(&without_service), [true; 2]);
}
