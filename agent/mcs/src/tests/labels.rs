//! The objects for Services that a label exports, or lets fail over.

use std::num::NonZeroU16;
use std::sync::Arc;
use std::time::Duration;

use agent_imports::pod_access::{RemotePorts, ServiceAccess};
use agent_objects::service_labels::{Decision, ExportDecision, Obstacle};
use federation_model::ServiceId;
use federation_model::export::Protocol;
use serde_json::{Value, json};

use super::controller::decide;
use super::fixture::setup;
use crate::labeled::LabeledService;
use crate::postponed_writes::EXPORT_DELAY;
use crate::testing::Store;
use crate::{Action, FailoverState, Freshness, Input, ObservedObjects, PostponedWrites};

const SLICE: &str = "EndpointSlice demo/echo-failover-2soqq2mch7-v4";
const EXPORT: &str = "ServiceExport demo/echo";

/// A cluster whose Service `demo/echo` is also exported by `west`.
struct Cluster {
    input: Input,
    store: Store,
    labels: Decision,
    has_ready_pod: bool,
    release_uid: Option<String>,
}

fn echo() -> ServiceId {
    "demo/echo".parse().unwrap()
}

impl Cluster {
    fn new() -> Self {
        let (input, store) = setup(
            "kind: Federation\nexports: [{cluster: west, service: demo/echo, ports: ['a:80/TCP', 'b:81/TCP']}]
---\nkind: Namespace\nmetadata: {name: demo}",
        );
        let labels = Decision {
            failover: Some(Ok(())),
            ..Decision::default()
        };

        let mut cluster = Self {
            input,
            store,
            labels,
            has_ready_pod: true,
            release_uid: None,
        };
        cluster.set_remote(&[80, 81], false);
        cluster
    }

    fn set_remote(&mut self, ports: &[u16], is_manual: bool) {
        let ports = ports.iter().filter_map(|port| NonZeroU16::new(*port));
        let served = ports.map(|port| (port, Protocol::Tcp)).collect();
        let remote = RemotePorts { served, is_manual };
        self.input.remote = Arc::new([(echo(), Arc::new(remote))].into());
    }

    /// Reconciles until nothing is left, and returns the state of the failover.
    fn reconcile(&mut self) -> Option<FailoverState> {
        let ports = json!([{"name": "web", "port": 80}, {"name": "own", "port": 82}, {"name": "metrics", "port": 81}]);
        let spec = json!({"selector": {"app": "echo"}, "ipFamilies": ["IPv4"], "ports": ports});
        let service = json!({"metadata": {"uid": "uid-echo"}, "spec": spec});
        let service = serde_json::from_value(service).unwrap();
        let labeled = LabeledService::new(&service, &self.labels, self.has_ready_pod);

        for _ in 0..8 {
            let mut observed = self.store.observe();
            observed.exports_by_label = true;
            observed.release_uid.clone_from(&self.release_uid);
            observed.labeled.set(&echo(), labeled.clone().map(Arc::new));

            let (desired, actions) = decide(&self.input, &observed);
            if actions.is_empty() {
                return desired.failover_states.get(&echo()).copied();
            }
            self.store
                .apply_actions(&actions, &observed, "2026-01-01T00:00:00Z");
        }
        panic!("actions are left");
    }

    /// The names of the ports that lead to gateways; `None` without a slice.
    fn forwarded(&self) -> Option<Vec<Value>> {
        let slice = self.store.get(SLICE)?;
        let ports = slice["ports"].as_array().unwrap();
        assert_eq!(ports.is_empty(), slice["endpoints"] == json!([]));
        Some(ports.iter().map(|port| port["name"].clone()).collect())
    }
}

#[test]
fn role_of_the_agent_is_the_only_owner_of_a_failover_slice() {
    let mut cluster = Cluster::new();
    cluster.has_ready_pod = false;
    let mut owners = |uid: Option<&str>| {
        cluster.release_uid = uid.map(str::to_owned);
        cluster.reconcile();
        cluster.store.get(SLICE).unwrap()["metadata"]["ownerReferences"].clone()
    };
    let role = |uid| {
        json!([{
            "apiVersion": "rbac.authorization.k8s.io/v1", "kind": "ClusterRole",
            "name": "isthmus-agent", "uid": uid, "controller": false,
        }])
    };

    assert_eq!(owners(None)[0]["kind"], "ServiceImport");
    assert_eq!(owners(Some("first")), role("first"));
    assert_eq!(owners(None), role("first"), "a restart writes nothing");
    assert_eq!(owners(Some("second")), role("second"));
}

#[test]
fn gateways_are_listed_only_without_a_local_pod_and_with_a_remote_target() {
    let mut cluster = Cluster::new();
    assert_eq!(cluster.reconcile(), Some(FailoverState::LocalPods));
    assert_eq!(cluster.forwarded(), Some(vec![]));

    // West lacks the port `own`, and serves the port for metrics.
    cluster.has_ready_pod = false;
    assert_eq!(cluster.reconcile(), Some(FailoverState::OtherClusters));
    assert_eq!(cluster.forwarded(), Some(vec![json!("web")]));

    cluster.set_remote(&[81], false);
    assert_eq!(cluster.reconcile(), Some(FailoverState::Unavailable));
    assert_eq!(cluster.forwarded(), Some(vec![]));

    cluster.labels.failover = None;
    assert_eq!(cluster.reconcile(), None);
    assert_eq!(cluster.forwarded(), None);
}

#[test]
fn service_with_a_policy_that_the_gateways_cannot_evaluate_gets_no_endpoints() {
    let mut cluster = Cluster::new();
    cluster.has_ready_pod = false;
    let access = ServiceAccess {
        has_unevaluated_policy: true,
        ..ServiceAccess::default()
    };
    let plan = Arc::make_mut(&mut cluster.input.plan);
    plan.pod_access.services.insert(echo(), access);

    let unsupported = FailoverState::Unsupported(Obstacle::UnevaluatedPolicy);
    assert_eq!(cluster.reconcile(), Some(unsupported));
    assert_eq!(cluster.forwarded(), None);
}

#[test]
fn service_with_an_active_cluster_gets_no_endpoints() {
    let mut cluster = Cluster::new();
    cluster.has_ready_pod = false;
    cluster.reconcile();

    cluster.set_remote(&[80], true);
    let unsupported = FailoverState::Unsupported(Obstacle::ManualFailover);
    assert_eq!(cluster.reconcile(), Some(unsupported));
    assert_eq!(cluster.forwarded(), None);
}

#[test]
fn restarted_agent_fails_over_and_back_without_the_servers() {
    let mut cluster = Cluster::new();
    cluster.reconcile();

    Arc::make_mut(&mut cluster.input.catalog).freshness = Freshness::Cached;
    cluster.has_ready_pod = false;
    cluster.reconcile();
    assert_eq!(cluster.forwarded(), Some(vec![json!("web")]));

    Arc::make_mut(&mut cluster.input.catalog).freshness = Freshness::Unknown;
    cluster.reconcile();
    assert_eq!(cluster.forwarded(), Some(vec![json!("web")]));

    cluster.has_ready_pod = true;
    cluster.reconcile();
    assert_eq!(cluster.forwarded(), None);
}

#[test]
fn generated_export_follows_the_label_and_outlasts_an_invalid_value() {
    let mut cluster = Cluster::new();
    for (decision, exists) in [
        (ExportDecision::Unchanged, false),
        (ExportDecision::Present, true),
        (ExportDecision::Unchanged, true),
        (ExportDecision::Absent, false),
    ] {
        cluster.labels.export = decision;
        cluster.reconcile();
        assert_eq!(cluster.store.get(EXPORT).is_some(), exists, "{decision:?}");
    }
}

#[test]
fn export_that_a_user_has_applied_stays() {
    let annotation = json!({"kubectl.kubernetes.io/last-applied-configuration": "{}"});
    for (field, value) in [
        ("labels", json!({})),
        ("annotations", annotation),
        (
            "managedFields",
            json!([{"manager": "flux", "operation": "Apply"}]),
        ),
    ] {
        let mut cluster = Cluster::new();
        cluster.labels.export = ExportDecision::Present;
        cluster.reconcile();

        let mut export = cluster.store.get(EXPORT).unwrap().clone();
        export["metadata"][field] = value;
        cluster.store.insert(EXPORT, export);
        cluster.labels.export = ExportDecision::Absent;
        cluster.reconcile();
        assert!(cluster.store.get(EXPORT).is_some(), "{field}");
    }
}

#[test]
fn new_export_waits_for_a_handwritten_one() {
    let mut postponed = PostponedWrites::default();
    let mut is_created_at = |now| {
        let service_uid = String::new();
        let mut actions = vec![Action::CreateExport {
            id: echo(),
            service_uid,
            annotations: Default::default(),
        }];
        postponed.postpone(&mut actions, &ObservedObjects::default(), now);
        (!actions.is_empty(), postponed.next_write())
    };

    assert_eq!(is_created_at(Duration::ZERO), (false, Some(EXPORT_DELAY)));
    assert_eq!(is_created_at(EXPORT_DELAY), (true, None));
}

#[test]
fn only_listed_namespaces_are_created() {
    for (pattern, is_created) in [("demo", true), ("de*", true), ("*", true), ("de", false)] {
        let mut cluster = Cluster::new();
        cluster.store.remove("Namespace demo");
        cluster.input.creatable_namespaces = [pattern.to_owned().try_into().unwrap()].into();

        cluster.reconcile();
        let import = cluster.store.get("ServiceImport demo/echo");
        assert_eq!(import.is_some(), is_created, "{pattern}");
    }
}
