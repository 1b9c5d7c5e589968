//! The first start on Kubernetes with the state of release 0.5.

use std::fs;
use std::sync::Arc;

use agent_testkit::fake_api::{FakeApi, Fault, SERVICES};
use federation_kit::exit::{Exit, Failure};
use federation_model::release::UPGRADE_FIRST;
use federation_testkit::fake_federation::{FakeServer, Federation};
use serde_json::{Value, json};
use tempfile::TempDir;

use crate::support::agent::{RunningAgent, agent_config, write_token};

const CHOICE: &str = ", export_by_label = 'off'";
const SYSTEM_PODS: &str = "/namespaces/isthmus-system/pods";

struct East {
    api: FakeApi,
    server: FakeServer,
    root: TempDir,
    _federation: Arc<Federation>,
}

impl East {
    /// A cluster without an installation.
    async fn new() -> Self {
        let federation = Federation::new();
        let server = federation.start(1).await;
        let root = tempfile::tempdir().unwrap();
        write_token(&root.path().join("token"), &federation, "east");
        let api = FakeApi::start().await;
        api.kubeconfig(root.path());

        Self {
            api,
            server,
            root,
            _federation: federation,
        }
    }

    async fn of_release_0_5() -> Self {
        let east = Self::new().await;
        let instance = "0".repeat(32);
        let owner =
            json!({"version": 1, "clusterset": "lab", "cluster": "east", "instance": instance});
        let data = east.root.path().join("data");
        fs::create_dir(&data).unwrap();
        fs::write(data.join("agent.json"), owner.to_string()).unwrap();
        east
    }

    /// Starts and stops an agent with these further keys of `[source.kubernetes]`.
    async fn run(&self, keys: &str) -> Result<(), Failure> {
        let root = self.root.path();
        let settings = format!(
            "source.kubernetes = {{ kubeconfig = '{}/kubeconfig'{keys} }}",
            root.display()
        );
        let agent = RunningAgent::start(agent_config(root, &self.server, &settings)).await?;
        agent.stop().await;
        Ok(())
    }

    /// The message of an agent that exits at its start, without a write.
    async fn stop_message(&self, keys: &str) -> String {
        let failure = self.run(keys).await.unwrap_err();
        assert_eq!(failure.exit(), Exit::Usage, "{failure}");
        assert!(self.api.calls().iter().all(|call| call.method == "GET"));
        failure.to_string()
    }

    /// The fake API server lists only whole collections.
    fn respond_with_agent_pod(&self, version: &str) {
        let metadata = json!({"name": "old", "labels": {"app.kubernetes.io/version": version}});
        let pod = json!({"metadata": metadata, "status": {"phase": "Running"}});
        let list = json!({"metadata": {}, "items": [pod]});
        self.api
            .inject(SYSTEM_PODS, 1, Fault::stream(list.to_string()));
    }
}

fn service_with_vips() -> Value {
    let labels = json!({"app.kubernetes.io/managed-by": "isthmus", "multicluster.kubernetes.io/service-name": "echo"});
    json!({
        "metadata": {"namespace": "demo", "name": "isthmus-2soqq2mch7", "labels": labels},
        "spec": {"type": "LoadBalancer", "loadBalancerClass": "isthmus.dev/vip", "ipFamilyPolicy": "PreferDualStack",
                 "ports": [{"name": "p80", "port": 80, "protocol": "TCP"}]},
    })
}

#[tokio::test(flavor = "multi_thread")]
async fn upgrade_stops_while_pods_use_vips_and_later_starts_do_not() {
    let east = East::of_release_0_5().await;
    east.api.put(SERVICES, service_with_vips());
    for _restart in 0..2 {
        let message = east.stop_message(CHOICE).await;
        assert!(message.contains("demo/isthmus-2soqq2mch7"), "{message}");
        assert!(message.contains("imports.keepVips=false"), "{message}");
    }

    east.api.delete(SERVICES, "demo", "isthmus-2soqq2mch7");
    east.respond_with_agent_pod("0.5.0");
    east.run(CHOICE).await.unwrap();

    east.api.put(SERVICES, service_with_vips());
    east.run("").await.unwrap();
}

#[tokio::test(flavor = "multi_thread")]
async fn upgrade_stops_without_a_choice_of_exports_by_label() {
    let east = East::of_release_0_5().await;
    let message = east.stop_message("").await;
    assert!(message.contains("\"off\" or \"namespaces\""), "{message}");

    east.api.put(SERVICES, service_with_vips());
    east.run(", write = false").await.unwrap();
}

#[tokio::test(flavor = "multi_thread")]
async fn upgrade_stops_beside_a_replica_of_release_0_4() {
    let east = East::of_release_0_5().await;
    east.respond_with_agent_pod("0.4.0");
    let message = east.stop_message(CHOICE).await;
    assert!(message.ends_with(UPGRADE_FIRST), "{message}");
}

#[tokio::test(flavor = "multi_thread")]
async fn agent_starts_if_the_checks_of_the_upgrade_get_no_answer() {
    let east = East::of_release_0_5().await;
    east.api.put(SERVICES, service_with_vips());
    east.api.inject(SERVICES, 1, Fault::status(500, None));
    east.run(CHOICE).await.unwrap();
}

#[tokio::test(flavor = "multi_thread")]
async fn new_installation_is_no_upgrade() {
    let east = East::new().await;
    east.api.put(SERVICES, service_with_vips());
    for _restart in 0..2 {
        east.run("").await.unwrap();
    }
}
