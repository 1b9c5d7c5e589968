mod losses;
mod mesh_losses;

use agent_manifests::yaml::{self, Node};
use federation_model::testing::parse;
use serde_json::json;

use super::*;

const CLUSTER: &str = "
{apiVersion: v1, kind: Service, metadata: {name: web, namespace: shop}, spec: {clusterIP: 10.96.0.7, ports: [{name: http, port: 80}]}}
---
{apiVersion: v1, kind: Pod, metadata: {name: web-1, namespace: shop}, status: {podIPs: [{ip: 10.1.0.7}]}}
";

fn istio(kind: &str, name: &str, spec: &str) -> String {
    let (namespace, name) = name.split_once('/').unwrap();
    format!(
        "---\n{{apiVersion: networking.istio.io/v1, kind: {kind}, metadata: {{name: {name}, namespace: {namespace}}}, spec: {spec}}}\n"
    )
}

fn state(resources: &str, secrets: &[(&str, &str)], view: FederationView) -> ClusterState {
    state_with_config("[sidecars.ingress]", resources, secrets, view)
}

fn state_with_config(
    config: &str,
    resources: &str,
    secrets: &[(&str, &str)],
    view: FederationView,
) -> ClusterState {
    let documents = yaml::documents(format!("{CLUSTER}{resources}").as_bytes()).unwrap();
    let objects: Vec<Value> = documents.iter().map(Node::to_json).collect();
    let settings = settings::from_config(config, "isthmus-system")
        .unwrap()
        .mesh;

    let secrets = secrets.iter().map(|&(namespace, name)| ObjectKey {
        namespace: namespace.into(),
        name: name.into(),
    });
    ClusterState::new(parse("east"), settings, &objects, secrets.collect(), view).unwrap()
}

fn listed(state: &ClusterState) -> Vec<String> {
    let problems = rules::problems(state).into_iter();
    problems
        .map(|problem| format!("{} {}", problem.object.unwrap(), problem.reason.as_str()))
        .collect()
}

#[test]
fn upgrade_checks_each_cluster_with_its_domain() {
    let entry = istio(
        "ServiceEntry",
        "shop/all",
        "{hosts: ['*.svc.east.internal'], exportTo: ['.'], ports: [{name: http, number: 80, protocol: HTTP}]}",
    );

    for (domain, expected) in [
        ("east.internal", vec!["ServiceEntry shop/all field"]),
        ("west.internal", vec![]),
    ] {
        let config = format!("cluster_domain = '{domain}'\n[sidecars]");
        let state = state_with_config(&config, &entry, &[], FederationView::default());
        assert_eq!(listed(&state), expected, "{domain}");
    }
}

#[test]
fn upgrade_lists_rejected_resources_and_taken_addresses_but_no_advice() {
    let route = |regex| {
        format!(
            "{{hosts: [missing], http: [{{match: [{{uri: {{regex: '{regex}'}}}}], route: [{{destination: {{host: missing}}}}]}}]}}"
        )
    };

    let entry = |address| {
        format!(
            "{{hosts: [db.example], exportTo: ['.'], addresses: [{address}], ports: [{{name: tcp, number: 80, protocol: TCP}}]}}"
        )
    };

    let resources = [
        istio("VirtualService", "team/long", &route("/[a-z]{1,1024}")),
        istio("VirtualService", "team/short", &route("/[a-z]{1,8}")),
        istio("ServiceEntry", "a/service", &entry("10.96.0.7")),
        istio("ServiceEntry", "b/pod", &entry("10.1.0.7")),
        istio("ServiceEntry", "c/external", &entry("192.0.2.1")),
    ];

    assert_eq!(
        listed(&state(&resources.concat(), &[], FederationView::default())),
        [
            "VirtualService team/long field",
            "ServiceEntry a/service address_in_use",
            "ServiceEntry b/pod address_in_use"
        ]
    );
}

#[test]
fn upgrade_lists_a_rule_whose_secret_is_only_in_the_namespace_of_the_gateway() {
    let resources = [
        istio(
            "Gateway",
            "isthmus-system/edge",
            "{selector: {app: edge}, servers: [{port: {name: http, number: 80, protocol: HTTP}, hosts: ['*']}]}",
        ),
        istio(
            "VirtualService",
            "shop/web",
            "{hosts: [shop.example], gateways: [isthmus-system/edge], http: [{route: [{destination: {host: web}}]}]}",
        ),
        istio(
            "DestinationRule",
            "shop/web",
            "{host: web, trafficPolicy: {tls: {mode: MUTUAL, credentialName: client}}}",
        ),
    ];

    let with_secret_in = |namespace| {
        listed(&state(
            &resources.concat(),
            &[(namespace, "client")],
            FederationView::default(),
        ))
    };

    assert_eq!(
        with_secret_in("isthmus-system"),
        ["DestinationRule shop/web invalid_certificate"]
    );
    assert_eq!(with_secret_in("shop"), [""; 0]);
}

#[test]
fn upgrade_lists_a_pod_that_asks_for_its_own_address() {
    let pod = "---
{apiVersion: v1, kind: Pod, metadata: {name: db, namespace: shop, annotations: {isthmus.dev/client-address: pod}}}";

    let state = state(pod, &[], FederationView::default());
    assert_eq!(listed(&state), ["Pod shop/db field"]);
}

#[test]
fn upgrade_fails_for_a_pod_that_cannot_be_decoded() {
    let metadata = json!({"namespace": "shop", "name": "web"});
    let pod = json!({"kind": "Pod", "metadata": metadata, "status": {"podIPs": 7}});
    let state = ClusterState::new(
        parse("east"),
        Default::default(),
        &[pod],
        BTreeSet::new(),
        FederationView::default(),
    );

    let failure = state.unwrap_err();
    assert!(failure.cause().contains("Pod shop/web"), "{failure}");
}

#[test]
fn upgrade_checks_only_the_policies_of_a_cluster_without_proxies() {
    let route = istio("VirtualService", "shop/web", "{hosts: 3}");
    let policy = istio("AuthorizationPolicy", "shop/web", "{rules: 3}");
    let resources = route + &policy.replace("networking.istio.io", "security.istio.io");

    let state = state_with_config("", &resources, &[], FederationView::default());
    assert_eq!(listed(&state), ["AuthorizationPolicy shop/web field"]);
}

#[test]
fn upgrade_lists_a_rejected_route_only_if_it_is_at_a_gateway_of_isthmus() {
    let is_new = |controller: &str, accepted: &str| {
        let rule = json!({"matches": [{"path": {"type": "RegularExpression", "value": "/[a-z]{1,1024}"}}]});
        let parent = json!({"controllerName": controller, "conditions": [{"type": "Accepted", "status": accepted}]});
        let route = json!({
            "apiVersion": "gateway.networking.k8s.io/v1",
            "kind": "HTTPRoute",
            "metadata": {"name": "web", "namespace": "shop"},
            "spec": {"parentRefs": [{"name": "edge"}], "rules": [rule]},
            "status": {"parents": [parent]},
        });

        let state = state(&format!("---\n{route}"), &[], FederationView::default());
        rules::problems(&state)
            .first()
            .map(|problem| !rules::is_reported(problem, &state, &AgentStatus::default()))
    };

    let own = agent_objects::GATEWAY_CONTROLLER;
    assert_eq!(
        [
            is_new(own, "True"),
            is_new(own, "False"),
            is_new("other.example/a", "True")
        ],
        [Some(true), Some(false), None]
    );
}

#[test]
fn upgrade_lists_what_does_not_reach_other_namespaces() {
    let entry =
        "{hosts: [db.example], resolution: DNS, ports: [{name: http, number: 80, protocol: HTTP}]}";
    let gateway = "{selector: {app: edge}, servers: [{port: {name: http, number: 80, protocol: HTTP}, hosts: ['*']}]}";
    let tls = "{mode: MUTUAL, clientCertificate: /etc/cert.pem, privateKey: /etc/key.pem, caCertificates: /etc/ca.pem}";

    let others = "---
{apiVersion: v1, kind: Pod, metadata: {name: edge, namespace: shop, labels: {app: edge, isthmus.dev/gateway: injected}}}
---
{apiVersion: v1, kind: Service, metadata: {name: copy, namespace: team}, spec: {clusterIP: 10.96.0.8, ports: [{name: http, port: 80}]}}
---
apiVersion: discovery.k8s.io/v1
kind: EndpointSlice
metadata: {name: copy, namespace: team, labels: {kubernetes.io/service-name: copy}}
addressType: IPv4
ports: [{name: http, port: 80}]
endpoints: [{addresses: [10.1.0.7]}]
";

    let resources = [
        istio("ServiceEntry", "team/db", entry),
        istio("Gateway", "team/edge", gateway),
        istio(
            "DestinationRule",
            "team/db",
            &format!("{{host: db.example, trafficPolicy: {{tls: {tls}}}}}"),
        ),
        others.to_owned(),
    ];

    let mut listed = listed(&state(&resources.concat(), &[], FederationView::default()));
    listed.sort();
    assert_eq!(
        listed,
        [
            "DestinationRule team/db file_not_allowed",
            "Istio Gateway team/edge not_root_namespace",
            "Service team/copy address_in_use",
        ]
    );
}
