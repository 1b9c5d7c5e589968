//! A whole agent with the `kubernetes` source, a fake API server, and federation servers in this
//! process. Tests with a real API server are in `multi-cluster-e2e`.

use std::fs;
use std::path::Path;

use agent_agent::app::Agent;
use agent_agent::config::Config;
use agent_testkit::fake_api::{FakeApi, PODS, SERVICES, SLICES, kubeconfig};
use federation_kit::daemon::Process;
use federation_model::{Item, VipRanges};
use federation_testkit::fake_federation::{FakeServer, Federation};
use federation_testkit::{DEADLINE, eventually};
use serde_json::{Value, json};

use crate::support::agent::{RunningAgent, agent_config, export_state, write_token};
use crate::support::peers::closed_address;

pub(crate) fn config(root: &Path, server: &FakeServer) -> Config {
    config_with(root, server, "")
}

fn config_with(root: &Path, server: &FakeServer, settings: &str) -> Config {
    let settings = format!(
        "
{settings}
source.kubernetes = {{ kubeconfig = '{}/kubeconfig', write = false }}
control.listen = '127.0.0.1:0'
",
        root.display()
    );
    agent_config(root, server, &settings)
}

/// Creates the Service of the gateways, and its EndpointSlice with these addresses.
pub(crate) fn create_gateways(api: &FakeApi, addresses: &[&str]) {
    let namespace = "isthmus-system";
    let name = "isthmus-gateway";
    api.put(
        SERVICES,
        json!({"metadata": {"namespace": namespace, "name": name},
               "spec": {"type": "ClusterIP", "clusterIP": "10.96.0.10",
                        "ports": [{"name": "mtls", "port": 15443, "protocol": "TCP"}]}}),
    );

    let endpoints: Vec<Value> = addresses
        .iter()
        .map(|address| json!({"addresses": [address], "conditions": {"ready": true}}))
        .collect();

    api.put(
        SLICES,
        json!({"metadata": {"namespace": namespace, "name": "isthmus-gateway-1",
                            "labels": {"kubernetes.io/service-name": name}},
               "addressType": "IPv4", "endpoints": endpoints,
               "ports": [{"name": "mtls", "port": 15443, "protocol": "TCP"}]}),
    );
}

#[tokio::test(flavor = "multi_thread")]
async fn agent_restarts_with_cached_state_without_api_server_and_federation() {
    let federation = Federation::new();
    let server = federation.start(1).await;
    let root = tempfile::tempdir().unwrap();
    write_token(&root.path().join("token"), &federation, "east");
    let api = FakeApi::start().await;
    api.kubeconfig(root.path());
    api.export("echo");
    create_gateways(&api, &["10.0.1.5", "10.0.1.6"]);
    let vip = VipRanges::DEFAULT.nth(4).unwrap();
    federation.catalog.send_modify(|catalog| {
        catalog.put(Item::Vip("demo/echo".parse().unwrap(), vip));
    });

    let agent = RunningAgent::start(config(root.path(), &server))
        .await
        .unwrap();
    assert!(
        agent.addresses.control.is_some(),
        "the agent listens for gateways in other pods"
    );
    agent
        .wait_status("export committed", |page| {
            export_state(page) == Some("committed")
        })
        .await;
    let external = json!(["10.0.1.5:15443", "10.0.1.6:15443"]);
    let page = agent
        .wait_status("gateways", |page| {
            page["kubernetes"]["gateways"]["external"] == external
        })
        .await;
    assert_eq!(
        page["kubernetes"]["controller"],
        Value::Null,
        "write = false"
    );
    // The fake API server rejects Secrets. The agent reports that and continues.
    let problem = page["kubernetes"]["papers"]["problem"].as_str();
    assert!(
        problem
            .unwrap()
            .contains("Secret isthmus-system/isthmus-agent"),
        "{page:#}"
    );
    let page = agent
        .wait_status("import", |page| page["imports"][0]["vip"] == "240.240.0.5")
        .await;
    let read_when_written = async |name: &str, text: &str| {
        let path = root.path().join("data").join(name);
        let read = async || {
            fs::read_to_string(&path)
                .ok()
                .filter(|content| content.contains(text))
        };
        eventually(DEADLINE, read).await.unwrap()
    };
    let egress_ports = read_when_written("egress-ports.json", "demo/echo:80").await;
    read_when_written("objects.snapshot", "demo/echo").await;
    agent.stop().await;

    let config = config(root.path(), &server);
    drop(server);
    fs::write(
        root.path().join("kubeconfig"),
        kubeconfig(&format!("http://{}", closed_address().await)),
    )
    .unwrap();
    let instance = page["instance"].clone();
    let agent = RunningAgent::start(config).await.unwrap();
    let page = agent.status.render();
    assert_eq!(page["instance"], instance);
    assert_eq!(page["upstream"]["connected"], false);
    assert_eq!(page["imports"][0]["vip"], "240.240.0.5");
    assert_eq!(
        page["exports"][0]["service"], "demo/echo",
        "from the stored objects"
    );
    assert_eq!(page["source"]["loaded"], true);
    assert_eq!(
        read_when_written("egress-ports.json", "").await,
        egress_ports
    );
    agent.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn agent_in_a_pod_waits_for_its_join_token() {
    let federation = Federation::new();
    let server = federation.start(1).await;
    let root = tempfile::tempdir().unwrap();
    let api = FakeApi::start().await;
    api.kubeconfig(root.path());

    let (trigger, process) = Process::new("agent");
    let agent = Agent::bind(config(root.path(), &server), &process)
        .await
        .unwrap();
    let status = agent.status();

    let reports_missing_token = async || {
        let page = status.render();
        page["upstream"]["problem"]
            .as_str()
            .is_some_and(|problem| problem.starts_with("join token: "))
    };

    let provide_token = async {
        eventually(DEADLINE, reports_missing_token).await.unwrap();
        write_token(&root.path().join("token"), &federation, "east");
        std::future::pending::<()>().await;
    };

    tokio::select! {
        result = agent.run(&process) => result.unwrap(),
        () = provide_token => {}
    }

    let tasks = process.tasks.clone();
    drop(process);
    trigger.drain(DEADLINE).await;
    tasks.stop(DEADLINE).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn gateway_of_istio_gets_envoys() {
    const GATEWAYS: &str = "/apis/networking.istio.io/v1/gateways";

    let federation = Federation::new();
    let server = federation.start(1).await;
    let root = tempfile::tempdir().unwrap();
    write_token(&root.path().join("token"), &federation, "east");

    let api = FakeApi::start().await;
    api.kubeconfig(root.path());
    api.set(|shared| shared.served.push(GATEWAYS));

    let server_without_certificate = json!({
        "port": { "number": 443, "protocol": "HTTPS" }, "hosts": ["*"],
        "tls": { "mode": "SIMPLE", "credentialName": "missing" },
    });
    let spec = json!({ "selector": { "istio": "ingressgateway" }, "servers": [server_without_certificate] });
    api.put(
        GATEWAYS,
        json!({ "metadata": { "namespace": "demo", "name": "public" }, "spec": spec }),
    );

    let sidecars = "sidecars = { proxy_image = 'envoy', webhook = '127.0.0.1:0', ingress = {} }";
    let agent = RunningAgent::start(config_with(root.path(), &server, sidecars))
        .await
        .unwrap();

    agent
        .wait_status("the missing Secret", |page| {
            let problems = page["source"]["problems"].as_array().unwrap();
            problems.iter().any(|problem| {
                problem["reason"] == "invalid_certificate"
                    && problem["object"] == "Istio Gateway demo/public"
            })
        })
        .await;

    let is_created =
        async || api.count("/isthmus-system/serviceaccounts/istio-ingressgateway?fieldManager") > 0;
    eventually(DEADLINE, is_created).await.unwrap();
    agent.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn export_loses_an_endpoint_when_a_pod_of_another_namespace_gets_its_address() {
    let federation = Federation::new();
    let server = federation.start(1).await;
    let root = tempfile::tempdir().unwrap();
    write_token(&root.path().join("token"), &federation, "east");
    let api = FakeApi::start().await;
    api.kubeconfig(root.path());
    api.export("echo");
    create_gateways(&api, &["10.0.1.5"]);
    let agent = RunningAgent::start(config(root.path(), &server))
        .await
        .unwrap();
    let has_ready = async |count| {
        let is_published = async || {
            let catalog = federation.catalog.borrow();
            catalog
                .items
                .values()
                .any(|(_, item)| matches!(item, Item::Export(export) if export.ready() == count))
        };
        eventually(DEADLINE, is_published).await.unwrap();
    };
    has_ready(1).await;

    let status = json!({"podIPs": [{"ip": "10.0.0.1"}]});
    api.put(
        PODS,
        json!({"metadata": {"namespace": "shop", "name": "db"}, "status": status}),
    );
    has_ready(0).await;
    let is_reported = |page: &Value| {
        let mut problems = page["source"]["problems"].as_array().unwrap().iter();
        problems.any(|problem| {
            problem["reason"] == "address_in_use" && problem["object"] == "Service demo/echo"
        })
    };
    agent.wait_status("the finding", is_reported).await;
    agent.stop().await;
}
