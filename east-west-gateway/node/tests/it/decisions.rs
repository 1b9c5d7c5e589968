//! From resources to the configuration of a node proxy, and its decisions.

use std::sync::Arc;

use agent_ambient::{Changes, NodeConfig, PodNetwork};
use agent_testkit::resources::{Resources, pod, resource, service, settings};
use agent_translate::{MeshSettings, Translator};
use federation_model::ExportScope;
use federation_model::testing::parse;
use serde_json::json;

use super::{Cluster, WEB, authorize, policy, stream};

#[test]
fn only_pods_of_the_node_namespace_are_node_proxies() {
    let pods = ["kube-system", "nodes"].map(|namespace| {
        let mut pod = pod(namespace, "isthmus-node", "10.0.0.1".to_owned(), json!({}));
        pod["metadata"]["namespace"] = namespace.into();
        pod["spec"]["nodeName"] = "a".into();
        pod
    });

    let mut all = Resources::decode(&pods);
    all.mesh.pods_without_sidecar = std::mem::take(&mut all.mesh.pods);

    let mut translator = Translator::new(MeshSettings {
        node_namespace: Some(parse("nodes")),
        ..settings()
    });
    let ir = all
        .translate(&mut translator, agent_testkit::clusterset::config([]))
        .ir;
    assert_eq!(
        Vec::from_iter(ir.nodes.keys().map(|node| &**node)),
        ["nodes"]
    );
}

#[test]
fn clients_use_mtls_only_while_a_pod_is_labeled_and_redirected() {
    let redirected = |condition| PodNetwork {
        condition,
        ..PodNetwork::default()
    };

    let cases = [
        ("joining", Some("ambient"), redirected(None), (true, false)),
        (
            "joined",
            Some("ambient"),
            redirected(Some(true)),
            (true, true),
        ),
        (
            "new",
            Some("ambient"),
            PodNetwork {
                waits_for_rules: true,
                ..redirected(None)
            },
            (true, true),
        ),
        (
            "joining again",
            Some("ambient"),
            PodNetwork {
                waits_for_rules: true,
                ..redirected(Some(false))
            },
            (true, false),
        ),
        (
            "leaving",
            Some("none"),
            redirected(Some(true)),
            (false, false),
        ),
        (
            "namespace is deleted",
            None,
            redirected(Some(true)),
            (true, true),
        ),
        (
            "other sidecar",
            Some("ambient"),
            PodNetwork {
                has_proxy: true,
                ..redirected(None)
            },
            (false, false),
        ),
    ];

    for (name, mode, network, expected) in cases {
        let config = Cluster {
            mode,
            network,
            ..Cluster::new([])
        }
        .config();

        assert_eq!(
            (
                config.pods["web"].member.is_some(),
                config.route("demo/web", parse(WEB)).is_some()
            ),
            expected,
            "{name}"
        );
        assert_eq!(config.pods["proxy-a"].member, None);
        assert!(!config.pods.contains_key("db"));
    }
}

#[test]
fn changes_lead_to_the_same_configuration_as_a_new_stream() {
    let with_service =
        |name, address| Cluster::new(service(name, address, ("http", 80), &[parse(WEB)]));
    let clusters = [
        with_service("web", "10.96.0.1"),
        with_service("web", "10.96.0.2"),
        with_service("other", "10.96.0.1"),
        Cluster {
            mode: Some("none"),
            ..with_service("web", "10.96.0.1")
        },
        Cluster::new([policy("DENY", json!({}))]),
    ];

    assert!(
        clusters[0]
            .config()
            .route("demo/web", parse("10.96.0.1:80"))
            .is_some()
    );

    for from in &clusters {
        for to in &clusters {
            let mut config = NodeConfig::default();
            let mut stream = stream();
            stream.update(&mut config, &from.translate());

            let unchanged = stream.message(&from.translate()).unwrap();
            assert_eq!(
                serde_json::from_str::<Changes>(&unchanged).unwrap(),
                Changes::default()
            );

            stream.update(&mut config, &to.translate());
            assert_eq!(config, to.config());

            let mut config = from.config();
            super::stream().update(&mut config, &to.translate());
            assert_eq!(config, to.config());
        }
    }
}

#[test]
fn node_proxy_denies_what_it_cannot_check() {
    let get = json!({"to": [{"operation": {"methods": ["GET"]}}]});

    let tokens = json!({"jwtRules": [{"issuer": "a", "jwksUri": "https://issuer.test/keys"}]});
    for policy in [
        policy("ALLOW", get.clone()),
        policy("DENY", get),
        resource("RequestAuthentication", "tokens", tokens),
    ] {
        let reason = authorize(
            &Cluster::new([policy]).config(),
            Some("east.lab/ns/demo/sa/db"),
        )
        .unwrap_err();
        assert!(reason.ends_with(" a sidecar"), "{reason}");
    }
}

#[test]
fn node_proxy_requires_mtls_and_an_export_to_the_cluster_of_the_client() {
    let mut config = Cluster::new([resource(
        "PeerAuthentication",
        "all",
        json!({"mtls": {"mode": "STRICT"}}),
    )])
    .config();

    let federation = Arc::make_mut(config.federation.as_mut().unwrap());
    Arc::make_mut(&mut federation.trust).cluster_domains = ["west", "south"]
        .map(|name| (parse(&format!("{name}.lab")), parse(name)))
        .into();
    Arc::make_mut(&mut federation.exports).insert(
        parse("demo/web:80"),
        ExportScope::Clusters([parse("west")].into()),
    );

    for allowed in ["east.lab/ns/demo/sa/db", "west.lab/ns/demo/sa/db"] {
        assert_eq!(authorize(&config, Some(allowed)), Ok(()));
    }

    for denied in [
        None,
        Some("east.lab/isthmus/gateway"),
        Some("south.lab/ns/demo/sa/db"),
        Some("other.test/ns/demo/sa/db"),
    ] {
        assert!(authorize(&config, denied).is_err(), "{denied:?}");
    }
}
