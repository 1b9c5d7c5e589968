//! The gateway resources of one namespace change nothing for other namespaces.

use std::sync::Arc;

use agent_ir::{Backend, Clusterset, Discovery, Proxy, Role};
use agent_objects::source_state::Reason;
use agent_policy::{Client, TlsFiles};
use agent_testkit::clusterset::config;
use agent_testkit::resources::{Resources, pod, service};
use agent_translate::Translation;
use agent_translate::analysis::{self, Inventory};
use federation_testkit::ca::Ca;

use super::*;

const CLASSES: &str = "
GatewayClass /isthmus: {controllerName: isthmus.dev/gateway}
GatewayClass /isthmus-waypoint: {controllerName: isthmus.dev/gateway}
";

fn clusterset() -> Clusterset {
    config([("east", &Ca::new("east"))])
}

/// The resources of [`yaml`], the GatewayClasses, and `more`. The entry of a Secret has its data.
fn resources(text: &str, values: &[&dyn Display], more: &[Value]) -> Resources {
    let mut all = yaml(&[CLASSES, text].concat(), values);
    for resource in &mut all {
        if resource["kind"] == "GatewayClass" {
            resource["metadata"]
                .as_object_mut()
                .unwrap()
                .remove("namespace");
        } else if resource["kind"] == "Secret" {
            resource["stringData"] = resource["spec"].take();
        } else if resource["kind"] == "Service" {
            resource["apiVersion"] = "v1".into();
        }
    }

    Resources::decode(all.iter().chain(more))
}

fn in_namespace(namespace: &str, mut resources: Vec<Value>) -> Vec<Value> {
    resources
        .iter_mut()
        .for_each(|resource| resource["metadata"]["namespace"] = namespace.into());
    resources
}

fn web(namespace: &str, endpoint: &str) -> Vec<Value> {
    in_namespace(
        namespace,
        service(
            "web",
            "10.96.0.1",
            ("http", 80),
            &[endpoint.parse().unwrap()],
        ),
    )
}

/// Whether the xDS server answers the Envoys with the service account `namespace/name`.
fn is_served(Translation { ir, .. }: &Translation, account: &str) -> bool {
    let (namespace, name) = account.split_once('/').unwrap();
    let role = ir.gateway_role("none/none", namespace, name);
    assert!(!matches!(role, Role::Ingress(None)), "{account}");

    Proxy {
        ir,
        namespace: namespace.parse().ok().as_ref(),
        role,
    }
    .has_secrets()
}

fn backends<'a>(translation: &'a Translation, gateway: &str) -> Vec<&'a Arc<Backend>> {
    translation
        .ir
        .ingress(gateway)
        .unwrap()
        .backends
        .values()
        .flatten()
        .collect()
}

/// The resources with a finding for this reason.
fn findings(
    resources: &Resources,
    inventory: &Inventory,
    settings: &MeshSettings,
    reason: Reason,
) -> Vec<String> {
    let all = analysis::check(&resources.objects, inventory, settings);
    all.iter()
        .filter(|finding| finding.reason == reason)
        .map(|finding| finding.resource().unwrap().1.to_string())
        .collect()
}

/// Gateways of both APIs in `shop`, and a waypoint, without references.
const NEIGHBORS: &str = "
Gateway shop/edge: {gatewayClassName: isthmus, listeners: [{name: a, port: 80, protocol: HTTP}]}
Gateway shop/way: {gatewayClassName: isthmus-waypoint, listeners: [{name: a, port: 15008, protocol: HBONE}]}
Gateway shop/old: {selector: {app: old}, servers: [{port: {number: 80, protocol: HTTP}, hosts: ['*']}]}
";
/// A Gateway in `team` with a route to `team/web`. `$0` has more fields.
const OWN: &str = "
Gateway team/own: {gatewayClassName: isthmus, listeners: [{name: a, port: 80, protocol: HTTP}], $0}
HTTPRoute team/web: {parentRefs: [{name: own}], rules: [{backendRefs: [{name: web, port: 80}]}]}
";

#[test]
fn unread_reference_holds_only_the_gateway_that_uses_it() {
    let set = "ListenerSet team/more: {parentRef: {name: own}, listeners: [{name: b, port: 443, protocol: HTTPS, tls: {certificateRefs: [{name: slow}]}}]}";
    let policy = "BackendTLSPolicy team/web: {targetRefs: [{group: '', kind: Service, name: web}], validation: {hostname: a.com, caCertificateRefs: [{group: '', kind: ConfigMap, name: slow}]}}";
    let rule = "DestinationRule team/web: {host: web, trafficPolicy: {tls: {mode: SIMPLE, credentialName: slow}}}";

    for (fields, more, has_endpoints) in [
        (
            "tls: {backend: {clientCertificateRef: {name: slow}}}",
            "",
            true,
        ),
        (
            "infrastructure: {parametersRef: {group: '', kind: ConfigMap, name: slow}}",
            "",
            true,
        ),
        ("allowedListeners: {namespaces: {from: Same}}", set, true),
        ("", policy, false),
        ("", rule, false),
    ] {
        let all = resources(
            &[NEIGHBORS, OWN, more].concat(),
            &[&fields],
            &web("team", "10.1.0.1:80"),
        );

        let translator = &mut Translator::new(settings());
        let unread = all.translate_once(translator, &clusterset().into());
        for neighbor in ["shop/edge-isthmus", "shop/way-isthmus", "shop/old"] {
            assert!(is_served(&unread, neighbor), "{neighbor} {fields}{more}");
        }

        assert!(
            unread
                .ingresses
                .statuses
                .keys()
                .any(|(_, key)| key.to_string() == "shop/edge")
        );
        assert!(!is_served(&unread, "team/own-isthmus"), "{fields}{more}");

        let endpoints = backends(&unread, "team/own-isthmus")
            .into_iter()
            .flat_map(|it| it.port.endpoints());
        assert_eq!(endpoints.count() > 0, has_endpoints, "{fields}{more}");
        assert!(
            is_served(&all.translate(translator, clusterset()), "team/own-isthmus"),
            "{fields}{more}"
        );
    }
}

#[test]
fn unread_secret_holds_only_the_sidecars_that_use_it() {
    let rule = "DestinationRule team/web: {host: web, workloadSelector: {matchLabels: {app: a}}, trafficPolicy: {tls: {mode: SIMPLE, credentialName: slow}}}";
    let pods = vec![
        pod("a", "app", "10.1.0.2", json!({"app": "a"})),
        pod("b", "app", "10.1.0.3", json!({})),
    ];

    let all = resources(
        rule,
        &[],
        &[web("team", "10.1.0.1:80"), in_namespace("team", pods)].concat(),
    );

    let Translation { ir, .. } =
        &all.translate_once(&mut Translator::new(settings()), &clusterset().into());
    let namespace = "team".parse().ok();

    let is_served = |pod| {
        Proxy {
            ir,
            namespace: namespace.as_ref(),
            role: ir.sidecar_role(pod, "app"),
        }
        .has_secrets()
    };

    assert_eq!(
        ["team/a", "team/b", "team/unknown"].map(is_served),
        [false, true, false]
    );
}

#[test]
fn listener_keeps_its_certificate_until_the_next_one_is_read_and_the_gateway_still_changes() {
    let of_gateway_api = "
Gateway shop/edge: {gatewayClassName: isthmus, listeners: [{name: a, port: $1, protocol: HTTP}], allowedListeners: {namespaces: {from: All}}}
ListenerSet team/own:
  parentRef: {name: edge, namespace: shop}
  listeners: [{name: b, port: 443, protocol: HTTPS, tls: {certificateRefs: [{name: $0}]}}]";

    let of_istio = "
Gateway shop/edge: {selector: {istio: ingressgateway}, servers: [{port: {number: $1, protocol: HTTP}, hosts: ['*']}]}
Gateway team/own:
  selector: {istio: ingressgateway}
  servers: [{port: {number: 443, protocol: HTTPS}, hosts: ['*'], tls: {mode: SIMPLE, credentialName: $0}}]";

    for (text, name) in [
        (of_gateway_api, "shop/edge-isthmus"),
        (of_istio, "isthmus-system/istio-ingressgateway"),
    ] {
        let text = format!("{text}\nSecret team/first: {{tls.crt: chain, tls.key: key}}");
        let translator = &mut Translator::new(settings());
        let describe = |translation: &Translation| {
            let listeners = &translation.ir.ingress(name).unwrap().listeners;
            format!(
                "{} {:?}",
                listeners.tcp.keys().next().unwrap(),
                listeners.certificates.keys()
            )
        };
        let first = resources(&text, &[&"first", &80], &[]).translate(translator, clusterset());
        assert_eq!(describe(&first), r#"80 ["team/first"]"#);

        let changed = resources(&text, &[&"second", &81], &[]);
        let unread = changed.translate_once(translator, &clusterset().into());
        assert_eq!(describe(&unread), r#"81 ["team/first"]"#);
        assert!(is_served(&unread, name) && unread.ingresses.problems.is_empty());
        assert_eq!(unread.references.len(), 2);

        let invalid = changed.translate(translator, clusterset());
        assert_eq!(describe(&invalid), "81 []");
        assert!(format!("{:?}", invalid.ingresses).contains("Secret team/second does not exist"));
    }
}

#[test]
fn only_gateways_of_the_operator_run_in_the_system_namespace_and_have_the_priority_class() {
    let gateway = |name: &str, selector: &str, port: u16| {
        format!(
            "Gateway {name}: {{selector: {{{selector}}}, servers: [{{port: {{number: {port}, protocol: TCP}}, hosts: ['*']}}]}}\n"
        )
    };
    let text = [
        NEIGHBORS,
        "Gateway isthmus-system/main: {gatewayClassName: isthmus, listeners: [{name: a, port: 80, protocol: HTTP}]}\n",
        &gateway("team/same-selector", "app: old", 80),
        &gateway("team/well-known", "app: istio-ingressgateway", 1),
        &gateway("team/declared", "app: partners", 2),
        &gateway("isthmus-system/private", "app: private", 3),
        &gateway("team/private", "app: private", 4),
    ];
    let mut settings = settings();
    settings.ingress.priority_class = Some("critical".to_owned());
    settings
        .ingress
        .shared_selectors
        .push([("app".to_owned(), "partners".to_owned())].into());
    let all = || resources(&text.concat(), &[], &[]);
    let deployments = |settings: &MeshSettings| -> Vec<String> {
        let translation = all().translate(&mut Translator::new(settings.clone()), clusterset());
        let pods = translation
            .ingresses
            .gateways
            .values()
            .filter_map(|gateway| gateway.pods.as_ref());

        pods.map(|pods| {
            let ports: Vec<_> = pods.ports.iter().map(|(port, _)| port).collect();
            format!(
                "{}/{} {ports:?} {}",
                pods.namespace,
                pods.deployment,
                pods.exposure.priority_class.is_some()
            )
        })
        .collect()
    };
    assert_eq!(
        deployments(&settings),
        [
            "isthmus-system/partners [2] true",
            "isthmus-system/private [3] true",
            "isthmus-system/istio-ingressgateway [1] true",
            "isthmus-system/main-isthmus [80] true",
            "shop/old [80] false",
            "shop/edge-isthmus [80] false",
            "shop/way-isthmus [15008] false",
            "team/old [80] false",
            "team/private [4] false",
        ]
    );
    let in_files = |reason| findings(&all(), &Inventory::default(), &settings, reason);
    assert_eq!(in_files(Reason::ServerConflict), [""; 0]);

    settings.semantics = Semantics::Istio;
    settings.ingress.gateways =
        serde_json::from_value(json!([{"name": "partners", "namespace": "edge"}])).unwrap();
    assert_eq!(deployments(&settings)[0], "edge/partners [2] true");
}

#[test]
fn gateway_pods_of_a_team_serve_other_namespaces_only_with_the_semantics_of_istio() {
    let text = "
Gateway shop/own: {selector: {istio: door}, servers: [{port: {number: 80, protocol: HTTP}, hosts: ['*']}]}
Gateway team/foreign:
  selector: {istio: door}
  servers: [{port: {number: 443, protocol: HTTPS}, hosts: ['*'], tls: {mode: SIMPLE, credentialName: private}}]
Secret shop/private: {tls.crt: chain, tls.key: key}";

    let mut door = pod(
        "door",
        "door",
        "10.1.0.9",
        json!({"istio": "door", "isthmus.dev/gateway": "envoy"}),
    );

    door["metadata"]["annotations"] = json!({"inject.istio.io/templates": "gateway"});
    let all = || resources(text, &[], &in_namespace("shop", vec![door.clone()]));

    for (settings, gateways, ports, certificates, reported) in [
        (
            settings(),
            vec!["shop/door", "team/istio-door"],
            1,
            0,
            vec!["team/foreign"],
        ),
        (istio(), vec!["shop/door"], 2, 1, vec![]),
    ] {
        let translation = all().translate(&mut Translator::new(settings.clone()), clusterset());
        assert_eq!(Vec::from_iter(translation.ir.ingresses.keys()), gateways);

        let listeners = &translation.ir.ingress("shop/door").unwrap().listeners;
        assert_eq!(
            (listeners.tcp.len(), listeners.certificates.len()),
            (ports, certificates)
        );

        assert_eq!(
            findings(
                &all(),
                &Inventory::new(&translation),
                &settings,
                Reason::NotRootNamespace
            ),
            reported
        );
    }
}

#[test]
fn destination_rule_loads_no_files_in_the_proxies_of_other_namespaces() {
    let text = "
Gateway shop/edge: {gatewayClassName: isthmus, listeners: [{name: a, port: 80, protocol: HTTP, allowedRoutes: {namespaces: {from: All}}}]}
HTTPRoute team/web: {parentRefs: [{name: edge, namespace: shop}], rules: [{backendRefs: [{name: web, port: 80}]}]}
DestinationRule $0/web: {host: web.team.svc.cluster.local, trafficPolicy: {tls: {$1}}}";

    let loads_files = |backend: &Backend| {
        let has_files = *backend.policy.origination().unwrap().files != TlsFiles::default();
        assert_eq!(backend.port.endpoints().count() > 0, has_files);
        has_files
    };

    for tls in [
        "mode: MUTUAL, clientCertificate: /a, privateKey: /b",
        "mode: SIMPLE, caCertificates: /a",
        "mode: SIMPLE, caCrl: /a",
    ] {
        // The sidecars of `team` and `shop`, and the gateway; then whether there is a warning.
        for (settings, owner, expected, is_reported) in [
            (settings(), "team", [true, false, false], true),
            (settings(), "isthmus-system", [true; 3], false),
            (istio(), "team", [true, true, false], false),
        ] {
            let all = || resources(text, &[&owner, &tls], &web("team", "10.1.0.1:80"));
            let translation = all().translate(&mut Translator::new(settings.clone()), clusterset());
            let of_sidecar = |namespace: &str| {
                let namespace = namespace.parse().ok();
                let view = translation.ir.for_client(Client {
                    namespace: namespace.as_ref(),
                    ..Client::UNKNOWN
                });
                loads_files(view.backends().next().unwrap())
            };

            let of_gateway = loads_files(backends(&translation, "shop/edge-isthmus")[0]);
            assert_eq!(
                [of_sidecar("team"), of_sidecar("shop"), of_gateway],
                expected,
                "{owner} {tls}"
            );

            let found = |reason| {
                !findings(&all(), &Inventory::new(&translation), &settings, reason).is_empty()
            };
            assert_eq!(
                (
                    found(Reason::FileNotAllowed),
                    found(Reason::InvalidCertificate)
                ),
                (is_reported, !of_gateway)
            );
        }
    }
}

#[test]
fn no_kind_of_backend_reaches_the_admin_interface_of_a_shared_gateway() {
    let text = "
Gateway shop/edge: {gatewayClassName: isthmus, listeners: [{name: a, port: 80, protocol: HTTP, allowedRoutes: {namespaces: {from: All}}}]}
HTTPRoute team/admin: {parentRefs: [{name: edge, namespace: shop}], rules: [{backendRefs: [{$0, port: 80}]}]}
";
    let host = "group: networking.istio.io, kind: Hostname, name: a.example.com";
    let local = "name: web";

    let entry = |port: u16, fields: &str| {
        format!(
            "ServiceEntry team/a: {{hosts: [a.example.com], ports: [{{number: 80, name: http, protocol: HTTP, targetPort: {port}}}], {fields}}}\n"
        )
    };

    let passthrough = "DestinationRule team/a: {host: a.example.com, trafficPolicy: {loadBalancer: {simple: PASSTHROUGH}}}";
    let public = "resolution: STATIC, endpoints: [{address: 198.51.100.1}]";
    let external_name = "Service team/web: {type: ExternalName, externalName: localhost, ports: [{port: 80, targetPort: 15000}]}";

    for (backend, more, slices, is_reachable) in [
        (host, entry(8_080, "resolution: DNS"), vec![], true),
        (host, entry(15_000, public), vec![], true),
        (local, String::new(), web("team", "10.1.0.1:15000"), true),
        (host, entry(15_000, "resolution: DNS"), vec![], false),
        (
            host,
            entry(
                80,
                "resolution: DNS_ROUND_ROBIN, endpoints: [{address: b.example.com, ports: {http: 15000}}]",
            ),
            vec![],
            false,
        ),
        (
            host,
            entry(
                15_000,
                "resolution: STATIC, endpoints: [{address: 127.0.0.1}]",
            ),
            vec![],
            false,
        ),
        (
            host,
            entry(
                80,
                "resolution: STATIC, endpoints: [{address: 'unix:///tmp/admin'}]",
            ),
            vec![],
            false,
        ),
        (host, entry(15_000, "resolution: NONE"), vec![], false),
        (host, entry(15_000, public) + passthrough, vec![], false),
        (local, external_name.to_owned(), vec![], false),
        (local, String::new(), web("team", "127.0.0.1:15000"), false),
        (local, String::new(), web("team", "0.0.0.0:15000"), false),
    ] {
        for settings in [settings(), istio()] {
            let all = resources(&[text, &more].concat(), &[&backend], &slices);
            let translation = all.translate(&mut Translator::new(settings), clusterset());
            let has_target = |backend: &&Arc<Backend>| {
                backend.discovery != Discovery::Static || backend.port.endpoints().count() > 0
            };

            assert_eq!(
                backends(&translation, "shop/edge-isthmus")
                    .iter()
                    .any(has_target),
                is_reachable,
                "{more} {slices:?}"
            );
        }
    }
}
