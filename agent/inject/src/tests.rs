#![allow(
    clippy::unwrap_used,
    clippy::indexing_slicing,
    reason = "a test fails by panicking"
)]

use super::*;

pub(crate) fn settings() -> Settings {
    Settings {
        cluster: "east".parse().unwrap(),
        trust_domain: "east.lab".parse().unwrap(),
        agent: "isthmus-agent.isthmus-system.svc:15012".to_owned(),
        ca_config_map: "isthmus-ca".to_owned(),
        proxy_image: "envoy:1".to_owned(),
        capture_image: Some("isthmus:1".to_owned()),
        istio_annotations: false,
        istio_semantics: false,
        telemetry: false,
        pull_secrets: Vec::new(),
        resources: Default::default(),
        client_address: ClientAddress::default(),
        version: None,
        user: ProxyUser::default(),
        salt: String::new(),
    }
}

#[test]
fn status_port_stays_free_for_an_application_unless_the_semantics_are_those_of_istio() {
    for (istio_semantics, port, expected) in
        [(false, 80, false), (true, 80, true), (true, 15_020, false)]
    {
        let mut pod = json!({ "spec": { "containers": [{ "name": "app", "ports": [{ "containerPort": port }] }] } });
        inject(
            &mut pod,
            &Settings {
                istio_semantics,
                istio_annotations: true,
                ..settings()
            },
        )
        .unwrap();

        let bootstrap = pod["spec"]["initContainers"][1]["args"][1]
            .as_str()
            .unwrap();
        assert_eq!(
            bootstrap.contains(r#""port_value":15020"#),
            expected,
            "{istio_semantics} {port}"
        );
    }
}

fn pod() -> Value {
    json!({
        "metadata": { "annotations": {
            "isthmus.dev/exclude-outbound-ports": "9000, 22",
            "isthmus.dev/exclude-outbound-ips": "10.9.0.0/16, fd00::1",
            "isthmus.dev/exclude-outbound-users": "0, 1500",
            "isthmus.dev/exclude-inbound-ports": "8081",
        } },
        "spec": {
            "initContainers": [{ "name": "migrate" }],
            "containers": [{
                "name": "app",
                "ports": [{ "name": "web", "containerPort": 8080 }],
                "livenessProbe": { "httpGet": { "path": "/live?full=1", "port": "web" }, "periodSeconds": 2 },
                "readinessProbe": { "tcpSocket": { "port": 8080 } },
                "startupProbe": { "grpc": { "port": 9090, "service": "a" } },
                "lifecycle": { "preStop": { "httpGet": { "path": "/stop", "port": 8443, "scheme": "HTTPS" } } },
            }, {
                "name": "second",
                "livenessProbe": { "exec": { "command": ["true"] } },
                "readinessProbe": { "tcpSocket": { "port": 8080 } },
            }],
            "volumes": [{ "name": "data" }],
        },
    })
}

#[test]
fn ambient_pod_waits_for_its_rules_unless_it_has_a_sidecar() {
    let mut pod =
        json!({"spec": {"initContainers": [{"name": "migrate"}], "containers": [{"name": "app"}]}});
    let mut with_sidecar = pod.clone();
    inject(&mut with_sidecar, &settings()).unwrap();
    ambient::add_wait_container(&mut pod, "isthmus", &settings()).unwrap();
    assert_eq!(
        pod["spec"]["initContainers"][0]["name"],
        ambient::WAIT_CONTAINER
    );

    for before in [pod, with_sidecar, json!({"spec": {"hostNetwork": true}})] {
        let mut after = before.clone();
        ambient::add_wait_container(&mut after, "isthmus", &settings()).unwrap();
        assert_eq!(after, before);
    }
}

#[test]
fn pod_gets_a_sidecar_before_its_own_containers() {
    let mut pod = pod();
    inject(&mut pod, &settings()).unwrap();

    let names: Vec<&Value> = pod["spec"]["initContainers"]
        .as_array()
        .unwrap()
        .iter()
        .map(|container| &container["name"])
        .collect();

    assert_eq!(names, ["isthmus-capture", "isthmus-proxy", "migrate"]);
    assert_eq!(pod["metadata"]["labels"][SIDECAR_LABEL], "envoy");

    // The configuration is a text within the text. It is easier to read by itself.
    pod["spec"]["initContainers"][0]["args"] = json!("rules");
    pod["spec"]["initContainers"][1]["args"][1] = json!("bootstrap");
    insta::assert_snapshot!(format!("{pod:#}"));
}

#[test]
fn rules_exclude_what_the_annotations_say() {
    insta::assert_snapshot!(rules(&pod()));
}

fn rules(pod: &Value) -> String {
    capture::rules(
        &PodOptions::parse(&texts(pod, "annotations")).unwrap(),
        1337,
    )
}

#[test]
fn annotations_of_istio_mean_the_same_as_ours() {
    let istio = json!({ "metadata": { "annotations": {
        "traffic.sidecar.istio.io/includeInboundPorts": "8080",
        "traffic.sidecar.istio.io/excludeInboundPorts": "",
        "traffic.sidecar.istio.io/includeOutboundIPRanges": "10.0.0.0/8",
        "traffic.sidecar.istio.io/excludeOutboundPorts": "22",
        "sidecar.istio.io/proxyMemory": "1Gi",
        "sidecar.istio.io/proxyCPULimit": "5m",
        "proxy.istio.io/config": "holdApplicationUntilProxyStarts: true",
    } } });
    let settings = Settings {
        istio_annotations: true,
        ..settings()
    };
    let mut pod = istio.clone();
    inject(&mut pod, &settings).unwrap();
    assert_eq!(
        pod["metadata"]["annotations"]["isthmus.dev/include-inbound-ports"],
        "8080"
    );
    let resources = json!({
        "requests": { "cpu": "5m", "memory": "1Gi" }, "limits": { "cpu": "5m", "memory": "1Gi" },
    });
    assert_eq!(pod["spec"]["initContainers"][1]["resources"], resources);
    insta::assert_snapshot!(rules(&pod));

    let mut invalid = istio;
    invalid["metadata"]["annotations"]["traffic.sidecar.istio.io/includeInboundPorts"] =
        json!("http");
    let error = inject(&mut invalid, &settings).unwrap_err().to_string();
    assert!(
        error.contains("traffic.sidecar.istio.io/includeInboundPorts: \"http\""),
        "{error}"
    );
    let mut declines = json!({ "metadata": { "labels": { "sidecar.istio.io/inject": "false" } } });
    assert_eq!(inject(&mut declines, &settings), Err(NotInjected::Declined));
}

#[test]
fn bootstrap_configuration() {
    let probes = probes::redirect(&mut pod(), "secret");
    assert_eq!(probes.len(), 4, "equal probes share a listener");

    let bootstrap: Value = serde_json::from_str(&bootstrap::render(
        &settings(),
        &bootstrap::Pod {
            probes,
            probe_secret: "secret".to_owned(),
            ..bootstrap::Pod::default()
        },
    ))
    .unwrap();
    insta::assert_snapshot!(format!("{bootstrap:#}"));
}

#[test]
fn unsuitable_pods_stay_unchanged_and_say_why() {
    let cases = [
        ("/spec/hostNetwork", json!(true), "hostNetwork"),
        ("/spec/os", json!({ "name": "windows" }), "Windows"),
        (
            "/spec/nodeSelector",
            json!({ "kubernetes.io/os": "windows" }),
            "Windows",
        ),
        (
            "/spec/containers/0/name",
            json!("istio-proxy"),
            "already has the sidecar istio-proxy",
        ),
        (
            "/spec/containers/0/securityContext",
            json!({ "runAsUser": 1337 }),
            "container app runs as user 1337",
        ),
        (
            "/metadata/annotations/isthmus.dev~1exclude-inbound-ports",
            json!("80,http"),
            "\"http\" is not a port",
        ),
        (
            "/metadata/annotations/isthmus.dev~1exclude-outbound-ips",
            json!("10.0.0.0/33"),
            "is not an address range",
        ),
        (
            "/metadata/annotations/isthmus.dev~1proxy-memory",
            json!("much"),
            "\"much\" is not a quantity",
        ),
        (
            "/metadata/annotations/isthmus.dev~1client-address",
            json!("pod"),
            "\"pod\" is not fixed or original",
        ),
    ];

    for (path, value, expected) in cases {
        let mut pod = pod();
        let (parent, key) = path.rsplit_once('/').unwrap();
        pod.pointer_mut(parent).unwrap()[key.replace("~1", "/")] = value;
        let before = pod.clone();
        let error = inject(&mut pod, &settings()).unwrap_err().to_string();
        assert!(error.contains(expected), "{error}");
        assert_eq!(pod, before);
    }

    let mut injected = pod();
    inject(&mut injected, &settings()).unwrap();
    assert_eq!(
        inject(&mut injected, &settings()),
        Err(NotInjected::HasSidecar("isthmus-proxy".to_owned()))
    );
}

#[test]
fn sidecar_gets_the_pull_secrets_and_resources_of_the_cluster() {
    let resources = json!({"requests": {"cpu": "50m", "memory": "1Gi"}, "limits": {"cpu": "1"}});
    let settings = Settings {
        pull_secrets: vec!["own".to_owned(), "mesh".to_owned()],
        resources: serde_json::from_value(resources).unwrap(),
        version: Some("1.2.3".to_owned()),
        ..settings()
    };

    let mut pod = json!({
        "metadata": {"annotations": {"isthmus.dev/proxy-cpu": "200m"}},
        "spec": {"containers": [], "imagePullSecrets": [{"name": "own"}]},
    });
    inject(&mut pod, &settings).unwrap();
    assert_eq!(
        pod["spec"]["imagePullSecrets"],
        json!([{"name": "own"}, {"name": "mesh"}])
    );

    let expected = json!({"requests": {"cpu": "200m", "memory": "1Gi"}, "limits": {"cpu": "1", "memory": "1Gi"}});
    assert_eq!(pod["spec"]["initContainers"][1]["resources"], expected);
    assert_eq!(pod["metadata"]["annotations"][VERSION_ANNOTATION], "1.2.3");
    assert!(
        serde_json::from_value::<DefaultResources>(json!({"limits": {"cpu": "lots"}})).is_err()
    );
}

#[test]
fn telemetry_points_prometheus_at_the_sidecar_which_scrapes_the_application() {
    let annotations = json!({ "prometheus.io/scrape": "true", "prometheus.io/port": "9100" });

    for (telemetry, port) in [(false, "9100"), (true, "15090")] {
        let mut pod =
            json!({ "metadata": { "annotations": annotations }, "spec": { "containers": [] } });
        inject(
            &mut pod,
            &Settings {
                telemetry,
                ..settings()
            },
        )
        .unwrap();

        assert_eq!(pod["metadata"]["annotations"]["prometheus.io/port"], port);
        assert_eq!(
            pod.to_string().contains("application_metrics_9100"),
            telemetry
        );
    }
}

#[test]
fn rules_exempt_only_the_user_of_the_namespace_in_both_capture_modes() {
    let settings = settings().with_user(Some(ProxyUser {
        uid: 5999,
        gid: 7999,
    }));
    let pod = |uid: u32| json!({ "spec": { "containers": [{ "name": "app", "securityContext": { "runAsUser": uid } }] } });
    let mut by_pod = pod(5000);
    let mut by_node = pod(1337);
    let mut ambient = pod(5000);
    inject(&mut by_pod, &settings).unwrap();

    inject(
        &mut by_node,
        &Settings {
            capture_image: None,
            ..settings.clone()
        },
    )
    .unwrap();

    ambient::add_wait_container(&mut ambient, "isthmus", &settings).unwrap();
    for (pod, index) in [(&by_pod, 1), (&by_node, 0), (&ambient, 0)] {
        let context = &pod["spec"]["initContainers"][index]["securityContext"];
        assert_eq!(
            (&context["runAsUser"], &context["runAsGroup"]),
            (&json!(5999), &json!(7999))
        );
    }

    let rules = node_capture::awaited_rules(&by_node).unwrap().unwrap();
    assert_eq!(by_pod["spec"]["initContainers"][0]["args"][0], rules);
    assert_eq!(
        rules.matches("skuid").count(),
        rules.matches("skuid 5999 ").count()
    );

    assert_eq!(
        inject(&mut pod(5999), &settings),
        Err(NotInjected::ProxyUser("app".to_owned(), 5999))
    );
}

#[test]
fn ambient_pod_reserves_no_more_cpu_than_its_application() {
    let cpu = |amount| json!({"cpu": amount});
    for (resources, expected) in [
        (json!({}), ["0m", "50m"]),
        (json!({"requests": cpu("15m")}), ["15m", "50m"]),
        (
            json!({"requests": cpu("20m"), "limits": cpu("20m")}),
            ["20m", "20m"],
        ),
        (json!({"limits": cpu("2")}), ["50m", "50m"]),
    ] {
        let mut pod = json!({"spec": {"containers": [{"name": "app", "resources": resources}]}});
        ambient::add_wait_container(&mut pod, "isthmus", &settings()).unwrap();

        let added = &pod["spec"]["initContainers"][0]["resources"];
        assert_eq!(
            [&added["requests"]["cpu"], &added["limits"]["cpu"]],
            expected,
            "{resources}"
        );
    }
}

#[test]
fn annotations_precede_the_client_address_of_the_cluster() {
    let tproxy = ("sidecar.istio.io/interceptionMode", "TPROXY");
    let own = (options::CLIENT_ADDRESS, "fixed");
    let settings = Settings {
        istio_annotations: true,
        capture_image: None,
        ..settings()
    };

    for (of_cluster, annotations, is_swapped) in [
        (ClientAddress::Fixed, vec![], false),
        (ClientAddress::Original, vec![], true),
        (ClientAddress::Original, vec![own], false),
        (ClientAddress::Fixed, vec![tproxy], true),
        (ClientAddress::Fixed, vec![tproxy, own], false),
    ] {
        let settings = Settings {
            client_address: of_cluster,
            ..settings.clone()
        };
        let annotations: std::collections::BTreeMap<_, _> = annotations.into_iter().collect();
        let mut pod = json!({ "metadata": { "annotations": annotations }, "spec": { "containers": [{ "name": "app" }] } });
        inject(&mut pod, &settings).unwrap();

        let rules = node_capture::awaited_rules(&pod).unwrap().unwrap();
        assert!(rules.contains("snat ip to 169.254.15.6"), "{rules}");
        assert!(pod["spec"]["hostAliases"].is_array());
        assert_eq!(rules.contains("swap_source"), is_swapped, "{rules}");
        assert_eq!(
            pod.to_string().contains("isthmus_original_source"),
            is_swapped
        );
    }
}

#[test]
fn client_address_pod_rejects_a_new_ambient_pod_and_is_ignored_in_a_running_one() {
    let annotations =
        json!({ "isthmus.dev/client-address": "pod", "isthmus.dev/exclude-outbound-ports": "22" });
    let mut pod =
        json!({ "metadata": { "annotations": annotations }, "spec": { "containers": [] } });

    let error = ambient::add_wait_container(&mut pod, "isthmus", &settings()).unwrap_err();
    assert!(error.rejects_pod(), "{error}");

    let options = PodOptions::parse_existing(&texts(&pod, "annotations")).unwrap();
    assert_eq!(options.client_address, None);
    assert!(options.exclude_outbound_ports.contains(&22));
}

#[test]
fn published_settings_have_the_keys_that_the_previous_release_needs() {
    let mut published = serde_json::to_value(settings()).unwrap();
    assert_eq!(published["client_address"], "fixed");
    assert_eq!(published["resources"]["default_cpu"], "50m");
    assert_eq!(Settings::deserialize(&published).unwrap(), settings());

    as_object(&mut published).remove("client_address");
    object(&mut published, "resources").remove("default_cpu");
    assert_eq!(Settings::deserialize(&published).unwrap(), settings());

    published["client_address"] = json!("pod");
    let error = Settings::deserialize(&published).unwrap_err().to_string();
    assert!(error.contains("`original` or `fixed`"), "{error}");
}

#[test]
fn sidecars_request_less_cpu_than_gateways() {
    let configured = DefaultResources::default();
    let options = PodOptions::default();
    let all = [
        configured.of_sidecar(&options),
        DefaultResources::default().of_gateway(&configured, &options),
    ];

    assert_eq!(
        all.map(|it| it.requests.unwrap()["cpu"].0.clone()),
        ["50m", "100m"]
    );
}
