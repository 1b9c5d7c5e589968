//! The page `/routes/NAMESPACE/SERVICE` on a port of its own.

use std::net::{Ipv4Addr, SocketAddr};

use agent_ir::Clusterset;
use agent_xds::{MeshReceiver, MeshSender, PlaintextClients};
use serde_json::Value;
use tokio::net::TcpListener;

pub struct RoutesPage {
    address: SocketAddr,
    client: reqwest::Client,
}

impl RoutesPage {
    /// Serves the pages about these resources.
    pub async fn for_resources(resources: &[Value], federation: Clusterset) -> Self {
        let sender = MeshSender::default();
        super::resources::publish(&sender, resources, federation);
        Self::start(sender.subscribe()).await
    }

    pub async fn start(mesh: MeshReceiver) -> Self {
        let listener = TcpListener::bind((Ipv4Addr::LOCALHOST, 0)).await.unwrap();
        let address = listener.local_addr().unwrap();
        let pages = agent_diagnostics::pages(mesh, PlaintextClients::default());
        tokio::spawn(async move { axum::serve(listener, pages).await.unwrap() });

        Self {
            address,
            client: reqwest::Client::builder()
                .no_proxy()
                .tls_certs_only([])
                .build()
                .unwrap(),
        }
    }

    pub async fn send(&self, service: &str, parameters: &[(&str, &str)]) -> (u16, String) {
        self.send_to(&format!("routes/{service}"), parameters).await
    }

    pub async fn send_to(&self, path: &str, parameters: &[(&str, &str)]) -> (u16, String) {
        let url = format!("http://{}/{path}", self.address);
        let url = reqwest::Url::parse_with_params(&url, parameters).unwrap();
        let response = self.client.get(url).send().await.unwrap();
        (response.status().as_u16(), response.text().await.unwrap())
    }

    pub async fn get(&self, service: &str, parameters: &[(&str, &str)]) -> Value {
        let (status, text) = self.send(service, parameters).await;
        assert_eq!(status, 200, "{text}");
        serde_json::from_str(&text).unwrap()
    }
}
