//! What attached policies decide at the pods of a Service.

use std::sync::Arc;

use agent_ambient::{Hop, Inbound};
use agent_ir::Ir;
use agent_policy::{Call, Connection, EffectivePolicies, PolicyTarget, Request, Sent, Verdict};
use federation_model::SpiffeId;
use federation_model::testing::parse;
use serde_json::json;

use super::{LABEL, labeled, policy, translate};
use crate::node_config;

const SERVICE: &str = "targetRefs: [{group: '', kind: Service, name: web}]";
const GATEWAY: &str =
    "targetRefs: [{group: gateway.networking.k8s.io, kind: Gateway, name: waypoint}]";
const CLASS: &str =
    "targetRefs: [{group: gateway.networking.k8s.io, kind: GatewayClass, name: istio-waypoint}]";
const SELECTOR: &str = "selector: {matchLabels: {app: web}}";
const DB_GETS: &str = "rules: [{from: [{source: {principals: [cluster.local/ns/demo/sa/db]}}], to: [{operation: {methods: [GET]}}]}]";

/// The calls of each test: the client, the method and the port of the pod.
const CALLS: [&str; 8] = [
    "db GET 9080",
    "db DELETE 9080",
    "cart GET 9080",
    "edge-istio GET 9080",
    "plaintext GET 9080",
    "db TCP 9080",
    "cart GET 9090",
    "cart GET 22",
];

fn spec(parts: &[&str]) -> String {
    format!("{{{}}}", parts.join(", "))
}

/// A rule for these service accounts of `demo`.
fn from(field: &str, accounts: &[&str]) -> String {
    let names: Vec<_> = accounts
        .iter()
        .map(|name| format!("cluster.local/ns/demo/sa/{name}"))
        .collect();
    format!(
        "rules: [{{from: [{{source: {{{field}: [{}]}}}}]}}]",
        names.join(", ")
    )
}

fn allowed_by(policies: &EffectivePolicies) -> Vec<&'static str> {
    let is_allowed = |text: &&str| {
        let [account, method, port] = text.split(' ').collect::<Vec<_>>()[..] else {
            panic!("{text}")
        };

        let id: SpiffeId = parse(&format!("spiffe://east.lab/ns/demo/sa/{account}"));
        let request = Request {
            method: method.to_owned(),
            path: "/".to_owned(),
            ..Request::default()
        };

        let call = Call {
            client: (account != "plaintext").then_some(&id),
            port: parse(port),
            sent: if method == "TCP" {
                Sent::Tcp
            } else {
                Sent::Request(&request)
            },
            connection: Connection::default(),
        };

        policies.decide(&parse("east.lab"), call).verdict == Verdict::Allowed
    };

    CALLS.into_iter().filter(is_allowed).collect()
}

fn allowed(ir: &Ir, pod: &str) -> Vec<&'static str> {
    allowed_by(&ir.checks(ir.workloads.get(pod).unwrap()).policies)
}

/// The calls to `web` that these policies allow.
fn allowed_with(policies: &[&[&str]]) -> Vec<&'static str> {
    let all = policies
        .iter()
        .enumerate()
        .map(|(index, parts)| policy(&format!("p{index}"), &spec(parts)));
    allowed(&translate(&all.collect::<Vec<_>>()), "demo/web")
}

#[test]
fn policies_of_istios_guide_allow_the_ingress_gateway_and_one_method_of_one_client() {
    let both = from("principals", &["edge-istio", "waypoint"]);
    let edge = from("principals", &["edge-istio"]);
    assert_eq!(allowed_with(&[&[SELECTOR, &edge]]), ["edge-istio GET 9080"]);
    assert_eq!(
        allowed_with(&[&[SELECTOR, &edge], &[SERVICE, DB_GETS]]),
        ["edge-istio GET 9080"]
    );

    // The Service `metrics` has no attached policy.
    assert_eq!(
        allowed_with(&[&[SELECTOR, &both], &[SERVICE, DB_GETS]]),
        ["db GET 9080", "edge-istio GET 9080", "cart GET 9090"]
    );
}

#[test]
fn policy_of_a_service_applies_to_all_clients_of_its_ports() {
    assert_eq!(
        allowed_with(&[&[SERVICE, DB_GETS]]),
        ["db GET 9080", "cart GET 9090", "cart GET 22"]
    );

    let on_port = "rules: [{to: [{operation: {ports: ['80']}}]}]";
    assert_eq!(
        allowed_with(&[&[SERVICE, "action: DENY", on_port]]),
        ["cart GET 9090", "cart GET 22"]
    );

    // The policy of one Service opens no port of another.
    let metrics = "targetRefs: [{kind: Service, name: metrics}]";
    assert_eq!(
        allowed_with(&[
            &[SERVICE, DB_GETS],
            &[metrics, &from("principals", &["cart"])]
        ]),
        ["db GET 9080", "cart GET 9090", "cart GET 22"]
    );
}

#[test]
fn policy_with_a_selector_does_not_widen_an_attached_one() {
    let namespace = "rules: [{from: [{source: {namespaces: [demo]}}]}]";
    for target in [GATEWAY, CLASS] {
        assert_eq!(
            allowed_with(&[&[SELECTOR, namespace], &[target, DB_GETS]]),
            ["db GET 9080"],
            "{target}"
        );
    }
}

#[test]
fn principal_of_the_waypoint_stands_only_for_workloads_on_the_ports_of_services() {
    let expected = [
        "db GET 9080",
        "db DELETE 9080",
        "cart GET 9080",
        "edge-istio GET 9080",
        "db TCP 9080",
        "cart GET 9090",
    ];

    assert_eq!(
        allowed_with(&[&[SELECTOR, &from("principals", &["waypoint"])]]),
        expected
    );

    assert_eq!(
        allowed_with(&[&[
            SELECTOR,
            "action: DENY",
            &from("notPrincipals", &["waypoint"])
        ]]),
        expected
    );
}

#[test]
fn ingress_gateway_skips_only_allow_rules_and_only_without_the_label() {
    let edge = policy(
        "edge",
        &spec(&[SELECTOR, &from("principals", &["edge-istio"])]),
    );
    let allow = spec(&[SERVICE, DB_GETS]);
    let deny = spec(&[SERVICE, "action: DENY", "rules: [{}]"]);
    let label = labeled("web", json!({"istio.io/ingress-use-waypoint": "true"}));

    for resources in [
        vec![edge.clone(), policy("web", &allow), label],
        vec![edge, policy("web", &deny)],
    ] {
        assert_eq!(allowed(&translate(&resources), "demo/web"), [""; 0]);
    }
}

#[test]
fn policy_of_a_service_holds_without_a_waypoint() {
    let till = policy(
        "sidecars/till",
        &spec(&["targetRefs: [{kind: Service, name: till}]", DB_GETS]),
    );
    let [web, metrics] = ["web", "metrics"].map(|name| labeled(name, json!({LABEL: "none"})));
    let ir = translate(&[
        web,
        metrics,
        policy("web", &spec(&[SERVICE, DB_GETS])),
        till,
    ]);
    assert_eq!(
        allowed(&ir, "sidecars/till"),
        ["db GET 9080", "cart GET 9090", "cart GET 22"]
    );

    let config = node_config(&ir);
    let inbound = Inbound {
        client: Some(parse("spiffe://east.lab/ns/demo/sa/db")),
        routed_for: None,
        source: parse("10.0.0.2"),
        destination: parse("10.0.0.1:9080"),
        server_name: String::new(),
        service: None,
        hop: Hop::Direct,
    };
    let member = config.pods["web"].member.as_ref().unwrap();
    let reason = member
        .authorize(config.federation.as_ref().unwrap(), &inbound)
        .unwrap_err();
    assert!(reason.ends_with("need a waypoint or a sidecar"), "{reason}");
}

#[test]
fn policy_of_a_root_namespace_names_no_service_or_gateway_of_another_namespace() {
    for target in [SERVICE, GATEWAY] {
        let ir = translate(&[policy("isthmus-system/all", &spec(&[target]))]);
        assert_eq!(allowed(&ir, "demo/web"), CALLS, "{target}");
    }

    assert_eq!(
        allowed(
            &translate(&[policy("isthmus-system/all", &spec(&[CLASS]))]),
            "demo/web"
        ),
        [""; 0]
    );
}

#[test]
fn client_needs_both_an_attached_and_a_shared_rule() {
    let gets = "rules: [{to: [{operation: {methods: [GET]}}]}]";
    let local = translate(&[policy("web", &spec(&[SERVICE, gets]))]);
    let remote = translate(&[policy(
        "web",
        &spec(&[SELECTOR, &from("principals", &["db"])]),
    )]);
    let mut all = Arc::unwrap_or_clone(Arc::clone(&local.policies.all));
    all.shared = remote.policies.all.rules.clone();

    let labels = &local.workloads.get("demo/web").unwrap().labels;
    let policies = all.effective(&parse("demo"), PolicyTarget::Pod(Some(labels)));
    assert_eq!(allowed_by(&policies), ["db GET 9080"]);
}
