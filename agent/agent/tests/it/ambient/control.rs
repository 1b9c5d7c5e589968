//! The gRPC service for node proxies. The token review and the API server are fakes.

use std::time::Instant;

use agent_agent::control::nodes::PodConditions;
use agent_api::node::IssueRequest;
use agent_api::node::node_control_client::NodeControlClient;
use agent_kubernetes::connect::{ClientOptions, connect};
use federation_trust::{Identity, PrivateKey};
use tonic::{Code, Request};

use super::Cluster;
use crate::fake_api::FakeApi;
use crate::support::Ca;
use crate::support::tls_api::{ANY, start_with_nodes};

#[tokio::test]
async fn node_gets_certificates_only_for_its_ambient_pods() {
    let (ca, api, directory) = (Ca::new("east"), FakeApi::start().await, tempfile::tempdir().unwrap());
    let options = ClientOptions { kubeconfig: Some(api.kubeconfig(directory.path())), context: None };
    let agent = start_with_nodes(&ca, ANY, Some(PodConditions(connect(&options).await.unwrap())), None).await;
    agent.mesh.set(Cluster::new([]).translate(), 1, Instant::now());
    let issue = async |token: &str, pod: &str| {
        let key = PrivateKey::generate().unwrap();
        let mut request = Request::new(IssueRequest { pod_uid: pod.to_owned(), csr: key.csr().unwrap().0 });
        request.metadata_mut().insert("authorization", format!("Bearer {token}").parse().unwrap());
        let issued = NodeControlClient::new(agent.connect(&ca))
            .issue(request)
            .await
            .map_err(|status| status.code())?;
        Ok(Identity::new(issued.into_inner().chain.into_iter().map(Into::into).collect(), &key)
            .unwrap()
            .id()
            .to_string())
    };

    assert_eq!(issue("node@proxy-a", "web").await.unwrap(), "spiffe://east.lab/ns/demo/sa/web");
    let denied =
        [("node@proxy-b", "web"), ("node@proxy-a", "proxy-a"), ("node", "web"), ("workload@proxy-a", "web")];
    for (token, pod) in denied {
        assert_eq!(issue(token, pod).await, Err(Code::PermissionDenied), "{token} for {pod}");
    }
}
