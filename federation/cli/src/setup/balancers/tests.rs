use super::*;
use crate::json::typed;

fn node(provider: &str) -> Value {
    let addresses = json!([{"type": "ExternalIP", "address": "192.0.2.9"}]);
    json!({"kind": "Node", "spec": {"providerID": provider}, "status": {"addresses": addresses}})
}

fn balanced(name: &str, address: &str) -> Value {
    json!({
        "kind": "Service",
        "metadata": {"name": name},
        "spec": {"type": "LoadBalancer"},
        "status": {"loadBalancer": {"ingress": [{"ip": address}]}},
    })
}

/// Whether the CLI asks, and the values that it adds.
fn decide(
    objects: &[Value],
    own: &Value,
    is_installed: bool,
    chosen: Option<Exposure>,
) -> (bool, Value) {
    let facts = &Facts::new(objects.to_vec()).unwrap();
    let platform = &Platform::detect(objects, &[]);
    let service = Service {
        name: "isthmus-server",
        facts,
        platform,
        own: typed(own),
        is_installed,
    };

    (
        service.needs_choice(),
        service.values(chosen, Exposure::Internal),
    )
}

#[test]
fn unknown_platform_gets_a_load_balancer_only_if_it_is_private_or_chosen() {
    let with = |service: Value, more: Value| merged([&service, &more]);
    let of_other_class = with(
        balanced("a", "10.0.0.9"),
        json!({"spec": {"loadBalancerClass": "example.com/other"}}),
    );
    let annotated = with(
        balanced("a", "10.0.0.9"),
        json!({"metadata": {"annotations": {"lb-internal": "true"}}}),
    );

    for (objects, chosen, expected) in [
        (vec![node("rke2://n1")], None, (false, "NodePort")),
        (
            vec![node("kind://docker/a/b"), of_other_class],
            None,
            (false, "NodePort"),
        ),
        (
            vec![node(""), balanced("a", "10.0.0.9")],
            None,
            (false, "LoadBalancer"),
        ),
        (
            vec![node("k3s://a"), balanced("a", "192.0.2.9")],
            None,
            (false, "LoadBalancer"),
        ),
        (
            vec![node("hcloud://1"), balanced("a", "198.51.100.7")],
            None,
            (true, "NodePort"),
        ),
        (
            vec![node("openstack:///1"), annotated],
            None,
            (true, "NodePort"),
        ),
        (
            vec![node("hcloud://1")],
            Some(Exposure::Public),
            (false, "LoadBalancer"),
        ),
    ] {
        let (asks, values) = decide(&objects, &Value::Null, false, chosen);
        assert_eq!(
            (asks, values["type"].as_str().unwrap()),
            expected,
            "{objects:?}"
        );
    }
}

#[test]
fn load_balancer_of_a_cloud_is_internal_unless_the_operator_chooses() {
    let azure = [node("azure:///a")];
    let plain = json!({"type": "LoadBalancer"});
    let (asks, values) = decide(&azure, &Value::Null, false, None);
    assert!(
        asks && values.to_string().contains("azure-load-balancer-internal"),
        "{values}"
    );

    assert_eq!(
        decide(&azure, &Value::Null, false, Some(Exposure::Public)).1,
        plain
    );

    for own in [plain.clone(), json!({"annotations": {"cost-center": "a"}})] {
        assert_eq!(decide(&azure, &own, false, None), (true, values.clone()));
    }

    for own in [
        json!({"annotations": {"service.beta.kubernetes.io/azure-load-balancer-internal": "false"}}),
        json!({"loadBalancerSourceRanges": ["10.0.0.0/8"]}),
    ] {
        assert_eq!(decide(&azure, &own, false, None), (false, plain.clone()));
    }
}

#[test]
fn existing_service_keeps_its_load_balancer_or_node_port() {
    let aws = node("aws:///eu-west-1a/i-1");
    let balancer = json!({"type": "LoadBalancer"});
    let existing = [aws.clone(), balanced("isthmus-server", "198.51.100.7")];
    assert_eq!(
        decide(&existing, &balancer, true, Some(Exposure::Internal)),
        (false, json!({}))
    );

    let node_port = json!({"kind": "Service", "metadata": {"name": "isthmus-server"}, "spec": {"type": "NodePort"}});
    let with_node_port = [aws.clone(), node_port];
    assert_eq!(
        decide(&with_node_port, &Value::Null, true, None),
        (false, json!({}))
    );

    // The release had no such Service, or it becomes a load balancer.
    for (objects, own) in [(&[aws][..], &Value::Null), (&with_node_port, &balancer)] {
        let (asks, values) = decide(objects, own, true, None);
        assert!(
            asks && values.to_string().contains("aws-load-balancer-internal"),
            "{values}"
        );
    }
}

#[test]
fn internal_is_refused_for_a_load_balancer_of_an_unknown_cloud() {
    let choose_with = |objects: &[Value], own: Value, chosen| {
        let facts = &Facts::new(objects.to_vec()).unwrap();
        let platform = &Platform::detect(objects, &[]);
        let service = Service {
            name: "isthmus-gateway",
            facts,
            platform,
            own: typed(&own),
            is_installed: false,
        };

        choose(&[service], Some(chosen), "east").map_err(|failure| failure.to_string())
    };

    let cloud = [node("hcloud://1")];
    let balancer = json!({"type": "LoadBalancer"});
    let error = choose_with(&cloud, balancer.clone(), Exposure::Internal).unwrap_err();
    assert!(
        error.contains("isthmus-gateway has the type LoadBalancer"),
        "{error}"
    );

    assert_eq!(
        choose_with(&cloud, balancer.clone(), Exposure::Public),
        Ok(Exposure::Public)
    );

    for (objects, own) in [
        (
            &cloud[..],
            merged([&balancer, &json!({"annotations": {"lb-internal": "true"}})]),
        ),
        (&[node(""), balanced("a", "10.0.0.9")], balancer.clone()),
        (&[node("azure:///a")], balancer),
    ] {
        assert_eq!(
            choose_with(objects, own, Exposure::Internal),
            Ok(Exposure::Internal)
        );
    }
}

#[test]
fn upgrade_makes_only_a_new_load_balancer_internal() {
    let upgrade = |objects: &[Value], values: Value, given: Value| {
        let facts = &Facts::new(objects.to_vec()).unwrap();
        let platform = &Platform::detect(objects, &[]);
        let mut release = Release::default();
        release.version = Some("0.2.0".into());
        release.values = values;

        of_upgrade(
            facts,
            platform,
            &release,
            &given,
            Some(Exposure::Internal),
            "east",
        )
        .unwrap()
    };

    let azure = node("azure:///a");
    let gateway = |is_enabled| json!({"gateway": {"enabled": is_enabled}});
    let existing = [azure.clone(), balanced("isthmus-gateway", "198.51.100.7")];
    assert_eq!(upgrade(&existing, gateway(true), Value::Null), json!({}));
    assert_eq!(
        upgrade(&existing[..1], gateway(false), Value::Null),
        json!({})
    );

    let values = upgrade(&[azure], gateway(false), gateway(true));
    assert!(
        values["gateway"]["service"]
            .to_string()
            .contains("azure-load-balancer-internal"),
        "{values}"
    );
}

#[test]
fn cluster_without_inbound_address_gets_a_load_balancer_only_later_and_an_internal_one() {
    let service =
        json!({"kind": "Service", "metadata": {"name": GATEWAY}, "spec": {"type": "ClusterIP"}});
    let objects = [node("azure:///a"), service];
    let facts = &Facts::new(objects.to_vec()).unwrap();
    let platform = &Platform::detect(&objects, &[]);
    let mut release = Release::default();
    let no_inbound = json!({"connectivity": {"inbound": false}});
    let new = Service::new(GATEWAY, facts, platform, &release, &no_inbound).unwrap();
    assert_eq!(
        (new.needs_choice(), new.values(None, Exposure::Internal)),
        (false, json!({}))
    );

    release.version = Some("0.2.0".into());
    release.values = no_inbound;
    for given in [json!({"inbound": true}), json!({"keepServiceType": true})] {
        let later = Service::new(
            GATEWAY,
            facts,
            platform,
            &release,
            &json!({"connectivity": given}),
        )
        .unwrap();

        let values = later.values(None, Exposure::Internal).to_string();
        assert!(
            later.needs_choice() && values.contains("azure-load-balancer-internal"),
            "{values}"
        );
    }
}

#[test]
fn annotation_makes_no_load_balancer_public_by_accident() {
    let annotated = |key: &str, value: &str| json!({"annotations": {key: value}});
    let scheme = annotated(
        "service.beta.kubernetes.io/aws-load-balancer-scheme",
        "internal",
    );

    let (asks, values) = decide(&[node("aws:///a")], &scheme, false, None);
    assert!(
        !asks && values.to_string().contains("aws-load-balancer-internal"),
        "{values}"
    );

    let regional = annotated(
        "networking.gke.io/internal-load-balancer-allow-global-access",
        "false",
    );
    let (asks, values) = decide(&[node("gce://a")], &regional, false, None);
    assert!(asks && values.to_string().contains("Internal"), "{values}");

    let cloud = [node("hcloud://1"), balanced("a", "198.51.100.7")];
    for (own, expected) in [
        (annotated("cost-center", "a"), (true, "NodePort")),
        (annotated("network", "INTERNAL"), (false, "LoadBalancer")),
    ] {
        let (asks, values) = decide(&cloud, &own, false, None);
        assert_eq!((asks, values["type"].as_str().unwrap()), expected);
    }
}
