use agent_objects::source_state::Severity;

use super::*;

mod own_kinds;

fn file(name: &str, text: &str) -> (String, Vec<u8>) {
    (name.to_owned(), text.as_bytes().to_vec())
}

/// Each problem as `CODE FILE:LINE FIELD: MESSAGE`.
fn problems(files: &[(String, Vec<u8>)]) -> Vec<String> {
    let describe = |problem: Problem| {
        let Problem {
            reason,
            file,
            line,
            field,
            message,
            ..
        } = problem;

        format!(
            "{} {file}:{} {}: {message}",
            reason.as_str(),
            line.unwrap_or(0),
            field.unwrap_or_default()
        )
    };

    analyze(files, MeshSettings::default())
        .problems
        .into_iter()
        .map(describe)
        .collect()
}

fn assert_problems(files: &[(String, Vec<u8>)], expected: &[&str]) {
    let found = problems(files);
    let is_equal =
        found.len() == expected.len() && found.iter().zip(expected).all(|(a, b)| a.starts_with(b));
    assert!(is_equal, "found    {found:#?}\nexpected {expected:#?}");
}

#[test]
fn only_what_concerns_isthmus_is_reported() {
    let export = "apiVersion: multicluster.x-k8s.io/v1beta1\nkind: ServiceExport\nmetadata: {name: web, namespace: shop}\n";
    let others = "services: {db: {image: postgres}}\n---\napiVersion: apps/v1\nkind: Deployment\n---\n\
                  apiVersion: networking.istio.io/v1\nkind: ProxyConfig\nmetadata: {name: web}\n";
    let invalid = "apiVersion: security.istio.io/v1\nkind: PeerAuthentication\nmetadata: {name: web}\nspec:\n  mtls: {mode: STRCT}\n";

    let files = [
        file("a.yaml", export),
        file("b.yaml", export),
        file("c.yaml", others),
        file("d.yaml", invalid),
    ];

    assert_eq!(analyze(&files, MeshSettings::default()).objects, 2);
    assert_problems(
        &files,
        &[
            "duplicate b.yaml:1 ",
            "not_supported c.yaml:7 ",
            "field d.yaml:5 ",
        ],
    );
}

#[test]
fn ingress_of_istio_is_reported() {
    let ingress = |class: &str| {
        let text = format!(
            "{{apiVersion: networking.k8s.io/v1, kind: Ingress, spec: {{ingressClassName: {class}}}}}"
        );
        file("a.yaml", &text)
    };

    assert_problems(
        &[ingress("istio"), ingress("nginx")],
        &["not_supported a.yaml:1 kind: no gateway serves"],
    );
}

#[test]
fn annotations_and_labels_need_no_value() {
    let text = "apiVersion: networking.istio.io/v1\nkind: DestinationRule\nspec: {host: '*.example.com'}\n\
                metadata:\n  name: a\n  annotations:\n    owner:\n  labels:\n    team:\n";
    assert_eq!(
        analyze(&[file("a.yaml", text)], MeshSettings::default()).objects,
        1
    );
}

/// The Services `web`, with the ports 80 and 81, and `db`, and a DestinationRule for `web`.
const SERVICES: &str = "
{apiVersion: v1, kind: Service, metadata: {name: web}, spec: {ports: [{name: http, port: 80}, {name: tcp, port: 81}]}}
---
{apiVersion: v1, kind: Service, metadata: {name: db}, spec: {ports: [{name: mysql, port: 3306}]}}
---
apiVersion: networking.istio.io/v1
kind: DestinationRule
metadata: {name: web}
spec: {host: web, subsets: [{name: v1, labels: {version: v1}}]}
---
apiVersion: networking.istio.io/v1
kind: Gateway
metadata: {name: public}
spec:
  selector: {istio: ingressgateway}
  servers: [{port: {number: 80, protocol: HTTP}, hosts: ['*.com', web]}]
---
# Of the same name, but in another API.
apiVersion: gateway.networking.k8s.io/v1
kind: Gateway
metadata: {name: public}
spec: {gatewayClassName: isthmus, listeners: [{name: http, port: 80, protocol: HTTP}]}
";

fn virtual_service(host: &str, rules: &str) -> String {
    format!(
        "apiVersion: networking.istio.io/v1\nkind: VirtualService\nmetadata: {{name: a}}\nspec:\n  hosts: [{host}]\n  http:\n{rules}"
    )
}

fn http_route(rules: &str) -> String {
    format!(
        "apiVersion: gateway.networking.k8s.io/v1\nkind: HTTPRoute\nmetadata: {{name: a}}\nspec:\n  \
         parentRefs: [{{group: '', kind: Service, name: web, port: 80}}]\n  rules:\n{rules}"
    )
}

#[test]
fn routing_documents_are_compared_with_other_objects() {
    let to_web = "  - route: [{destination: {host: web}}]\n";

    let rule = "apiVersion: networking.istio.io/v1\nkind: DestinationRule\nmetadata: {name: z}\nspec:\n  host: ";
    let cases = [
        (virtual_service("web", to_web), &[][..]),
        (
            virtual_service("web", "  - route:\n    - destination: {host: wbe, subset: v1}\n"),
            &[
                "unknown_service a.yaml:8 spec.http[0].route[0].destination.host: there is no known Service default/wbe",
            ],
        ),
        // Reported once, at the destination.
        (virtual_service("wbe", "  - route: [{destination: {host: wbe}}]\n"), &["unknown_service a.yaml:7 "]),
        (
            virtual_service(
                "web",
                "  - route:\n    - destination:\n        host: web\n        port: {number: 8080}\n",
            ),
            &[
                "unknown_port a.yaml:10 spec.http[0].route[0].destination.port.number: Service default/web has no TCP port 8080; it has 80, 81",
            ],
        ),
        (
            virtual_service("web", "  - match: [{port: 8080}]\n    route: [{destination: {host: web}}]\n"),
            &["unknown_port a.yaml:7 spec.http[0].match: no host has the TCP port 8080"],
        ),
        (
            virtual_service("web", "  - route:\n    - destination: {host: web, subset: v2}\n"),
            &[
                "unknown_subset a.yaml:8 spec.http[0].route[0].destination.subset: DestinationRule default/web does not define the subset \"v2\"; it has v1",
            ],
        ),
        (
            // The rule for a gateway counts for the position, but hides nothing.
            virtual_service(
                "web",
                &format!(
                    "  - match: [{{gateways: [public]}}]\n    route: [{{destination: {{host: web}}}}]\n{to_web}  - match: [{{uri: {{exact: /a}}}}]\n    redirect: {{uri: /}}\n"
                ),
            ),
            &["hidden_rule a.yaml:10 spec.http[2]: never applies, because spec.http[1] matches"],
        ),
        (
            virtual_service("web", "  - delegate: {name: b}\n"),
            &["invalid_delegate a.yaml:7 spec.http[0].delegate: there is no valid VirtualService default/b"],
        ),
        (virtual_service("db", to_web), &["not_http a.yaml:5 spec.hosts: the rules have no effect"]),
        (
            virtual_service(
                "web",
                "  - route:\n    - {destination: {host: web}, weight: 50}\n    - {destination: {host: web, subset: v1}, weight: 5}\n",
            ),
            &["weights a.yaml:8 spec.http[0].route: the weights add up to 55"],
        ),
        (
            format!("{rule} web\n"),
            &["same_host a.yaml:5 spec.host: is ignored, because DestinationRule default/web"],
        ),
        (format!("{rule} wbe\n"), &["unknown_service a.yaml:5 spec.host"]),
        (format!("{rule} web.shop\n"), &["other_namespace a.yaml:5 spec.host: is ignored"]),
        (
            http_route("  - backendRefs:\n    - {name: web, port: 8080}\n    - {name: wbe, port: 80}\n"),
            &["unknown_port a.yaml:8 spec.rules[0].backendRefs[0].port", "unknown_service a.yaml:9 "],
        ),
        (
            http_route("  - backendRefs:\n    - name: web\n      kind: Bucket\n"),
            &["unsupported_backend a.yaml:9 spec.rules[0].backendRefs[0].kind: "],
        ),
        (
            virtual_service("web", to_web).replace("spec:", "spec:\n  gateways: [public, mesh, missing]"),
            &["unknown_gateway a.yaml:5 spec.gateways: there is no valid Istio Gateway default/missing", "unknown_port a.yaml:8 spec.http[0].route[0].destination.port.number: is required"],
        ),
        (
            virtual_service("a.org", "  - match: [{port: 80}]\n    route: [{destination: {host: wbe}}]\n")
                .replace("spec:", "spec:\n  gateways: [public]"),
            &[
                "unused_host a.yaml:6 spec.hosts: no server of Gateway default/public has such a host",
                "unknown_service a.yaml:9 spec.http[0].route[0].destination.host",
            ],
        ),
        (
            "apiVersion: networking.istio.io/v1\nkind: Gateway\nmetadata: {name: second}\nspec:\n  selector: {istio: ingressgateway}\n\
             \x20 servers:\n  - port: {number: 80, protocol: TCP}\n    hosts: ['*']\n".to_owned(),
            &["server_conflict a.yaml:7 spec.servers[0]: is ignored, because Gateway default/public uses the port 80"],
        ),
        (
            // The most specific rule applies, and the first one of equal ones.
            http_route("  - {}\n  - matches: [{path: {value: /a}}]\n  - matches: [{path: {value: /a}}]\n"),
            &["hidden_rule a.yaml:9 spec.rules[2]: never applies, because spec.rules[1] matches"],
        ),
    ];

    for (document, expected) in cases {
        assert_problems(
            &[file("a.yaml", &document), file("services.yaml", SERVICES)],
            expected,
        );
    }
}

#[test]
fn errors_in_routes_of_gateways_are_warnings() {
    let route = |rule: &str| {
        format!(
            "apiVersion: gateway.networking.k8s.io/v1\nkind: HTTPRoute\nmetadata: {{name: a}}\n\
             spec:\n  parentRefs: [{{name: public}}]\n  rules:\n  - {rule}\n"
        )
    };

    for (rule, code) in [
        ("sessionPersistence: {}", Reason::Field),
        (
            "backendRefs: [{kind: Bucket, name: a}]",
            Reason::UnsupportedBackend,
        ),
    ] {
        let problems = analyze(&[file("a.yaml", &route(rule))], MeshSettings::default()).problems;
        let found: Vec<_> = problems
            .iter()
            .map(|problem| (problem.severity, problem.reason, problem.line))
            .collect();
        assert_eq!(found, [(Severity::Warning, code, Some(7))]);
    }
}

#[test]
fn documents_for_external_hosts_are_compared_with_service_entries() {
    let entries = "
apiVersion: networking.istio.io/v1
kind: ServiceEntry
metadata: {name: a}
spec: {hosts: [api.example.com, example.com], resolution: DNS, ports: [{number: 80, name: http, protocol: HTTP}]}
---
apiVersion: networking.istio.io/v1
kind: DestinationRule
metadata: {name: a}
spec: {host: api.example.com, subsets: [{name: v1, labels: {version: v1}}]}
";

    let route = |to: &str| format!("  - route:\n    - destination: {to}\n");
    let rule = |host: &str, namespace: &str| {
        format!(
            "apiVersion: networking.istio.io/v1\nkind: DestinationRule\nmetadata: {{name: z, namespace: {namespace}}}\nspec:\n  host: {host}\n"
        )
    };

    let other_entry = "apiVersion: networking.istio.io/v1\nkind: ServiceEntry\nmetadata: {name: b}\nspec:\n  hosts: [example.com]\n  resolution: DNS\n  ports: [{number: 80, name: http, protocol: HTTP}]\n";

    for (document, expected) in [
        (
            virtual_service(
                "api.example.com",
                &route("{host: api.example.com, subset: v1}"),
            ),
            &[][..],
        ),
        (
            virtual_service("example.com", &route("{host: example.com}")),
            &[],
        ),
        (
            virtual_service("example.com", &route("{host: www.example.com}")),
            &[
                "unknown_service a.yaml:8 spec.http[0].route[0].destination.host: there is no known ServiceEntry with the host www",
            ],
        ),
        (
            virtual_service("example.com", &route("{host: api.example.com, subset: v2}")),
            &[
                "unknown_subset a.yaml:8 spec.http[0].route[0].destination.subset: DestinationRule default/a does not",
            ],
        ),
        (
            virtual_service(
                "example.com",
                &route("{host: api.example.com, port: {number: 81}}"),
            ),
            &[
                "unknown_port a.yaml:8 spec.http[0].route[0].destination.port.number: host api.example.com has no TCP port",
            ],
        ),
        (rule("example.com", "default"), &[]),
        (
            rule("api.example.com", "default"),
            &["same_host a.yaml:5 spec.host: is ignored, because DestinationRule default/a"],
        ),
        (
            rule("example.com", "other"),
            &["other_namespace a.yaml:5 spec.host: is ignored, because"],
        ),
        (
            other_entry.to_owned(),
            &[
                "same_host a.yaml:5 spec.hosts[0]: is ignored for port 80, because ServiceEntry default/a",
            ],
        ),
    ] {
        assert_problems(
            &[file("a.yaml", &document), file("entries.yaml", entries)],
            expected,
        );
    }
}

#[test]
fn policies_are_compared_with_other_objects() {
    let policy = |name: &str, spec: &str| {
        format!(
            "apiVersion: security.istio.io/v1\nkind: AuthorizationPolicy\nmetadata: {{name: {name}}}\nspec:\n  {spec}\n---\n"
        )
    };

    let web = "selector: {matchLabels: {app: web}}";
    let from = "rules: [{from: [{source: {namespaces: [shop]}}]}]";
    let service = "{apiVersion: v1, kind: Service, metadata: {name: db}, spec: {selector: {app: db}, ports: [{port: 80}]}}\n---\n";
    let strict = "{apiVersion: security.istio.io/v1, kind: PeerAuthentication, metadata: {name: default}, spec: {mtls: {mode: STRICT}}}\n---\n";
    let tokens = "apiVersion: security.istio.io/v1\nkind: RequestAuthentication\nmetadata: {name: a}\nspec:\n  \
                  jwtRules: [{issuer: 'https://id.example.com'}]\n---\n";

    let required = policy(
        "b",
        "rules: [{from: [{source: {requestPrincipals: ['*']}}]}]",
    );

    let cases = [
        (policy("a", &format!("{from}\n  {web}")), &[][..]),
        (
            policy("a", &format!("action: DENY\n  {from}")),
            &["plain_text a.yaml:6 spec.rules[0]: does not deny"],
        ),
        (
            format!(
                "{strict}{}",
                policy("a", &format!("action: DENY\n  {from}"))
            ),
            &[],
        ),
        (
            format!(
                "{}{}",
                policy("a", from),
                policy("b", "action: DENY\n  rules: [{}]")
            ),
            &[
                "contradicting_rules a.yaml:5 spec.rules[0]: has no effect, because AuthorizationPolicy default/b",
            ],
        ),
        (
            tokens.to_owned(),
            &["token_not_required a.yaml:5 spec.jwtRules"],
        ),
        (format!("{tokens}{required}"), &[]),
        (
            format!("{service}{}", policy("a", &format!("{web}\n  {from}"))),
            &["open_service a.yaml:1 spec.selector: its pods allow all clients"],
        ),
        (format!("{service}{}", policy("a", from)), &[]),
    ];

    for (text, expected) in cases {
        assert_problems(&[file("a.yaml", &text)], expected);
    }
}
