use std::net::SocketAddr;
use std::sync::Arc;

use agent_data_plane::workload_info::WorkloadInfo;
use agent_ir::Backend;
use agent_objects::{Document, KINDS, LocalObjects};
use agent_policy::ByNamespace;
use agent_policy::health_check::{CheckTarget, Verdict};
use federation_model::global_host::{HostGrant, IngressHosts};
use federation_model::link::{Link, LinkMeasurement};
use federation_model::testing::{self, parse};
use federation_model::{Cluster, UnixMillis};
use serde_json::json;

use super::health::{Observations, Probe, ingress_hosts, probe_addresses};
use super::*;
use crate::cluster::{MeshObjects, MeshPod};
use crate::ingress::contents::Contents;
use crate::{Input, MeshSettings, Translation, Translator};

const WWW: &str = "www.example.com";
const ENVOY: &str = "10.0.0.1:80";

/// The Gateway `edge` with an HTTP listener for each host.
fn gateway(namespace: &str, year: u32, hosts: &[&str]) -> Value {
    let listener = |(index, host)| json!({ "name": format!("l{index}"), "port": 80, "protocol": "HTTP", "hostname": host });
    let listeners = Vec::from_iter(hosts.iter().enumerate().map(listener));
    json!({
        "kind": "Gateway",
        "metadata": {
            "namespace": namespace, "name": "edge", "creationTimestamp": format!("{year}-01-01T00:00:00Z"),
            "annotations": { GLOBAL: "true" },
        },
        "spec": { "gatewayClassName": "isthmus", "listeners": listeners },
        "status": { "addresses": [{ "type": "IPAddress", "value": format!("192.0.2.{}", year % 100) }] },
    })
}

fn route(rules: &[Value]) -> Value {
    let spec = json!({ "parentRefs": [{ "name": "edge" }], "rules": rules });
    json!({ "kind": "HTTPRoute", "metadata": { "namespace": "shop", "name": "web" }, "spec": spec })
}

fn forward(service: &str) -> Value {
    json!({ "backendRefs": [{ "name": service, "port": 80 }] })
}

fn service(name: &str, addresses: &[&str]) -> [Value; 2] {
    let metadata = json!({ "namespace": "shop", "name": name, "labels": { "kubernetes.io/service-name": name } });
    let endpoints = Vec::from_iter(
        addresses
            .iter()
            .map(|address| json!({ "addresses": [address] })),
    );

    let ports = json!([{ "name": "http", "port": 80 }]);
    [
        json!({ "kind": "Service", "metadata": metadata, "spec": { "ports": ports } }),
        json!({ "kind": "EndpointSlice", "metadata": metadata, "addressType": "IPv4", "ports": ports, "endpoints": endpoints }),
    ]
}

/// `shop` has an Envoy, the Service `web` with an endpoint, and `empty`. The Secret `shop/missing`
/// was not found.
fn translate_with(global_hosts: GlobalHostSettings, resources: &[Value]) -> Translation {
    let class = json!({ "kind": "GatewayClass", "metadata": { "name": "isthmus" }, "spec": { "controllerName": "isthmus.dev/gateway" } });

    // The second endpoint of the Gateway is no pod.
    let services = [
        service("web", &["10.0.0.2"]),
        service("empty", &[]),
        service("edge-isthmus", &["10.0.0.1", "10.9.9.9"]),
    ];

    let mut objects = LocalObjects::default();

    for resource in resources
        .iter()
        .chain([&class])
        .chain(services.iter().flatten())
    {
        let kind = KINDS
            .iter()
            .find(|kind| resource["kind"] == kind.resource.kind)
            .unwrap();
        let document = Document::from_value(resource).unwrap();
        (kind.decode)(&document)
            .unwrap()
            .store(document.key(), &mut objects);
    }

    let pod = MeshPod {
        namespace: parse("shop"),
        service_account: "edge-isthmus".to_owned(),
        addresses: vec![parse("10.0.0.1")],
        labels: Arc::default(),
        workload: WorkloadInfo::new("edge-isthmus", "shop", &BTreeMap::new()).into(),
        inbound_ports: Default::default(),
        node: None,
        gateway: None,
        network: None,
        is_in_node_network: false,
        sidecar_killed_at: None,
    };

    let mut mesh = MeshObjects::from_files(&objects);
    mesh.pods_without_sidecar
        .insert("shop/edge-1".to_owned().into(), pod.into());

    let certificates = [(
        "shop/missing".to_owned().into(),
        Err("does not exist".to_owned()),
    )]
    .into();

    let settings = MeshSettings {
        ingress_namespace: Some(parse("isthmus-system")),
        global_hosts,
        ..Default::default()
    };

    Translator::new(settings).translate(Input {
        objects: &objects,
        mesh: &mesh.into(),
        clusterset: &crate::testing::clusterset().into(),
        shared_policies: &ByNamespace::new(),
        jwks: &Arc::default(),
        contents: &Contents {
            certificates,
            ..Contents::default()
        }
        .into(),
        envoys: &Arc::default(),
    })
}

fn translate(resources: &[Value]) -> Translation {
    translate_with(GlobalHostSettings::default(), resources)
}

fn nothing_observed() -> Observations<'static> {
    Observations {
        probes: const { &BTreeMap::new() },
        links: const { &BTreeMap::new() },
        registered: None,
        previous: const { &BTreeMap::new() },
        checks: const { &BTreeMap::new() },
    }
}

/// Each host with its addresses.
fn published(translation: &Translation) -> Vec<String> {
    let describe = |(host, it): (GlobalHost, IngressHost)| {
        let addresses = it
            .addresses
            .iter()
            .map(ToString::to_string)
            .chain(it.alias.iter().map(ToString::to_string));
        format!("{host}={}", Vec::from_iter(addresses).join(","))
    };

    ingress_hosts(translation, nothing_observed())
        .into_iter()
        .map(describe)
        .collect()
}

fn is_ready(translation: &Translation, probe: Probe, was_ready: bool) -> bool {
    let probes = [(parse(ENVOY), probe)].into();
    let previous = [(
        parse(WWW),
        IngressHost {
            is_ready: was_ready,
            ..IngressHost::default()
        },
    )]
    .into();

    let observed = Observations {
        probes: &probes,
        previous: &previous,
        ..nothing_observed()
    };
    ingress_hosts(translation, observed)[&parse(WWW)].is_ready
}

fn status<'a>(translation: &'a Translation, namespace: &str) -> &'a Value {
    &translation.ingresses.statuses[&(&Gateway::RESOURCE, format!("{namespace}/edge").into())]
        .status
}

fn condition<'a>(translation: &'a Translation, namespace: &str) -> &'a Value {
    status(translation, namespace)["conditions"]
        .as_array()
        .unwrap()
        .iter()
        .find(|it| it["type"] == CONDITION)
        .unwrap()
}

#[test]
fn gateway_publishes_hosts_of_listeners_and_routes_but_no_catch_all() {
    let mut edge = gateway("shop", 2001, &["*.example.com", WWW]);
    let mut named = route(&[forward("web")]);
    edge["spec"]["listeners"][1]["hostname"].take();
    named["spec"]["hostnames"] = json!([WWW, "shop.example.org"]);

    let translation = translate(&[edge.clone(), named]);
    assert_eq!(
        published(&translation),
        [
            "*.example.com=192.0.2.1",
            "shop.example.org=192.0.2.1",
            "www.example.com=192.0.2.1"
        ]
    );
    assert_eq!(condition(&translation, "shop")["status"], "True");

    for (value, problems) in [("false", 0), ("yes", 1)] {
        edge["metadata"]["annotations"][GLOBAL] = value.into();
        let translation = translate(&[edge.clone()]);
        assert_eq!(
            (
                published(&translation).len(),
                translation.ingresses.problems.len()
            ),
            (0, problems)
        );
    }
}

#[test]
fn invalid_public_addresses_leave_the_host_without_an_address() {
    let nine = Vec::from_iter((1..=9).map(|last| format!("192.0.2.{last}"))).join(",");
    let valid = [
        ("198.51.100.1, 2001:db8::1", "198.51.100.1,2001:db8::1"),
        ("LB.example.net.", "lb.example.net"),
    ];

    let invalid = [
        "",
        "192.0.2.300",
        "0.0.0.0",
        "*.example.net",
        "192.0.2.1,lb.example.net",
        &nine,
    ]
    .map(|it| (it, ""));

    for (value, expected) in valid.into_iter().chain(invalid) {
        let mut edge = gateway("shop", 2001, &[WWW]);
        edge["metadata"]["annotations"][PUBLIC_ADDRESSES] = value.into();

        let translation = translate(&[edge]);
        assert_eq!(published(&translation), [format!("{WWW}={expected}")]);
        assert_eq!(
            translation.ingresses.problems.is_empty(),
            !expected.is_empty(),
            "{value}"
        );
    }
}

#[test]
fn new_leader_keeps_the_addresses_in_the_status() {
    let mut edge = gateway("shop", 2001, &[WWW]);
    edge["status"]["addresses"] = json!([{ "type": "Hostname", "value": "lb.example.net" }]);
    let translation = translate(&[edge.clone()]);
    assert_eq!(published(&translation), ["www.example.com=lb.example.net"]);
    assert_eq!(
        status(&translation, "shop")["addresses"],
        edge["status"]["addresses"]
    );
}

#[test]
fn newer_gateway_of_another_namespace_cannot_take_a_host() {
    let resources = [
        gateway("shop", 2001, &[WWW, "*.shop.example.com"]),
        gateway(
            "other",
            2002,
            &[
                WWW,
                "pay.shop.example.com",
                "*.eu.shop.example.com",
                "*.example.com",
            ],
        ),
    ];
    let translation = translate(&resources);
    let of_shop = ["*.shop.example.com=192.0.2.1", "www.example.com=192.0.2.1"];
    assert_eq!(
        published(&translation),
        ["*.example.com=192.0.2.2", of_shop[0], of_shop[1]]
    );
    assert_eq!(translation.ingresses.problems.len(), 3);
    let message = condition(&translation, "other")["message"]
        .as_str()
        .unwrap();
    assert!(
        message.contains("pay.shop.example.com is ignored, because the older Gateway shop/edge"),
        "{message}"
    );

    let only_shop = GlobalHostSettings {
        namespaces: Some([parse("shop")].into()),
        ..Default::default()
    };
    let translation = translate_with(
        only_shop,
        &[resources[0].clone(), gateway("other", 2000, &[WWW])],
    );
    assert_eq!(published(&translation), of_shop);
    assert_eq!(condition(&translation, "other")["status"], "False");
}

#[test]
fn many_hosts_displace_no_published_or_granted_host() {
    let crowd = (0..5).map(|team| {
        let hosts = Vec::from_iter((0..64).map(|index| format!("h{index}.team{team}.example.com")));
        gateway(
            &format!("team{team}"),
            2001,
            &Vec::from_iter(hosts.iter().map(String::as_str)),
        )
    });

    let shop = gateway(
        "shop",
        2002,
        &[WWW, "granted.example.com", "new.example.com"],
    );

    let translation = translate(&Vec::from_iter(crowd.chain([shop])));
    let registered = Cluster {
        ingress_hosts: IngressHosts::from([(parse(WWW), IngressHost::default())]),
        host_grants: [(parse("granted.example.com"), HostGrant::default())].into(),
        ..testing::cluster("east")
    };

    let hosts = ingress_hosts(
        &translation,
        Observations {
            registered: Some(&registered),
            ..nothing_observed()
        },
    );
    assert_eq!(hosts.len(), MAX_GLOBAL_HOSTS);

    let kept = [WWW, "granted.example.com", "new.example.com"]
        .map(|host| hosts.contains_key(&parse(host)));
    assert_eq!(kept, [true, true, false]);
    assert_eq!(condition(&translation, "shop")["status"], "False");
}

#[test]
fn hosts_without_a_grant_do_not_block_a_host_below_a_granted_wildcard() {
    let crowd = Vec::from_iter((0..4).map(|team| {
        let hosts = Vec::from_iter((0..64).map(|index| format!("h{index}.team{team}.example.org")));
        gateway(
            &format!("team{team}"),
            2001,
            &Vec::from_iter(hosts.iter().map(String::as_str)),
        )
    }));

    let registered = Cluster {
        ingress_hosts: ingress_hosts(&translate(&crowd), nothing_observed()),
        host_grants: [(parse("*.example.com"), HostGrant::default())].into(),
        ..testing::cluster("east")
    };
    assert_eq!(registered.ingress_hosts.len(), MAX_GLOBAL_HOSTS);

    let translation = translate(&Vec::from_iter(crowd.into_iter().chain([gateway(
        "shop",
        2002,
        &[WWW],
    )])));

    let hosts = ingress_hosts(
        &translation,
        Observations {
            registered: Some(&registered),
            ..nothing_observed()
        },
    );

    assert_eq!(hosts.len(), MAX_GLOBAL_HOSTS);
    assert!(hosts.contains_key(&parse::<GlobalHost>(WWW)));
}

#[test]
fn host_needs_a_route_that_can_answer() {
    let redirect =
        |to: Value| json!({ "filters": [{ "type": "RequestRedirect", "requestRedirect": to }] });
    let elsewhere = redirect(json!({ "hostname": "example.org" }));
    let unused = json!({ "backendRefs": [{ "name": "web", "port": 80, "weight": 0 }, { "name": "empty", "port": 80 }] });

    for (rules, expected) in [
        (vec![forward("web")], true),
        (vec![forward("empty"), forward("web")], true),
        (vec![elsewhere.clone()], true),
        (vec![forward("empty")], false),
        (vec![forward("unknown")], false),
        (vec![unused], false),
        (vec![redirect(json!({ "scheme": "https" }))], false),
        (vec![elsewhere, forward("empty")], false),
    ] {
        let translation = translate(&[gateway("shop", 2001, &[WWW]), route(&rules)]);
        assert_eq!(
            is_ready(&translation, Probe::Accepted, true),
            expected,
            "{rules:?}"
        );
    }

    assert!(!is_ready(
        &translate(&[gateway("shop", 2001, &[WWW])]),
        Probe::Accepted,
        true
    ));
}

#[test]
fn remote_backend_counts_while_its_cluster_is_reachable() {
    let mut translation = translate(&[gateway("shop", 2001, &[WWW]), route(&[forward("web")])]);
    for gateway in Arc::make_mut(&mut translation.ir).ingresses.values_mut() {
        for backend in Arc::make_mut(gateway).backends.values_mut().flatten() {
            let Backend { port, .. } = Arc::make_mut(backend);
            port.filter_map(|endpoint| {
                Some(agent_ir::Endpoint {
                    cluster: parse("west"),
                    ..endpoint
                })
            });
        }
    }

    for reachable in [true, false] {
        let link = Link::update(
            None,
            &LinkMeasurement {
                reachable,
                ..Default::default()
            },
            UnixMillis(1),
        );

        let links = [(parse("west"), link)].into();
        let hosts = ingress_hosts(
            &translation,
            Observations {
                links: &links,
                ..nothing_observed()
            },
        );
        assert_eq!(hosts[&parse(WWW)].is_ready, reachable);
    }
}

#[test]
fn host_needs_a_running_envoy() {
    let mut resources = [gateway("shop", 2001, &[WWW]), route(&[forward("web")])];
    resources[0]["spec"]["addresses"] = json!([{ "value": "10.0.0.1" }]);

    let on_kubernetes = translate(&resources);
    let from_files = translate_with(
        GlobalHostSettings {
            is_from_files: true,
            namespaces: None,
        },
        &resources,
    );
    assert_eq!(published(&from_files), ["www.example.com=10.0.0.1"]);

    for (translation, trusts_kubelet) in [(on_kubernetes, true), (from_files, false)] {
        assert_eq!(
            probe_addresses(&translation),
            [parse::<SocketAddr>(ENVOY)].into()
        );

        for was_ready in [false, true] {
            let probes = [
                Probe::Accepted,
                Probe::Refused,
                Probe::Pending,
                Probe::Unanswered,
            ];
            let results = probes.map(|probe| is_ready(&translation, probe, was_ready));
            assert_eq!(results, [true, false, was_ready, trusts_kubelet]);
        }
    }
}

#[test]
fn host_needs_its_certificate_but_keeps_its_state_until_the_secret_is_read() {
    for (secret, was_ready, expected) in [
        ("missing", true, false),
        ("unread", true, true),
        ("unread", false, false),
    ] {
        let mut edge = gateway("shop", 2001, &[WWW]);
        let https = json!({ "name": "https", "port": 443, "protocol": "HTTPS", "tls": { "certificateRefs": [{ "name": secret }] } });
        edge["spec"]["listeners"]
            .as_array_mut()
            .unwrap()
            .push(https);

        let translation = translate(&[edge, route(&[forward("web")])]);
        assert_eq!(
            is_ready(&translation, Probe::Accepted, was_ready),
            expected,
            "{secret}"
        );
    }
}

#[test]
fn host_is_not_ready_while_its_health_check_fails() {
    let mut edge = gateway("shop", 2001, &[WWW]);
    edge["metadata"]["annotations"][HEALTH_CHECK] = "/healthz".into();
    let translation = translate(&[edge, route(&[forward("web")])]);

    let target = CheckTarget {
        address: parse(ENVOY),
        host: WWW.to_owned(),
        path: "/healthz".to_owned(),
        is_https: false,
    };
    assert_eq!(health::check_targets(&translation), [target.clone()].into());

    for (verdict, expected) in [
        (Verdict::Passing, true),
        (Verdict::Rejected(404), true),
        (Verdict::ServerError(500), false),
        (Verdict::TimedOut, false),
    ] {
        let checks = [(target.clone(), verdict)].into();
        let observed = Observations {
            checks: &checks,
            ..nothing_observed()
        };

        assert_eq!(
            ingress_hosts(&translation, observed)[&parse(WWW)].is_ready,
            expected,
            "{verdict}"
        );
    }
}
