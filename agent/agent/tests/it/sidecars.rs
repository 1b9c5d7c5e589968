//! The xDS server for sidecars: a pod proves its service account with a token.

use agent_envoy_api::envoy::service::discovery::v3::aggregated_discovery_service_client::AggregatedDiscoveryServiceClient;
use agent_envoy_api::envoy::service::discovery::v3::{
    DeltaDiscoveryRequest, DeltaDiscoveryResponse,
};
use agent_harness::tls_api::{ANY, TlsServer, start};
use agent_testkit::clusterset::config;
use agent_testkit::resources::{pod, publish, resource, service};
use agent_xds::ResourceType;
use agent_xds::used_clusters::MAX_PRELOADED;
use federation_testkit::ca::Ca;
use federation_testkit::{DEADLINE, eventually, within_deadline};
use serde_json::{Value, json};
use tokio::sync::mpsc;
use tokio_stream::wrappers::ReceiverStream;
use tonic::{Code, Request, Status, Streaming};

use crate::xds::{node_with, text};

/// The stream of a sidecar whose node claims to be the service account `admin` of `prod`.
struct Sidecar {
    requests: mpsc::Sender<DeltaDiscoveryRequest>,
    responses: Streaming<DeltaDiscoveryResponse>,
}

impl Sidecar {
    async fn connect(agent: &TlsServer, ca: &Ca, tokens: &[&str]) -> Result<Self, Status> {
        let claims = [
            ("namespace", text("prod")),
            ("service_account", text("admin")),
            ("pod_ips", text("10.0.0.1")),
        ];

        let first = DeltaDiscoveryRequest {
            node: Some(node_with("web-1", claims)),
            ..request(ResourceType::Cluster, &[])
        };
        let (requests, receiver) = mpsc::channel(16);
        requests.send(first).await.unwrap();

        let mut request = Request::new(ReceiverStream::new(receiver));
        for token in tokens {
            request
                .metadata_mut()
                .append("isthmus-token", token.parse().unwrap());
        }

        let mut client = AggregatedDiscoveryServiceClient::new(agent.connect(ca));
        let responses = within_deadline(client.delta_aggregated_resources(request))
            .await?
            .into_inner();

        Ok(Self {
            requests,
            responses,
        })
    }

    /// The names of the resources in the response, and of those that do not exist with a `-`.
    async fn subscribe(&mut self, kind: ResourceType, names: &[&str]) -> Vec<String> {
        self.requests.send(request(kind, names)).await.unwrap();
        self.next().await
    }

    async fn next(&mut self) -> Vec<String> {
        let response = within_deadline(self.responses.message())
            .await
            .unwrap()
            .unwrap();

        let DeltaDiscoveryResponse {
            type_url,
            nonce: response_nonce,
            ..
        } = response.clone();

        self.requests
            .send(DeltaDiscoveryRequest {
                type_url,
                response_nonce,
                ..DeltaDiscoveryRequest::default()
            })
            .await
            .unwrap();

        let missing = response
            .removed_resources
            .iter()
            .map(|name| format!("-{name}"));

        response
            .resources
            .into_iter()
            .map(|resource| resource.name)
            .chain(missing)
            .collect()
    }
}

fn request(kind: ResourceType, names: &[&str]) -> DeltaDiscoveryRequest {
    let resource_names_subscribe = names.iter().map(|&name| name.to_owned()).collect();
    DeltaDiscoveryRequest {
        type_url: kind.type_url(),
        resource_names_subscribe,
        ..DeltaDiscoveryRequest::default()
    }
}

#[tokio::test]
async fn sidecar_gets_only_the_identity_of_its_token() {
    let east = Ca::new("east");
    let agent = start(&east, ANY).await;
    agent.api.config.set(config([("east", &east)]));
    publish(&agent.mesh, &[], config([("east", &east)]));

    let mut sidecar = Sidecar::connect(&agent, &east, &["workload"])
        .await
        .unwrap();
    assert_eq!(
        sidecar.next().await,
        ["application", "linger_timer", "passthrough"]
    );

    let own = "spiffe://east.lab/ns/demo/sa/echo";
    let claimed = "spiffe://east.lab/ns/prod/sa/admin";
    assert_eq!(
        sidecar
            .subscribe(ResourceType::Secret, &[own, claimed])
            .await,
        [own, &format!("-{claimed}")]
    );

    // The namespace keeps pods from hiding the status of others.
    assert_eq!(
        agent.api.status.nodes().into_keys().collect::<Vec<_>>(),
        ["demo/web-1"]
    );
}

#[tokio::test]
async fn sidecars_without_a_valid_token_are_rejected() {
    let east = Ca::new("east");
    let agent = start(&east, ANY).await;

    // Expired tokens, those of other clusters and those for other audiences are unknown to the API
    // server.
    let cases: [(&[&str], Code); 4] = [
        (&[], Code::Unauthenticated),
        (&["expired"], Code::Unauthenticated),
        (&["workload", "gateway"], Code::Unauthenticated),
        (&["unreviewed"], Code::Unavailable),
    ];

    for (tokens, expected) in cases {
        let status = Sidecar::connect(&agent, &east, tokens)
            .await
            .map(drop)
            .unwrap_err();
        assert_eq!(status.code(), expected, "{tokens:?}: {status}");
    }
}

/// As many Services as a sidecar gets ahead.
fn many_services() -> Vec<Value> {
    (1..=MAX_PRELOADED)
        .flat_map(|number| {
            service(
                &format!("s{number}"),
                &format!("10.97.0.{number}"),
                ("http", 80),
                &[],
            )
        })
        .collect()
}

#[tokio::test]
async fn clusters_that_were_sent_ahead_stay_up_to_date_in_a_larger_mesh() {
    let east = Ca::new("east");
    let agent = start(&east, ANY).await;
    let apply = |resources: &[_]| {
        publish(
            &agent.mesh,
            &[resources, &many_services()].concat(),
            config([("east", &east)]),
        )
    };

    apply(&[]);

    let mut sidecar = Sidecar::connect(&agent, &east, &["workload"])
        .await
        .unwrap();
    assert_eq!(
        sidecar
            .next()
            .await
            .iter()
            .filter(|name| name.starts_with("10.97."))
            .count(),
        MAX_PRELOADED
    );

    let rule = json!({"host": "s7", "trafficPolicy": {"loadBalancer": {"simple": "RANDOM"}}});
    apply(
        &[
            service("web", "10.96.0.1", ("http", 80), &[]),
            vec![resource("DestinationRule", "s7", rule)],
        ]
        .concat(),
    );
    assert_eq!(sidecar.next().await, ["10.97.0.7:80"]);
}

#[tokio::test]
async fn sidecars_get_the_clusters_that_their_workload_has_used() {
    let east = Ca::new("east");
    let agent = start(&east, ANY).await;

    let resources = [
        service("web", "10.96.0.1", ("http", 80), &[]),
        many_services(),
    ]
    .concat();

    publish(&agent.mesh, &resources, config([("east", &east)]));
    let connect = async |token| {
        let mut sidecar = Sidecar::connect(&agent, &east, &[token]).await.unwrap();
        let has_web = sidecar.next().await.contains(&"10.96.0.1:80".to_owned());
        (sidecar, has_web)
    };

    let (mut first, _) = connect("workload").await;
    let (mut running, had_web) = connect("workload").await;
    first
        .subscribe(ResourceType::Cluster, &["10.96.0.1:80"])
        .await;

    assert_eq!(
        (had_web, running.next().await),
        (false, vec!["10.96.0.1:80".to_owned()])
    );
    assert_eq!(
        (connect("workload").await.1, connect("gateway").await.1),
        (true, false)
    );
}

#[tokio::test]
async fn sidecar_gets_clusters_when_it_needs_them() {
    let east = Ca::new("east");
    let agent = start(&east, ANY).await;
    agent.api.config.set(config([("east", &east)]));
    let web = |endpoint: &str| {
        service(
            "web",
            "10.96.0.1",
            ("http", 80),
            &[endpoint.parse().unwrap()],
        )
    };
    let apply = |resources: &[_]| {
        publish(
            &agent.mesh,
            &[resources, &many_services()].concat(),
            config([("east", &east)]),
        )
    };
    // A response before the Services are known would delete what the sidecar uses. The agent lists
    // a stream before it could respond.
    let mut sidecar = Sidecar::connect(&agent, &east, &["workload"])
        .await
        .unwrap();
    eventually(DEADLINE, async || !agent.api.status.nodes().is_empty())
        .await
        .unwrap();
    let mirror = json!({"route": [{"destination": {"host": "web"}}], "mirror": {"host": "copy"}});
    let mut first = [
        web("10.1.0.1:8080"),
        service("copy", "10.96.0.9", ("http", 80), &[]),
    ]
    .concat();
    first.push(resource(
        "VirtualService",
        "web",
        json!({"hosts": ["web"], "http": [mirror]}),
    ));
    apply(&first);
    assert_eq!(
        sidecar.next().await,
        ["10.96.0.9:80", "application", "linger_timer", "passthrough"],
        "only mirrors are sent in advance"
    );
    apply(&web("10.1.0.1:8080"));
    assert_eq!(sidecar.next().await, ["-10.96.0.9:80"]);
    let names = ["10.96.0.1:80", "10.96.0.2:80"];
    assert_eq!(
        sidecar.subscribe(ResourceType::Cluster, &names).await,
        ["10.96.0.1:80", "-10.96.0.2:80"]
    );
    assert_eq!(
        sidecar.subscribe(ResourceType::Endpoint, &names[..1]).await,
        ["10.96.0.1:80"]
    );

    assert_eq!(
        sidecar.subscribe(ResourceType::Route, &["outbound"]).await,
        ["outbound"]
    );
    assert_eq!(
        sidecar.subscribe(ResourceType::VirtualHost, &[]).await,
        ["outbound/default"]
    );

    // A changed endpoint is one small update. A new Service is sent only to those that asked for
    // it.
    apply(&web("10.1.0.2:8080"));
    assert_eq!(sidecar.next().await, ["10.96.0.1:80"]);
    let new = |name, address| service(name, address, ("http", 80), &[]);
    apply(
        &[
            web("10.1.0.2:8080"),
            new("new", "10.96.0.2"),
            new("other", "10.96.0.3"),
        ]
        .concat(),
    );
    assert_eq!(sidecar.next().await, ["10.96.0.2:80"]);
}

#[tokio::test]
async fn connections_to_addresses_of_pods_use_mtls() {
    let east = Ca::new("east");
    let agent = start(&east, ANY).await;
    agent.api.config.set(config([("east", &east)]));

    let labels = json!({"app": "web"});
    let plaintext = json!({"selector": {"matchLabels": labels}, "portLevelMtls": {"9090": {"mode": "DISABLE"}}});
    let resources = [
        pod("web", "web", "10.1.0.1", labels),
        resource("PeerAuthentication", "web", plaintext),
    ];
    publish(&agent.mesh, &resources, config([("east", &east)]));

    let mut sidecar = Sidecar::connect(&agent, &east, &["workload"])
        .await
        .unwrap();
    sidecar.next().await;

    // Another pod of the same node may have no sidecar. Addresses elsewhere do not belong to pods.
    let names = [
        "10.1.0.1:8080",
        "10.1.0.1:9090",
        "10.1.0.7:80",
        "10.2.0.1:80",
    ];

    let found = sidecar.subscribe(ResourceType::Cluster, &names).await;
    assert_eq!(
        found,
        [
            "10.1.0.1:8080",
            "10.1.0.1:9090",
            "10.1.0.7:80",
            "-10.2.0.1:80"
        ]
    );

    sidecar
        .requests
        .send(request(ResourceType::Endpoint, &names[..3]))
        .await
        .unwrap();

    let endpoints = within_deadline(sidecar.responses.message())
        .await
        .unwrap()
        .unwrap();

    let modes = endpoints.resources.iter().map(|resource| {
        let body = &resource.resource.as_ref().unwrap().value;
        if String::from_utf8_lossy(body).contains("mtls:east.lab") {
            "mTLS"
        } else {
            "plain"
        }
    });
    assert_eq!(modes.collect::<Vec<_>>(), ["mTLS", "plain", "plain"]);
}

#[tokio::test]
async fn sidecar_loses_the_cluster_of_a_deleted_pod_until_another_pod_gets_the_address() {
    let east = Ca::new("east");
    let agent = start(&east, ANY).await;
    agent.api.config.set(config([("east", &east)]));

    let set_pods = |node: &str, job: Option<&str>| {
        let mut pods = vec![pod("web", "web", "10.1.0.1", json!({}))];
        pods.extend(job.map(|name| pod(name, "web", "10.1.0.2", json!({}))));
        for pod in &mut pods {
            pod["status"]["hostIP"] = node.into();
            pod["status"]["podIPs"] = json!([{"ip": pod["status"]["podIP"]}]);
        }
        publish(&agent.mesh, &pods, config([("east", &east)]));
    };
    let connect = async || {
        Sidecar::connect(&agent, &east, &["workload"])
            .await
            .unwrap()
    };

    let overlay = "172.18.0.2";
    set_pods(overlay, Some("job-1"));
    let mut sidecar = connect().await;
    sidecar.next().await;
    let names = ["10.1.0.2:80"];
    assert_eq!(
        sidecar.subscribe(ResourceType::Cluster, &names).await,
        names
    );

    set_pods(overlay, None);
    assert_eq!(sidecar.next().await, ["-10.1.0.2:80"]);

    // Envoy does not ask again.
    set_pods(overlay, Some("job-2"));
    assert_eq!(sidecar.next().await, names);

    // A database of the cloud could get the address, so a small cluster replaces that of the pod.
    set_pods("10.1.200.9", None);
    assert_eq!(sidecar.next().await, names);
}

#[tokio::test]
async fn sidecars_get_the_pods_of_headless_services_ahead() {
    let east = Ca::new("east");
    let agent = start(&east, ANY).await;
    let apply = |address: &str| {
        let headless = service(
            "db",
            "None",
            ("tcp", 5432),
            &[format!("{address}:5432").parse().unwrap()],
        );
        let resources = [headless, vec![pod("db", "db", address, json!({}))]].concat();
        publish(&agent.mesh, &resources, config([("east", &east)]));
    };

    apply("10.1.0.1");
    let mut sidecar = Sidecar::connect(&agent, &east, &["workload"])
        .await
        .unwrap();
    assert!(sidecar.next().await.contains(&"10.1.0.1:5432".to_owned()));

    apply("10.1.0.2");
    assert_eq!(sidecar.next().await, ["10.1.0.2:5432"]);
    assert_eq!(sidecar.next().await, ["-10.1.0.1:5432"]);
}

#[tokio::test]
async fn changed_routes_reach_all_sidecars_and_are_timed() {
    let east = Ca::new("east");
    let agent = start(&east, ANY).await;

    // Enough virtual hosts for streams to share their encoding.
    let apply = |timeout: &str| {
        let resources = (1..=100).flat_map(|number| {
let name = format!("s{number}");
let route = json!({"hosts": [name], "http": [{"timeout": timeout, "route": [{"destination": {"host": name}}]}]});
[service(&name, &format!("10.96.0.{number}"), ("http", 80), &[]), vec![resource("VirtualService", &name, route)]].concat()
});

        publish(
            &agent.mesh,
            &resources.collect::<Vec<_>>(),
            config([("east", &east)]),
        );
    };

    apply("1s");

    let mut sidecars = Vec::new();
    for _ in 0..2 {
        let mut sidecar = Sidecar::connect(&agent, &east, &["workload"])
            .await
            .unwrap();

        sidecar.next().await;
        assert_eq!(
            sidecar
                .subscribe(ResourceType::VirtualHost, &[])
                .await
                .len(),
            101
        );

        sidecars.push(sidecar);
    }

    apply("2s");
    for sidecar in &mut sidecars {
        assert_eq!(sidecar.next().await.len(), 100);
    }

    let is_timed = async || {
        let mut metrics = String::new();
        prometheus_client::encoding::text::encode(&mut metrics, &agent.registry).unwrap();
        metrics.contains("isthmus_xds_settle_seconds_count 2\n")
    };
    eventually(DEADLINE, is_timed).await.unwrap();
}

#[tokio::test(start_paused = true)]
async fn stream_ends_when_its_token_becomes_invalid() {
    let east = Ca::new("east");
    let agent = start(&east, ANY).await;
    agent.api.config.set(config([("east", &east)]));
    publish(&agent.mesh, &[], config([("east", &east)]));

    let mut sidecar = Sidecar::connect(&agent, &east, &["workload"])
        .await
        .unwrap();
    sidecar.next().await;
    agent.reviewer.0.lock().unwrap().clear();

    let ended = eventually(DEADLINE * 60, async || {
        matches!(sidecar.responses.message().await, Ok(None))
    });
    ended.await.unwrap();
}
