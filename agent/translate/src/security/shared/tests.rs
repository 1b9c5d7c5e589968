use std::num::NonZeroU16;

use agent_data_plane::sidecars::PortSet;
use agent_policy::{Call, PolicyTarget, SecurityPolicies, Sent, Verdict};
use federation_model::{AppProtocol, Item, SpiffeId, testing};

use super::*;
use crate::cluster::{MeshPod, MeshPort, MeshService};

/// Objects of a cluster with the Service `shop/web`, whose pods have the label `app=web`.
fn objects(policies: &[Value]) -> LocalObjects {
    let mut objects = LocalObjects::default();
    let service = json!({
        "apiVersion": "v1", "kind": "Service", "metadata": { "name": "web" },
        "spec": { "selector": { "app": "web" }, "ports": [{ "port": 80 }] },
    });

    for (index, document) in [&service].into_iter().chain(policies).enumerate() {
        let mut document = document.clone();
        document["metadata"]["namespace"] = "shop".into();
        if document["metadata"]["name"].is_null() {
            document["metadata"]["name"] = format!("p{index}").into();
        }

        let document = Document::from_value(&document).unwrap();
        let kind = if index == 0 {
            "Service"
        } else {
            "AuthorizationPolicy"
        };

        let kind = agent_objects::KINDS
            .iter()
            .find(|known| known.resource.kind == kind)
            .unwrap();
        (kind.decode)(&document)
            .unwrap()
            .store(document.key(), &mut objects);
    }

    objects
        .exports
        .insert("shop/web".parse().unwrap(), Arc::default());
    objects
}

fn shared(spec: Value) -> Value {
    json!({ "metadata": { "labels": { "isthmus.dev/share": "clusterset" } }, "spec": spec })
}

/// What another cluster decides about clients of `east` and `west`, if `east` has these resources.
fn decide(in_east: &[Value], in_west: &[Value]) -> [bool; 2] {
    let east = objects(in_east);
    let west = objects(in_west);
    let id: ServiceId = "shop/web".parse().unwrap();
    let own = LocalExport::new(testing::export("east", "shop/web"));
    let mut local = LocalView {
        exports: [(id.clone(), Arc::new(own))].into(),
        ..LocalView::default()
    };
    share_policies(&mut local, &east);

    let mut view = FederationView::default();
    for cluster in ["east", "west"] {
        let trust_domain = format!("{cluster}.lab").parse().unwrap();
        view.upsert(Item::Cluster(Cluster {
            trust_domain,
            ..testing::cluster(cluster)
        }));
    }

    view.upsert(Item::Export(Arc::clone(&local.exports[&id].export)));
    let policies = SecurityPolicies {
        shared: shared_policies(&view, &"west".parse().unwrap(), &west, None),
        ..crate::security::security_policies(&west, &"isthmus-system".parse().unwrap())
    };

    let labels = BTreeMap::from([("app".to_owned(), "web".to_owned())]);
    [
        "spiffe://east.lab/ns/shop/sa/web",
        "spiffe://west.lab/ns/shop/sa/web",
    ]
    .map(|client| {
        let client: SpiffeId = client.parse().unwrap();
        let call = Call {
            connection: agent_policy::Connection::default(),
            client: Some(&client),
            port: NonZeroU16::MIN,
            sent: Sent::Any,
        };

        let shop = "shop".parse().unwrap();
        let west = "west.lab".parse().unwrap();

        policies
            .effective(&shop, PolicyTarget::Pod(Some(&labels)))
            .decide(&west, call)
            .verdict
            == Verdict::Allowed
    })
}

#[test]
fn shared_policies_hold_in_other_clusters_and_widen_nothing() {
    let from = |source: Value| json!([{ "from": [{ "source": source }] }]);
    let of_shop = || from(json!({ "namespaces": ["shop"] }));
    let own = || from(json!({ "principals": ["cluster.local/ns/shop/sa/web"] }));
    let other = json!({ "matchLabels": { "app": "other" } });
    let local = |spec: Value| json!({ "metadata": {}, "spec": spec });
    let deny_all = json!({ "action": "DENY", "rules": [{}] });

    for (in_east, in_west, expected) in [
        (vec![], vec![], [true, true]),
        (vec![local(deny_all.clone())], vec![], [true, true]),
        (vec![shared(deny_all)], vec![], [false, false]),
        (
            vec![shared(
                json!({ "selector": other, "action": "DENY", "rules": [{}] }),
            )],
            vec![],
            [true, true],
        ),
        // Names without a trust domain mean the cluster of the resource.
        (
            vec![shared(json!({ "rules": of_shop() }))],
            vec![],
            [true, false],
        ),
        (
            vec![shared(json!({ "rules": own() }))],
            vec![],
            [true, false],
        ),
        (
            vec![shared(json!({ "action": "DENY", "rules": own() }))],
            vec![],
            [false, true],
        ),
        (
            vec![shared(json!({ "action": "DENY", "rules": of_shop() }))],
            vec![],
            [false, false],
        ),
        // West allows only its own clients, and the shared policy only those of east.
        (
            vec![shared(json!({ "rules": own() }))],
            vec![local(json!({ "rules": own() }))],
            [false, false],
        ),
        (
            vec![shared(json!({ "rules": [{}] }))],
            vec![local(json!({ "rules": own() }))],
            [false, true],
        ),
    ] {
        assert_eq!(
            decide(&in_east, &in_west),
            expected,
            "{in_east:?} {in_west:?}"
        );
    }
}

#[test]
fn policies_that_do_not_fit_into_an_export_deny_all_clients() {
    let deny = |namespace: String| json!({ "action": "DENY", "rules": [{ "from": [{ "source": { "namespaces": [namespace] } }] }] });
    let policies = |count| {
        (0..count)
            .map(|n| shared(deny(format!("team-{n}"))))
            .collect::<Vec<_>>()
    };
    assert_eq!(decide(&policies(MAX_POLICIES), &[]), [true, true]);
    assert_eq!(decide(&policies(MAX_POLICIES + 1), &[]), [false, false]);

    let mut long = deny("n".repeat(60));
    long["rules"] = vec![long["rules"][0].clone(); 200].into();
    assert_eq!(
        decide(&[], &[shared(long.clone())]),
        [true, true],
        "the policy itself denies neither client"
    );
    assert_eq!(decide(&[shared(long)], &[]), [false, false]);
}

#[test]
fn dry_run_denies_no_client_in_other_clusters() {
    let mut policy = shared(json!({ "action": "DENY", "rules": [{}] }));
    policy["metadata"]["annotations"] = json!({ "istio.io/dry-run": "true" });
    assert_eq!(decide(&[policy], &[]), [true, true]);
}

/// The pods of west that are denied, if both clusters export the Service `namespace/legacy` without
/// a selector, and east denies all its clients.
fn denied_pods(namespace: &str, is_exported: bool) -> Vec<String> {
    let id: ServiceId = format!("{namespace}/legacy").parse().unwrap();
    let spec = json!({ "action": "DENY", "rules": [{}] }).to_string();
    let policies = vec![SharedPolicy {
        name: "deny".to_owned(),
        spec,
    }];
    let mut view = FederationView::default();
    view.upsert(Item::Cluster(testing::cluster("east")));

    view.upsert(Item::Export(
        Export {
            policies,
            ..testing::export("east", &id.to_string())
        }
        .into(),
    ));

    let mut objects = LocalObjects::default();
    objects.services.insert(id.clone(), Arc::default());
    if is_exported {
        objects.exports.insert(id.clone(), Arc::default());
    }

    let pod = |namespace: &str, app: &str, address: &str| MeshPod {
        namespace: namespace.parse().unwrap(),
        service_account: "default".to_owned(),
        addresses: vec![address.parse().unwrap()],
        labels: Arc::new([("app".to_owned(), app.to_owned())].into()),
        workload: Arc::default(),
        inbound_ports: PortSet::all(),
        node: None,
        gateway: None,
        network: None,
        is_in_node_network: false,
        sidecar_killed_at: None,
    };

    let pods = [
        ("endpoint", pod(namespace, "a", "10.1.0.1")),
        ("neighbor", pod(namespace, "b", "10.1.0.2")),
        ("stranger", pod("other", "a", "10.1.0.3")),
    ];

    let port = MeshPort {
        port: NonZeroU16::MIN,
        name: None,
        app: AppProtocol::Tcp,
        endpoints: ["10.1.0.1:80", "10.1.0.3:80"].map(testing::parse).into(),
        unready: BTreeSet::new(),
        zones: BTreeMap::new(),
    };

    let mesh = MeshObjects {
        services: [(
            id,
            MeshService {
                ports: vec![port],
                ..MeshService::default()
            }
            .into(),
        )]
        .into(),
        pods: pods
            .map(|(name, pod)| (format!("{}/{name}", pod.namespace).into(), pod.into()))
            .into(),
        ..MeshObjects::default()
    };

    let shared = shared_policies(&view, &testing::parse("west"), &objects, Some(&mesh));
    let policies = SecurityPolicies {
        shared,
        root: testing::parse("root"),
        ..SecurityPolicies::default()
    };

    let denied = mesh.pods.iter().filter(|(_, pod)| {
        !policies
            .select_shared(&pod.namespace, PolicyTarget::Pod(Some(&pod.labels)))
            .unwrap()
            .is_empty()
    });
    denied.map(|(key, _)| key.to_string()).collect()
}

#[test]
fn shared_policy_applies_only_to_the_endpoints_of_an_export() {
    assert_eq!(denied_pods("shop", true), ["shop/endpoint"]);
    assert_eq!(denied_pods("root", true), ["root/endpoint"]);
    assert!(denied_pods("shop", false).is_empty());
}

#[test]
fn other_cluster_cannot_use_a_local_authorizer() {
    let id = "shop/web".parse().unwrap();
    let origin = "east.lab".parse().unwrap();
    let spec = json!({"action": "CUSTOM", "provider": {"name": "login"}, "rules": [{}]});
    assert_eq!(decode(&id, "custom", &spec.to_string(), &origin), None);
}
