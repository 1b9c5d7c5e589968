//! The agent of `east` with sidecars and ambient mode, and the requests of its proxies.

use std::net::SocketAddr;
use std::sync::Arc;
use std::sync::atomic::{AtomicU8, Ordering};

use agent_api::node::IssueRequest;
use agent_api::node::node_control_client::NodeControlClient;
use agent_envoy_api::envoy::config::core::v3::Node;
use agent_envoy_api::envoy::service::discovery::v3::DeltaDiscoveryRequest;
use agent_envoy_api::envoy::service::discovery::v3::aggregated_discovery_service_client::AggregatedDiscoveryServiceClient;
use agent_xds::ResourceType;
use federation_kit::grpc::connect_tls;
use federation_trust::authorize::AllowOnly;
use federation_trust::bundle_set::bundle_from_pem;
use federation_trust::svid::Svid;
use federation_trust::tls::{ClientTls, ServerAuth, client_config};
use federation_trust::{BundleSet, PrivateKey, SharedBundles, infra};
use futures::{StreamExt, stream};
use multi_cluster_e2e_kube::Kind;
use multi_cluster_e2e_kube::options::ADMIN;
use multi_cluster_e2e_lab::ports::{PortChoice, Ports};
use prost_types::Struct;
use prost_types::value::Kind::StructValue;
use serde_json::{Value, json};
use tonic::transport::Channel;
use tonic::{Code, Request};

use crate::kubernetes::cluster::SYSTEM;
use crate::kubernetes::federation::{Crds, DEMO, KubeFederation, TIMEOUT};

pub(super) const AUDIENCE: &str = "isthmus-agent";

pub(super) struct Agent {
    pub(super) federation: KubeFederation,
    pub(super) webhook: SocketAddr,
    control: Channel,
    next_address: AtomicU8,
}

pub(super) struct Pod {
    pub(super) uid: String,
    pub(super) token: String,
}

impl Agent {
    pub(super) async fn start() -> anyhow::Result<Self> {
        let federation = KubeFederation::without_agents(Crds::Installed).await?;
        let east = federation.east();
        let mut ports = Ports::new(PortChoice::Random);
        let control = ports.pick(east.lab.dns.ip(), 0)?;
        let webhook = ports.pick(east.lab.dns.ip(), 0)?;

        let path = federation.agent_config(east);
        let mut config: toml::Table = std::fs::read_to_string(&path)?.parse()?;
        config["source"]["kubernetes"]["kubeconfig"] =
            east.api.kubeconfig(ADMIN)?.display().to_string().into();
        let mesh = format!(
            "[control]\nlisten = '{control}'\n\
             [sidecars]\nproxy_image = 'envoy'\ncapture_image = 'isthmus'\nwebhook = '{webhook}'\nambient.image = 'isthmus'"
        );
        std::fs::write(&path, format!("{config}\n{mesh}"))?;
        federation.launch_agent(east)?;
        federation
            .wait_ready(&east.lab.agent_name(), east.lab.agent_http)
            .await?;

        let pem = |found: Option<&Value>| Some(found?["data"]["ca.pem"].as_str()?.to_owned());
        let pem = east
            .objects
            .wait_until(Kind::CONFIG_MAP, (SYSTEM, "isthmus-ca"), TIMEOUT, pem)
            .await?;
        let domain = "east.lab".parse()?;
        let bundles =
            SharedBundles::new(BundleSet::from_bundles([&bundle_from_pem(&domain, &pem)?]).0);
        let server = ServerAuth::Bundles {
            bundles,
            authorize: Arc::new(AllowOnly(infra::cluster_agent_id(&domain))),
        };
        let tls = client_config(ClientTls {
            identity: None,
            server,
            alpn: vec![b"h2".to_vec()],
        })?;
        let control = connect_tls(control.to_string(), tls, "isthmus-agent".try_into()?);
        Ok(Self {
            federation,
            webhook,
            control,
            next_address: AtomicU8::new(1),
        })
    }

    /// Creates a running pod with its service account.
    pub(super) async fn create_pod(
        &self,
        namespace: &str,
        name: &str,
        account: &str,
        node: &str,
    ) -> anyhow::Result<Pod> {
        let objects = &self.federation.east().objects;
        let metadata = |name| json!({"namespace": namespace, "name": name});
        objects
            .apply(json!({"apiVersion": "v1", "kind": "ServiceAccount", "metadata": metadata(account)}))
            .await?;
        let spec = json!({"serviceAccountName": account, "nodeName": node, "containers": [{"name": "a", "image": "a"}]});
        let pod =
            json!({"apiVersion": "v1", "kind": "Pod", "metadata": metadata(name), "spec": spec});
        let pod = objects.apply(pod).await?;

        let address = format!(
            "10.244.0.{}",
            self.next_address.fetch_add(1, Ordering::Relaxed)
        );
        let status = json!({"phase": "Running", "podIP": address, "podIPs": [{"ip": address}]});
        objects
            .set_status(Kind::POD, namespace, name, &status)
            .await?;

        let token = objects
            .create_pod_token(namespace, account, name, AUDIENCE)
            .await?;
        Ok(Pod {
            uid: pod["metadata"]["uid"]
                .as_str()
                .unwrap_or_default()
                .to_owned(),
            token,
        })
    }

    /// Requests certificates as an Envoy that claims to be the pod and the account `admin`. Returns
    /// the names that it gets.
    pub(super) async fn secrets(&self, token: &str, names: &[&str]) -> Result<Vec<String>, Code> {
        let claims = [("namespace", DEMO), ("service_account", "admin")];
        let claims = Struct {
            fields: claims
                .map(|(name, value)| (name.to_owned(), value.into()))
                .into(),
        };
        let metadata = Struct {
            fields: [("isthmus".to_owned(), StructValue(claims).into())].into(),
        };
        let subscription = DeltaDiscoveryRequest {
            node: Some(Node {
                id: "admin".to_owned(),
                metadata: Some(metadata),
                ..Node::default()
            }),
            type_url: ResourceType::Secret.type_url(),
            resource_names_subscribe: names.iter().map(ToString::to_string).collect(),
            ..DeltaDiscoveryRequest::default()
        };

        let request = with_token(stream::iter([subscription]).chain(stream::pending()), token);
        let mut client = AggregatedDiscoveryServiceClient::new(self.control.clone());
        let first = async {
            client
                .delta_aggregated_resources(request)
                .await?
                .into_inner()
                .message()
                .await
        };
        let response = tokio::time::timeout(TIMEOUT, first)
            .await
            .map_err(|_| Code::DeadlineExceeded)?;
        let response = response
            .map_err(|status| status.code())?
            .unwrap_or_default();
        Ok(response
            .resources
            .into_iter()
            .map(|resource| resource.name)
            .collect())
    }

    /// Requests the certificate of a pod as a node proxy. Returns its identity.
    pub(super) async fn issue(&self, token: &str, pod_uid: &str) -> Result<String, Code> {
        let csr = PrivateKey::generate()
            .and_then(|key| key.csr())
            .expect("a new key signs")
            .0;

        let request = with_token(
            IssueRequest {
                pod_uid: pod_uid.to_owned(),
                csr,
            },
            token,
        );

        let response = NodeControlClient::new(self.control.clone())
            .issue(request)
            .await;

        let leaf = response
            .map_err(|status| status.code())?
            .into_inner()
            .chain
            .remove(0);

        Ok(Svid::parse(&leaf.into())
            .expect("the agent issues SVIDs")
            .id
            .to_string())
    }
}

fn with_token<T>(message: T, token: &str) -> Request<T> {
    let mut request = Request::new(message);
    request
        .metadata_mut()
        .insert("isthmus-token", token.parse().expect("a token is ASCII"));
    request
}
