//! Security policies in an agent that configures only east-west gateways, as with the chart's
//! default values.

use std::fs;
use std::sync::Arc;

use agent_testkit::fake_api::{EXPORTS, FakeApi, Fault, PODS, SLICES, slice};
use federation_model::{Cluster, Export, Item, VipRanges, testing};
use federation_testkit::fake_federation::{FakeServer, Federation};
use federation_testkit::{DEADLINE, eventually};
use serde_json::{Value, json};
use tempfile::TempDir;

use crate::agent_on_kubernetes::{config, create_gateways};
use crate::support::agent::{RunningAgent, agent_config, write_token};

const AUTHORIZATION: &str = "/apis/security.istio.io/v1/authorizationpolicies";
const PEERS: &str = "/apis/security.istio.io/v1/peerauthentications";
const TOKENS: &str = "/apis/security.istio.io/v1/requestauthentications";

/// The cluster `east`, which exports `demo/echo` with one pod, beside the cluster `west`.
struct East {
    federation: Arc<Federation>,
    server: FakeServer,
    root: TempDir,
    api: FakeApi,
}

impl East {
    async fn new() -> Self {
        let federation = Federation::new();
        federation.catalog.send_modify(|catalog| {
            let vip = VipRanges::DEFAULT.nth(4).unwrap();
            catalog.put(Item::Vip("demo/echo".parse().unwrap(), vip));
            for name in ["east", "west"] {
                catalog.put(Item::Cluster(Cluster {
                    trust_domain: format!("{name}.lab").parse().unwrap(),
                    ..testing::cluster(name)
                }));
            }
        });
        let server = federation.start(1).await;
        let root = tempfile::tempdir().unwrap();
        write_token(&root.path().join("token"), &federation, "east");

        let api = FakeApi::start().await;
        api.kubeconfig(root.path());
        api.set(|shared| shared.served.extend([AUTHORIZATION, PEERS, TOKENS]));
        api.export("echo");
        api.put(PODS, pod("demo", "10.0.0.1"));
        create_gateways(&api, &["10.0.1.5"]);

        Self {
            federation,
            server,
            root,
            api,
        }
    }

    async fn start(&self) -> RunningAgent {
        RunningAgent::start(config(self.root.path(), &self.server))
            .await
            .unwrap()
    }

    async fn published(&self, condition: impl Fn(&Export) -> bool) -> Export {
        let find = async || {
            let catalog = self.federation.catalog.borrow();
            catalog.items.values().find_map(|(_, item)| match item {
                Item::Export(export) if condition(export) => Some(Export::clone(export)),
                _ => None,
            })
        };
        eventually(DEADLINE, find).await.unwrap()
    }
}

fn pod(namespace: &str, address: &str) -> Value {
    let metadata = json!({"namespace": namespace, "name": "echo", "labels": {"app": "echo"}});
    json!({"metadata": metadata, "status": {"podIPs": [{"ip": address}]}})
}

fn policy(namespace: &str, spec: Value) -> Value {
    json!({"metadata": {"namespace": namespace, "name": "policy"}, "spec": spec})
}

fn allowing(principal: &str) -> Value {
    json!({"rules": [{"from": [{"source": {"principals": [principal]}}]}]})
}

async fn page(agent: &RunningAgent, path: &str) -> Option<Value> {
    let client = reqwest::Client::builder()
        .no_proxy()
        .tls_certs_only([])
        .build()
        .unwrap();
    let url = format!("http://{}/{path}", agent.addresses.http);
    let text = client.get(url).send().await.ok()?.text().await.ok()?;
    serde_json::from_str(&text).ok()
}

/// Waits for a decision about the clients of `west` without a proxy. The page evaluates the rules
/// that the gateways have received.
async fn wait_for_decision(agent: &RunningAgent, verdict: &str, reason: &str) {
    let path = "access/demo/echo?client=west/none";
    let is_expected = async || {
        let page = page(agent, path).await.unwrap_or_default();
        let decision = &page["ports"][0]["decisions"][0];
        decision["verdict"] == verdict && decision["reason"].to_string().contains(reason)
    };
    let result = eventually(DEADLINE, is_expected).await;
    assert!(
        result.is_ok(),
        "not {verdict}: {:?}",
        page(agent, path).await
    );
}

/// Waits for a finding about an object, and returns its message.
async fn finding(agent: &RunningAgent, object: &str, reason: &str) -> String {
    let find = |page: &Value| {
        let mut problems = page["source"]["problems"].as_array()?.iter();
        let problem = problems.find(|it| it["object"] == object && it["reason"] == reason)?;
        Some(problem["message"].to_string())
    };
    find(&agent.wait_status(reason, |page| find(page).is_some()).await).unwrap()
}

#[tokio::test(flavor = "multi_thread")]
async fn policy_protects_an_export_with_the_default_settings() {
    let east = East::new().await;
    let agent = east.start().await;
    wait_for_decision(&agent, "allowed", "exported").await;

    east.api.put(
        AUTHORIZATION,
        policy("demo", allowing("west.lab/ns/shop/sa/front")),
    );
    wait_for_decision(&agent, "refused", "AuthorizationPolicies do not allow").await;
    let message = finding(&agent, "AuthorizationPolicy demo/policy", "gateway_only").await;
    assert!(
        message.contains("demo/echo") && message.contains("Clients in this cluster"),
        "{message}"
    );

    let matrix = page(&agent, "access").await.unwrap();
    let is_west = |pair: &&Value| {
        pair["service"] == "demo/echo:80" && pair["client"] == "spiffe://west.lab/isthmus/gateway"
    };
    let west = matrix.as_array().unwrap().iter().find(is_west).unwrap();
    assert_eq!(west["decisions"][0]["verdict"], "refused");
    let client = page(&agent, "client?client=demo/default").await.unwrap();
    assert_eq!(client["proxies"], "none");

    east.api
        .put(AUTHORIZATION, policy("demo", allowing("west.lab/*")));
    wait_for_decision(&agent, "allowed", "exported").await;

    let only_get = json!({"rules": [{"to": [{"operation": {"methods": ["GET"]}}]}]});
    east.api.put(AUTHORIZATION, policy("demo", only_get));
    wait_for_decision(&agent, "refused", "AuthorizationPolicies do not allow").await;

    let export = east
        .published(|export| export.endpoint_list.is_some())
        .await;
    let list = export.endpoint_list.unwrap();
    assert!(
        list.endpoints()
            .values()
            .all(|it| !it.class.labels.contains_key("app")),
        "the labels of pods stay in the cluster"
    );
    agent.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn policy_protects_an_export_of_an_agent_that_reads_files() {
    let east = East::new().await;
    let objects = east.root.path().join("objects");
    fs::create_dir(&objects).unwrap();
    let policy = "apiVersion: security.istio.io/v1\nkind: AuthorizationPolicy\n\
                  metadata: {name: closed, namespace: demo}\nspec: {}\n";
    let documents = [
        crate::agent_with_files::ECHO,
        crate::agent_with_files::EXPORT,
        policy,
    ];
    fs::write(objects.join("echo.yaml"), documents.join("---\n")).unwrap();

    let settings = format!(
        "source.files = '{}'\ngateways = [{{ address = '127.0.0.1:15443' }}]",
        objects.display()
    );
    let config = agent_config(east.root.path(), &east.server, &settings);
    let agent = RunningAgent::start(config).await.unwrap();
    wait_for_decision(&agent, "refused", "demo/closed").await;
    finding(&agent, "AuthorizationPolicy demo/closed", "gateway_only").await;
    agent.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn policy_closes_an_export_whose_clients_the_gateways_cannot_see() {
    let east = East::new().await;
    let annotations = json!({"isthmus.dev/mtls": "EndToEnd"});
    let metadata = json!({"namespace": "demo", "name": "echo", "annotations": annotations});
    east.api.put(EXPORTS, json!({"metadata": metadata}));
    let agent = east.start().await;
    wait_for_decision(&agent, "depends", "terminates mTLS").await;

    east.api.put(
        AUTHORIZATION,
        policy("demo", allowing("west.lab/ns/shop/sa/front")),
    );
    wait_for_decision(&agent, "refused", "EndToEnd").await;
    let names_cause = |page: &Value| page["exports"][0]["problem"].to_string().contains("hides");
    agent.wait_status("the cause", names_cause).await;

    east.api
        .put(AUTHORIZATION, policy("demo", json!({"rules": [{}]})));
    wait_for_decision(&agent, "depends", "terminates mTLS").await;
    agent.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn policies_that_need_proxies_are_named_and_delay_nothing() {
    let east = East::new().await;
    let issuer = tokio::net::TcpListener::bind("127.0.0.1:0").await.unwrap();
    let url = format!("http://{}/keys", issuer.local_addr().unwrap());
    let rules = json!({"jwtRules": [{"issuer": "a", "jwksUri": url}]});
    east.api.put(TOKENS, policy("demo", rules));
    east.api
        .put(PEERS, policy("demo", json!({"mtls": {"mode": "STRICT"}})));
    east.api.put(AUTHORIZATION, policy("internal", json!({})));

    let agent = east.start().await;
    for object in [
        "RequestAuthentication demo/policy",
        "PeerAuthentication demo/policy",
        "AuthorizationPolicy internal/policy",
    ] {
        let message = finding(&agent, object, "mesh_disabled").await;
        assert!(message.contains("sidecars.enabled"), "{message}");
    }

    agent.stop().await;
    assert!(
        issuer.into_std().unwrap().accept().is_err(),
        "no JWKS is fetched"
    );
}

#[tokio::test(flavor = "multi_thread")]
async fn pod_of_another_namespace_stays_out_while_pods_cannot_be_listed() {
    let east = East::new().await;
    east.api.put(PODS, pod("shop", "10.0.0.2"));
    let mut foreign = slice("echo", "10.0.0.2");
    foreign["metadata"]["name"] = "foreign".into();
    east.api.put(SLICES, foreign);

    let agent = east.start().await;
    finding(&agent, "Service demo/echo", "address_in_use").await;
    let snapshot = east.root.path().join("data/objects.snapshot");
    eventually(DEADLINE, async || snapshot.exists())
        .await
        .unwrap();
    agent.stop().await;

    east.api.inject(PODS, usize::MAX, Fault::status(500, None));
    let agent = east.start().await;
    let local = Arc::clone(&agent.status.local.borrow());
    let backends = &local.exports[&"demo/echo".parse().unwrap()].backends;
    let addresses: Vec<_> = backends.iter().map(|it| it.address.to_string()).collect();
    assert_eq!(addresses, ["10.0.0.1:8080"]);
    agent.stop().await;
}
