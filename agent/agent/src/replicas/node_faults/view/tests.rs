//! Runs all replicas of a modeled cluster together.

use super::*;
use crate::replicas::testing::ready_pod;

struct Cluster {
    pods: Vec<SystemPod>,
    dns_nodes: Vec<&'static str>,
    views: BTreeMap<String, NetworkView>,
    /// Pairs of nodes whose pods cannot reach each other.
    broken_links: Vec<[&'static str; 2]>,
    dead_nodes: Vec<&'static str>,
    stopped_pods: BTreeMap<&'static str, Outcome>,
    /// Each removal, as "Mark agent-a".
    removals: BTreeSet<String>,
}

impl Cluster {
    /// The pods are named after their component and their node: "agent-a".
    fn new(pods: &[&str], dns_nodes: &[&'static str]) -> Self {
        let mut cluster = Self {
            pods: pods.iter().map(|name| ready_pod(name)).collect(),
            dns_nodes: dns_nodes.to_vec(),
            views: BTreeMap::new(),
            broken_links: Vec::new(),
            dead_nodes: Vec::new(),
            stopped_pods: BTreeMap::new(),
            removals: BTreeSet::new(),
        };
        cluster.run(1);
        cluster
    }

    fn spread(dns_nodes: &[&'static str]) -> Self {
        Self::new(&["agent-a", "agent-b", "gateway-a", "gateway-b"], dns_nodes)
    }

    fn probe(&self, from: &str) -> Round {
        let reaches = |to: &str| {
            let is_broken =
                |link: &[&str; 2]| from != to && link.contains(&from) && link.contains(&to);
            !self.dead_nodes.contains(&to) && !self.broken_links.iter().any(is_broken)
        };

        let pods = self.pods.iter().map(|pod| PodProbe {
            pod: pod.clone(),
            outcome: match self.stopped_pods.get(pod.name.as_str()) {
                Some(outcome) => *outcome,
                None if reaches(&pod.node) => Outcome::Responds,
                None => Outcome::Unreachable,
            },
        });
        let dns_nodes = self.dns_nodes.iter();

        Round {
            pods: pods.collect(),
            dns_nodes: dns_nodes
                .map(|node| ((*node).to_owned(), reaches(node)))
                .collect(),
        }
    }

    /// All replicas decide from the same list of pods, so their writes race.
    fn run(&mut self, rounds: u32) {
        for _ in 0..rounds {
            let listed = self.pods.clone();
            for own in listed
                .iter()
                .filter(|pod| pod.component == Component::Replica)
            {
                if !self.dead_nodes.contains(&own.node.as_str()) {
                    self.run_replica(own, &listed);
                }
            }
        }
    }

    fn run_replica(&mut self, own: &SystemPod, listed: &[SystemPod]) {
        let round = self.probe(&own.node);
        let mut view = self.views.remove(&own.name).unwrap_or_default();
        view.record(&own.name, &round);

        let pod = self.pod(&own.name);
        pod.report = view.report();
        pod.is_ready &= !view.is_isolated(own, listed);

        for removal in view.removals(own, listed) {
            view.record_removal(&removal);
            self.removals
                .insert(format!("{:?} {}", removal.kind, removal.pod.name));

            let pod = self.pod(&removal.pod.name);
            pod.is_ready = false;
            pod.is_terminating |= removal.kind == RemovalKind::Evict;
        }
        self.views.insert(own.name.clone(), view);
    }

    /// Makes the pods ready that pass their readiness probe.
    fn run_kubelets(&mut self) {
        let listed = self.pods.clone();
        for pod in &mut self.pods {
            if !self.dead_nodes.contains(&pod.node.as_str()) {
                let view = self.views.get(&pod.name);
                let is_isolated = view.is_some_and(|view| view.is_isolated(pod, &listed));
                pod.is_ready = !pod.is_terminating && !is_isolated;
            }
        }
    }

    fn pod(&mut self, name: &str) -> &mut SystemPod {
        self.pods.iter_mut().find(|pod| pod.name == name).unwrap()
    }

    fn ready(&self) -> Vec<&str> {
        let ready = self.pods.iter().filter(|pod| pod.is_ready);
        ready.map(|pod| pod.name.as_str()).collect()
    }

    fn failed_nodes(&self, replica: &str) -> Vec<String> {
        self.views[replica].failed_nodes().into_iter().collect()
    }
}

#[test]
fn pods_of_a_dead_node_are_marked_with_or_without_a_third_node() {
    for dns_nodes in [&[][..], &["a"], &["c"]] {
        let mut cluster = Cluster::spread(dns_nodes);
        cluster.dead_nodes.push("a");

        cluster.run(ROUNDS_TO_REMOVE - 1);
        assert!(cluster.removals.is_empty());

        cluster.run(20);
        assert_eq!(
            Vec::from_iter(&cluster.removals),
            ["Mark agent-a", "Mark gateway-a"]
        );
        assert_eq!(cluster.failed_nodes("agent-b"), ["a"]);
    }
}

#[test]
fn pods_of_a_node_that_is_cut_off_stay_out_although_its_kubelet_runs() {
    let mut cluster = Cluster::spread(&["c"]);
    cluster.broken_links = vec![["a", "b"], ["a", "c"]];
    cluster.run(ROUNDS_TO_REMOVE);
    assert_eq!(cluster.ready(), ["agent-b", "gateway-b"]);

    for _ in 0..10 {
        cluster.run(3);
        cluster.run_kubelets();
        cluster.run(1);
        assert_eq!(cluster.ready(), ["agent-b", "gateway-b"]);
    }
    assert!(cluster.removals.contains("Evict gateway-a"));
    assert_eq!(cluster.failed_nodes("agent-b"), ["a"]);

    cluster.broken_links.clear();
    cluster.run(1);
    cluster.run_kubelets();
    assert_eq!(cluster.ready(), ["agent-a", "agent-b", "gateway-b"]);
    assert!(cluster.pods.iter().all(|pod| pod.report.is_none()));
}

#[test]
fn no_pod_leaves_if_no_node_is_known_to_be_worse_off() {
    for (dns_nodes, broken_links) in [
        (&["c"][..], vec![["a", "b"]]),
        (&["a", "b"], vec![["a", "b"]]),
        (&["c"], vec![["a", "b"], ["a", "c"], ["b", "c"]]),
    ] {
        let mut cluster = Cluster::spread(dns_nodes);
        cluster.broken_links = broken_links;
        cluster.run(20);

        assert_eq!(cluster.ready().len(), 4, "{:?}", cluster.broken_links);
        assert_eq!(cluster.failed_nodes("agent-a"), ["b"]);
    }
}

#[test]
fn replicas_of_the_only_surviving_node_stay() {
    let mut cluster = Cluster::spread(&["c"]);
    cluster.dead_nodes = vec!["a", "c"];
    cluster.run(20);
    assert!(cluster.pod("agent-b").is_ready && cluster.pod("gateway-b").is_ready);
}

#[test]
fn only_agent_removes_no_gateway_while_its_own_node_is_cut_off() {
    let mut cluster = Cluster::new(&["agent-a", "gateway-a", "gateway-b"], &["c"]);
    cluster.broken_links = vec![["a", "b"], ["a", "c"]];
    cluster.run(20);
    assert!(cluster.removals.is_empty());
}

#[test]
fn isolated_agent_returns_when_the_other_one_is_not_ready() {
    let mut cluster = Cluster::spread(&["c"]);
    cluster.broken_links = vec![["a", "b"], ["a", "c"]];
    cluster.run(10);

    cluster.dead_nodes.push("b");
    cluster.pod("agent-b").is_ready = false;
    cluster.run_kubelets();
    assert!(cluster.ready().contains(&"agent-a"));
}

#[test]
fn gateway_on_a_node_without_an_agent_is_evicted_after_its_kubelet_has_made_it_ready() {
    let mut cluster = Cluster::new(&["agent-a", "gateway-b", "gateway-c"], &[]);
    cluster.broken_links = vec![["a", "c"], ["b", "c"]];
    cluster.run(10);
    assert_eq!(Vec::from_iter(&cluster.removals), ["Mark gateway-c"]);

    cluster.run_kubelets();
    cluster.run(1);
    assert!(cluster.removals.contains("Evict gateway-c"));

    cluster.pods.retain(|pod| !pod.is_terminating);
    cluster.run(10);
    assert_eq!(cluster.failed_nodes("agent-a"), ["c"]);
    cluster.run(ROUNDS_AFTER_EVICTION);
    assert!(cluster.failed_nodes("agent-a").is_empty());
}

#[test]
fn last_gateway_and_pods_that_never_responded_stay() {
    let mut cluster = Cluster::new(&["agent-a", "gateway-b"], &["c"]);
    cluster.dead_nodes = vec!["b", "d"];
    cluster.pods.push(ready_pod("agent-d"));
    cluster.run(20);

    assert!(cluster.removals.is_empty());
    assert_eq!(cluster.failed_nodes("agent-a"), ["b"]);
}

#[test]
fn node_is_named_if_its_pods_hang_but_not_if_they_crash() {
    for (outcome, expected) in [(Outcome::Hangs, &["b"][..]), (Outcome::Refuses, &[])] {
        let mut cluster = Cluster::new(&["agent-a", "gateway-a", "gateway-b"], &["c"]);
        cluster.stopped_pods.insert("gateway-b", outcome);
        cluster.run(10);

        assert_eq!(Vec::from_iter(&cluster.removals), ["Mark gateway-b"]);
        assert_eq!(cluster.failed_nodes("agent-a"), expected);
    }
}
