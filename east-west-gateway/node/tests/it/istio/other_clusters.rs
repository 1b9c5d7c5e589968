//! A waypoint routes to a pod of another cluster only if no client gains access there. `west` has
//! the same resources as `east`.

use std::sync::Arc;

use agent_data_plane::endpoint_selector::{EndpointSelector, EndpointTraits, Tag};
use agent_exports::listing::EndpointLister;
use agent_exports::{ClusterFacts, derive_local_view};
use agent_ir::waypoint::ROUTABLE_LABEL;
use agent_ir::{BackendId, Endpoint, RemoteEndpoint};
use agent_policy::Domain;
use agent_testkit::clusterset::{config, egress, gateway_target, port};
use agent_testkit::resources::{pod, service};
use agent_translate::ExportInput;
use federation_model::endpoint_list::EndpointClass;
use federation_model::testing::parse;
use federation_model::{AppProtocol, EndpointId};
use serde_json::{Value, json};

use super::{cluster, in_namespace, object, policy, route, translation};

const SIDECAR: &str = "sidecars/till";
const NO_PROXY: &str = "other/plain";
const AMBIENT: &str = "other/store";
const DENY_SHOP: &str = "{action: DENY, rules: [{from: [{source: {namespaces: [shop]}}]}]}";

/// What `west` lists about the pod of a Service, with a policy in its namespace.
fn listed(key: &str, spec: Option<&str>) -> Arc<EndpointClass> {
    let labels = json!({"istio.io/dataplane-mode": "none", ROUTABLE_LABEL: "true"});
    let mut added = service(
        "plain",
        "10.96.0.7",
        ("http", 80),
        &[parse("10.0.0.7:9080")],
    );

    added.push(pod("plain", "plain", "10.0.0.7", labels));
    let mut added: Vec<Value> = added
        .into_iter()
        .map(|resource| in_namespace("other", resource))
        .collect();
    added.push(object("ServiceExport", key, "{}"));
    added.extend(spec.map(|spec| policy(key, spec)));

    let (mut resources, mut translator) = cluster(&added);
    Arc::make_mut(&mut resources.objects.namespaces).insert(parse(key.split_once('/').unwrap().0));

    let facts = ClusterFacts {
        cluster: parse("west"),
        trust_domain: parse("west.lab"),
        zone: None,
        pod_vips: true,
    };

    let mut view = derive_local_view(&resources.objects, &facts);
    let input = ExportInput {
        facts: &facts,
        objects: &resources.objects,
        mesh: Some(&resources.mesh.clone().into()),
        shared_policies: &resources.shared_policies,
    };

    translator.complete_exports(&mut view, &mut EndpointLister::default(), input);

    let list = view
        .exports
        .values()
        .next()
        .unwrap()
        .export
        .endpoint_list
        .as_ref()
        .unwrap();

    Arc::clone(&list.endpoints().values().next().unwrap().class)
}

/// The endpoints that the waypoint of `east` has for a route to these pods of `west`. Without any,
/// clients ignore the route. `None` is a cluster without an endpoint list.
fn selectors(classes: &[Option<Arc<EndpointClass>>]) -> Vec<EndpointSelector> {
    let id = port("demo/reviews", 80);
    let endpoints = (1..).zip(classes).map(|(index, class)| {
        let gateway = gateway_target(parse("192.0.2.2:15443"), "west", &id);
        let Some(class) = class.clone() else {
            return gateway;
        };

        let remote = RemoteEndpoint {
            port: id.clone(),
            selector: EndpointSelector::new(EndpointId(index), class.identity.as_ref()),
            cluster_tag: None,
            gateways: vec![gateway.address],
            has_standby: false,
            hostname: None,
            class,
            is_outdated: false,
        };

        Endpoint {
            address: remote.placeholder(),
            remote: Some(remote.into()),
            ..gateway
        }
    });
    let mut federation = config([]);
    federation.imports.insert(
        id.clone(),
        egress("240.0.0.1", AppProtocol::Http, [endpoints.collect()]),
    );
    let rules = "[{backendRefs: [{group: multicluster.x-k8s.io, kind: ServiceImport, name: reviews, port: 80}]}]";
    let ir = translation(&[route(rules)], federation).ir;

    let waypoint = ir.waypoints.values().next().unwrap();
    let is_import = |found: &BackendId| found.domain == Domain::Clusterset && found.port == id;
    let import = ir
        .for_waypoints()
        .backends()
        .find(|backend| is_import(&backend.id))
        .unwrap();
    let backend = ir.routed_backend(waypoint, import);
    let selectors: Vec<_> = backend
        .port
        .endpoints()
        .map(|endpoint| endpoint.remote.as_ref().unwrap().selector.clone())
        .collect();
    let api = waypoint
        .routed
        .keys()
        .find(|routed| routed.port == port("demo/api", 80))
        .unwrap();
    assert_eq!(ir.routing_waypoint(api).is_some(), !selectors.is_empty());
    selectors
}

#[test]
fn route_leads_to_a_pod_without_a_node_proxy_only_if_the_waypoint_gains_nothing_there() {
    let from = |action: &str, source: &str| {
        format!("{{action: {action}, rules: [{{from: [{{source: {{{source}}}}}]}}]}}")
    };

    let by_namespace = "rules: [{from: [{source: {principals: [east.lab/ns/demo/*]}}]}]";
    for (spec, expected) in [
        (
            from("ALLOW", "principals: [east.lab/ns/demo/sa/waypoint]"),
            true,
        ),
        (from("ALLOW", "principals: ['*']"), true),
        (from("ALLOW", "principals: [east.lab/*]"), true),
        (
            from("DENY", "notPrincipals: [east.lab/ns/demo/sa/waypoint]"),
            true,
        ),
        (
            format!("{{selector: {{matchLabels: {{app: other}}}}, {by_namespace}}}"),
            true,
        ),
        (format!("{{{by_namespace}}}"), false),
        (
            format!(
                "{{targetRefs: [{{kind: Service, name: till}}, {{kind: Service, name: plain}}], {by_namespace}}}"
            ),
            false,
        ),
        (from("ALLOW", "namespaces: [demo]"), false),
        (
            from("ALLOW", "notPrincipals: [east.lab/ns/shop/sa/cart]"),
            false,
        ),
        (
            from("DENY", "principals: [east.lab/ns/shop/sa/cart]"),
            false,
        ),
        (from("DENY", "remoteIpBlocks: [10.0.0.2]"), false),
        (DENY_SHOP.to_owned(), false),
        (
            "{action: CUSTOM, provider: {name: login}, rules: [{}]}".to_owned(),
            false,
        ),
    ] {
        for (key, expected) in [(SIDECAR, expected), (NO_PROXY, expected), (AMBIENT, true)] {
            let routed = selectors(&[Some(listed(key, Some(&spec)))]);
            assert_eq!(routed.len(), usize::from(expected), "{key}: {spec}");
        }
    }
}

#[test]
fn waypoint_leaves_out_the_endpoints_whose_exporter_does_not_accept_it() {
    let previous_release = Arc::<EndpointClass>::default();
    let routed = selectors(&[None, Some(previous_release), Some(listed(SIDECAR, None))]);
    assert_eq!(
        Vec::from_iter(routed.iter().map(|selector| selector.id)),
        [EndpointId(3)]
    );
}

#[test]
fn east_west_gateway_enforces_a_new_policy_against_an_outdated_list() {
    for key in [SIDECAR, NO_PROXY] {
        let selector = selectors(&[Some(listed(key, None))]).remove(0);
        let is_selected = |class: Arc<EndpointClass>| {
            selector.matches(&EndpointTraits {
                id: selector.id,
                end_to_end: class.identity.is_some(),
                identity: selector.identity,
                labels: class.labels.iter().map(Tag::of_label).collect(),
            })
        };

        assert!(is_selected(listed(key, None)), "{key}");
        assert!(!is_selected(listed(key, Some(DENY_SHOP))), "{key}");
    }
}
