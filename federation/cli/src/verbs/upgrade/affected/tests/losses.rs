//! What the upgrade lists for the Service `shop/app`, which west exports too.

use std::sync::Arc;

use agent_objects::service_labels::ExportByLabel;
use federation_model::active_cluster::ActiveCluster;
use federation_model::{Export, testing};

use super::super::losses::{self, Before};
use super::*;

const LABELED: &str = "
{apiVersion: v1, kind: Namespace, metadata: {name: shop, labels: {isthmus.dev/export: 'true', isthmus.dev/cluster-local: failover}}}
---
{apiVersion: multicluster.x-k8s.io/v1beta1, kind: ServiceExport, metadata: {name: app, namespace: shop, labels: {app.kubernetes.io/managed-by: isthmus}}}
---
{apiVersion: v1, kind: Pod, metadata: {name: friend, namespace: shop, labels: {app: friend}}, status: {podIPs: [{ip: 10.1.0.1}]}}
---
{apiVersion: v1, kind: Pod, metadata: {name: stranger, namespace: shop}, status: {podIPs: [{ip: 10.1.0.2}]}}
";
const HTTP: &str = "[{name: http, port: 80}]";

struct Case<'a> {
    ports: &'a str,
    resources: &'a str,
    is_failing_over: bool,
    claim_of_west: Option<ActiveCluster>,
}

const STATELESS: Case<'_> = Case {
    ports: HTTP,
    resources: "",
    is_failing_over: false,
    claim_of_west: None,
};

impl Case<'_> {
    /// Each loss, with whether it stops the upgrade.
    fn losses(&self) -> Vec<(String, bool)> {
        let Self {
            ports, resources, ..
        } = self;
        let endpoints = if self.is_failing_over {
            "[{addresses: [10.1.9.9]}]"
        } else {
            "[]"
        };
        let text = format!(
            "{LABELED}---
{{apiVersion: v1, kind: Service, metadata: {{name: app, namespace: shop}}, spec: {{clusterIP: 10.96.0.8, selector: {{app: a}}, ports: {ports}}}}}
---
{{apiVersion: discovery.k8s.io/v1, kind: EndpointSlice, addressType: IPv4, endpoints: {endpoints}, metadata: {{name: app-failover, namespace: shop, labels:
  {{kubernetes.io/service-name: app, isthmus.dev/failover-endpoints: 'true', endpointslice.kubernetes.io/managed-by: isthmus.dev}}}}}}
{resources}"
        );
        let documents = yaml::documents(text.as_bytes()).unwrap();
        let objects: Vec<Value> = documents.iter().map(Node::to_json).collect();

        let settings = settings::from_config("", "isthmus-system").unwrap().mesh;
        let state = ClusterState::new(
            parse("east"),
            settings,
            &objects,
            BTreeSet::new(),
            self.view(),
        );
        let before = Before {
            state: &state.unwrap(),
            labels: &label_inventory::new("isthmus-system", ExportByLabel::Namespaces, &objects),
            failover_slices: running::failover_slices(&objects),
            failovers: running::failovers(&parse("east"), &objects, None),
        };

        let found = losses::find(&before).into_iter();
        found.map(|it| (it.description, it.ends_failover)).collect()
    }

    fn view(&self) -> FederationView {
        let of_west = Export {
            active: self.claim_of_west.clone(),
            ..testing::export("west", "shop/app")
        };

        let mut view = FederationView::default();
        let exporters = view
            .exports
            .get_or_insert_with(&parse("shop/app"), Arc::default);
        for export in [testing::export("east", "shop/app"), of_west] {
            Arc::make_mut(exporters).insert(export.cluster.clone(), export.into());
        }
        view
    }

    #[track_caller]
    fn assert_loses(&self, expected: &[(&str, bool)]) {
        let losses = self.losses();
        assert_eq!(losses.len(), expected.len(), "{losses:#?}");
        for ((description, stops), (part, expected_stop)) in losses.iter().zip(expected) {
            assert!(description.contains(part), "{description}");
            assert_eq!(stops, expected_stop, "{description}");
        }
    }
}

#[test]
fn stateless_service_loses_nothing_also_during_a_failover() {
    let case = Case {
        is_failing_over: true,
        ..STATELESS
    };
    case.assert_loses(&[]);
}

#[test]
fn upgrade_lists_a_database_and_stops_only_for_a_failover_in_progress() {
    for is_failing_over in [false, true] {
        let case = Case {
            ports: "[{port: 5432}]",
            is_failing_over,
            ..STATELESS
        };
        case.assert_loses(&[
            (
                "lose its export, because the Service has the port of a data store",
                false,
            ),
            ("no longer fails over", is_failing_over),
        ]);
    }
}

#[test]
fn upgrade_lists_what_each_new_limit_takes_away() {
    let network = "---\n{apiVersion: networking.k8s.io/v1, kind: NetworkPolicy, metadata: {name: a, namespace: shop},
        spec: {podSelector: {matchLabels: {app: a}}, ingress: [{from: [{podSelector: {matchLabels: {app: friend}}}]}]}}";
    let cilium = "---\n{apiVersion: cilium.io/v2, kind: CiliumNetworkPolicy, metadata: {name: a, namespace: shop}}";
    let excluding = "---\n{apiVersion: isthmus.dev/v1alpha1, kind: FailoverPolicy, metadata: {name: a, namespace: isthmus-system}, spec: {excludedClusters: [west]}}
---\n{apiVersion: isthmus.dev/v1alpha1, kind: FailoverPolicy, metadata: {name: a, namespace: shop}, spec: {order: Latency}}";

    for (resources, expected) in [
        (network, "do not admit them: shop/stranger"),
        (cilium, "no client fails over"),
        (excluding, "local clients no longer reach west"),
    ] {
        let case = Case {
            resources,
            is_failing_over: true,
            ..STATELESS
        };
        case.assert_loses(&[(expected, true)]);
    }
}

#[test]
fn upgrade_lists_a_policy_that_was_ignored_without_proxies() {
    let case = Case {
        resources: "---\n{apiVersion: security.istio.io/v1, kind: AuthorizationPolicy, metadata: {name: a, namespace: shop}, spec: {rules: [{}]}}",
        ..STATELESS
    };
    case.assert_loses(&[("begin to enforce the AuthorizationPolicy shop/a", false)]);
}

#[test]
fn upgrade_lists_a_port_for_metrics_without_stopping() {
    let case = Case {
        ports: "[{name: http, port: 80}, {name: metrics, port: 9102}]",
        is_failing_over: true,
        ..STATELESS
    };
    case.assert_loses(&[("ports for metrics no longer fail over: 9102", false)]);
}

#[test]
fn upgrade_stops_if_clients_would_leave_the_active_cluster() {
    let claim = ActiveCluster {
        term: 1,
        cluster: parse("west"),
    };
    let case = Case {
        claim_of_west: Some(claim),
        ..STATELESS
    };
    case.assert_loses(&[("stop following the active cluster west", true)]);
}

#[test]
fn upgrade_reads_who_may_export_from_the_next_configuration() {
    let config = "[source.kubernetes]\nexport_by_label = 'services'";
    let settings = settings::from_config(config, "isthmus-system").unwrap();
    assert_eq!(settings.export_by_label, ExportByLabel::Services);
}
