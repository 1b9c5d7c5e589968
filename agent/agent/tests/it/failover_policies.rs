//! What a whole agent on Kubernetes, without sidecars, tells its east-west gateways about the
//! policies of the Service `demo/echo`.

use std::sync::Arc;

use agent_api::gateway::WatchRequest;
use agent_api::gateway::gateway_control_client::GatewayControlClient;
use agent_data_plane::{GatewayConfig, ServicePortId};
use agent_testkit::fake_api::{EXPORTS, FakeApi, PODS, SERVICES, SLICES};
use federation_kit::grpc::{LocalAddr, connect_local};
use federation_model::testing::{self, parse};
use federation_model::{Item, VipRanges};
use federation_testkit::DEADLINE;
use federation_testkit::fake_federation::{FakeServer, Federation};
use serde_json::{Value, json};
use tokio::time::timeout;

use crate::support::agent::{RunningAgent, agent_config, write_token};
use crate::support::gateway::{next_config, watch_request};

const NETWORK_POLICIES: &str = "/apis/networking.k8s.io/v1/networkpolicies";
const CILIUM_POLICIES: &str = "/apis/cilium.io/v2/ciliumnetworkpolicies";
const FRIEND: &str = "10.0.0.2";
const STRANGER: &str = "10.0.0.3";

struct East {
    api: FakeApi,
    server: FakeServer,
    root: tempfile::TempDir,
    _federation: Arc<Federation>,
}

impl East {
    /// A NetworkPolicy admits `friend`. It selects the pod by a label that the Service's selector
    /// lacks.
    async fn new(exported_by_west: &str) -> Self {
        let federation = Federation::new();
        let server = federation.start(1).await;
        let root = tempfile::tempdir().unwrap();
        write_token(&root.path().join("token"), &federation, "east");
        federation.catalog.send_modify(|catalog| {
            let mut west = testing::cluster("west");
            west.gateways.push(testing::gateway("192.0.2.1:15443"));
            catalog.put(Item::Cluster(west));
            let export = testing::export("west", exported_by_west);
            catalog.put(Item::Export(export.into()));
            catalog.put(Item::Vip(
                parse("demo/echo"),
                VipRanges::DEFAULT.nth(4).unwrap(),
            ));
        });

        let api = FakeApi::start().await;
        api.kubeconfig(root.path());
        api.set(|shared| {
            shared.served.push(CILIUM_POLICIES);
            shared.serves_objects = true;
        });

        let east = Self {
            api,
            server,
            root,
            _federation: federation,
        };
        east.put_service("isthmus-system", "isthmus-gateway", "mtls", &["10.0.1.5"]);
        east.put_pod("isthmus-system", "isthmus-gateway", "10.0.1.5");
        east.put_service("demo", "echo", "http", &["10.0.0.1"]);
        for (name, address) in [
            ("echo", "10.0.0.1"),
            ("friend", FRIEND),
            ("stranger", STRANGER),
        ] {
            east.put_pod("demo", name, address);
        }
        east.export(json!({}));
        east.admit(
            "echo",
            &[json!({"podSelector": {"matchLabels": {"app": "friend"}}})],
        );
        east
    }

    async fn start_agent(&self) -> RunningAgent {
        let settings = format!(
            "source.kubernetes = {{ kubeconfig = '{}/kubeconfig' }}\ncontrol.listen = '127.0.0.1:0'",
            self.root.path().display()
        );
        let config = agent_config(self.root.path(), &self.server, &settings);
        RunningAgent::start(config).await.unwrap()
    }

    fn put_service(&self, namespace: &str, name: &str, port: &str, addresses: &[&str]) {
        let ports = json!([{"name": port, "port": 80, "protocol": "TCP"}]);
        let metadata = json!({"namespace": namespace, "name": name});
        let spec = json!({"clusterIPs": ["10.96.0.9"], "selector": {"app": name}, "ports": ports});
        self.api
            .put(SERVICES, json!({"metadata": metadata, "spec": spec}));

        let endpoints = Vec::from_iter(addresses.iter().map(|it| json!({"addresses": [it]})));
        let labels = json!({"kubernetes.io/service-name": name});
        let metadata = json!({"namespace": namespace, "name": name, "labels": labels});
        let slice = json!({"metadata": metadata, "addressType": "IPv4", "ports": ports, "endpoints": endpoints});
        self.api.put(SLICES, slice);
    }

    fn put_pod(&self, namespace: &str, name: &str, address: &str) {
        let labels = json!({"app": name, "role": name});
        let metadata = json!({"namespace": namespace, "name": name, "labels": labels});
        let status = json!({"podIPs": [{"ip": address}]});
        self.api
            .put(PODS, json!({"metadata": metadata, "status": status}));
    }

    fn export(&self, annotations: Value) {
        let metadata = json!({"namespace": "demo", "name": "echo", "annotations": annotations});
        self.api.put(EXPORTS, json!({"metadata": metadata}));
    }

    fn admit(&self, role: &str, peers: &[Value]) {
        let spec =
            json!({"podSelector": {"matchLabels": {"role": role}}, "ingress": [{"from": peers}]});
        let metadata = json!({"namespace": "demo", "name": role});
        self.api.put(
            NETWORK_POLICIES,
            json!({"metadata": metadata, "spec": spec}),
        );
    }

    /// Waits until a gateway would let `FRIEND` and `STRANGER` reach exactly these clusters.
    async fn wait_reached(&self, filters_clients: bool, expected: [&str; 2]) {
        let socket = format!("unix:{}/agent.sock", self.root.path().display());
        let mut agent = GatewayControlClient::new(connect_local(&parse::<LocalAddr>(&socket)));
        let request = WatchRequest {
            filters_clients,
            ..watch_request("gateway")
        };
        let mut stream = agent.watch(request).await.unwrap().into_inner();

        let mut last = None;
        let mut seen = None;
        loop {
            let message = timeout(DEADLINE, stream.message()).await;
            let message = message.unwrap_or_else(|_| panic!("{seen:?} instead of {expected:?}"));
            let config = next_config(last.as_ref(), message.unwrap().unwrap());

            seen = reached(&config, FRIEND).zip(reached(&config, STRANGER));
            if seen
                .as_ref()
                .is_some_and(|(friend, other)| [friend, other] == expected)
            {
                return;
            }
            last = Some(config);
        }
    }
}

/// The clusters of the targets that a client may reach; `None` without the import.
fn reached(config: &GatewayConfig, client: &str) -> Option<String> {
    let id: ServicePortId = parse("demo/echo:80");
    let filters = config.clients.tcp.get(&id).cloned().unwrap_or_default();

    let mut clusters = Vec::new();
    for target in config.egress.get(&id)?.targets() {
        let is_local = target.cluster == config.trust.cluster;
        let filter = if is_local {
            &filters.local
        } else {
            &filters.remote
        };
        if config.clients.admits(filter, parse(client)) {
            clusters.push(target.cluster.as_str());
        }
    }
    Some(clusters.join(" "))
}

fn mentions(page: &Value, field: &str, text: &str) -> bool {
    page[field].to_string().contains(text)
}

#[tokio::test(flavor = "multi_thread")]
async fn network_policy_holds_after_a_failover_and_a_restart() {
    let east = East::new("demo/echo").await;
    // Without the labels of the last pod, this policy would deny `friend`.
    east.admit(
        "other",
        &[json!({"podSelector": {"matchLabels": {"app": "stranger"}}})],
    );
    let agent = east.start_agent().await;
    east.wait_reached(true, ["west", ""]).await;
    agent.stop().await;

    east.api.delete(PODS, "demo", "echo");
    east.put_service("demo", "echo", "http", &[]);
    let agent = east.start_agent().await;
    east.wait_reached(true, ["west", ""]).await;
    east.wait_reached(false, ["", ""]).await;

    east.api.delete(NETWORK_POLICIES, "demo", "echo");
    east.wait_reached(false, ["west", "west"]).await;
    agent.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn policy_of_a_cni_is_not_bypassed_and_is_reported() {
    let east = East::new("demo/echo").await;
    east.api.delete(NETWORK_POLICIES, "demo", "echo");
    let agent = east.start_agent().await;
    east.wait_reached(true, ["east west"; 2]).await;

    let metadata = json!({"namespace": "demo", "name": "echo"});
    east.api.put(CILIUM_POLICIES, json!({"metadata": metadata}));
    east.wait_reached(true, ["", ""]).await;
    let cause = "demo/echo does not fail over: only the CNI can evaluate the CiliumNetworkPolicy";
    let is_reported = |page: &Value| mentions(page, "restricted_failovers", cause);
    agent.wait_status("the cause", is_reported).await;

    east.api.delete(CILIUM_POLICIES, "demo", "echo");
    east.wait_reached(true, ["east west"; 2]).await;
    agent.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn isolated_active_cluster_passes_the_gateways_if_its_policy_admits_them() {
    let east = East::new("demo/other").await;
    east.export(json!({"isthmus.dev/failover": "Manual", "isthmus.dev/term": "1"}));
    let agent = east.start_agent().await;
    let is_direct = |page: &Value| mentions(page, "direct_active_exports", "do not admit");
    agent.wait_status("the direct path", is_direct).await;

    let friend = json!({"podSelector": {"matchLabels": {"app": "friend"}}});
    east.admit(
        "echo",
        &[friend, json!({"ipBlock": {"cidr": "10.0.1.0/24"}})],
    );
    east.wait_reached(true, ["east", ""]).await;
    let has_no_direct_path = |page: &Value| page["direct_active_exports"] == json!([]);
    agent
        .wait_status("no direct path", has_no_direct_path)
        .await;
    agent.stop().await;
}
