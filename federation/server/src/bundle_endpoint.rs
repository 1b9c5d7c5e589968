//! The SPIFFE bundle endpoint (SPIFFE Federation, section 5): serves the trust bundles of this
//! clusterset. `/` is the clusterset's own domain, `/DOMAIN` that of a cluster.
//!
//! It is public. Its certificate is this server's SPIFFE certificate (profile `https_spiffe`) or a
//! public one for its host name (`https_web`).

use std::net::SocketAddr;
use std::sync::Arc;

use axum::Router;
use axum::extract::{Path, State};
use axum::http::{StatusCode, header};
use axum::response::{IntoResponse, Response};
use axum::routing::get;
use federation_kit::drain::DrainWatcher;
use federation_kit::exit::Failure;
use federation_kit::grpc::HandshakeMetrics;
use federation_model::{Bundle, TrustDomain};
use federation_raft::Node;
use federation_trust::SharedIdentity;
use federation_trust::jwks::to_jwks;

use crate::https::{HttpsConfig, HttpsPort};
use crate::trust::Trust;

/// The bound endpoint, not served yet.
#[derive(Debug)]
pub struct BundleEndpoint(HttpsPort);

impl BundleEndpoint {
    /// Loads the certificate, if configured, and binds the port.
    pub async fn bind(
        config: &HttpsConfig,
        identity: SharedIdentity,
        metrics: HandshakeMetrics,
    ) -> Result<Self, Failure> {
        HttpsPort::bind(config, identity, metrics).await.map(Self)
    }

    /// The bound address.
    #[must_use]
    pub fn local_addr(&self) -> SocketAddr {
        self.0.addr()
    }

    /// Serves until the drain.
    pub async fn run(
        self,
        node: Node,
        trust: Arc<Trust>,
        drain: DrainWatcher,
    ) -> std::io::Result<()> {
        let router = Router::new()
            .route(
                "/",
                get(async |State(bundles): State<Bundles>| {
                    respond(Some(bundles.clusterset_bundle()))
                }),
            )
            .route(
                "/{domain}",
                get(
                    async |State(bundles): State<Bundles>, Path(domain): Path<String>| {
                        respond(
                            domain
                                .parse()
                                .ok()
                                .and_then(|domain| bundles.bundle_of(&domain)),
                        )
                    },
                ),
            )
            .with_state(Bundles { node, trust });

        self.0.serve(router, drain).await
    }
}

/// The source of the bundles.
#[derive(Clone)]
struct Bundles {
    node: Node,
    trust: Arc<Trust>,
}

impl Bundles {
    fn clusterset_bundle(&self) -> Bundle {
        self.trust.bundle()
    }

    fn bundle_of(&self, domain: &TrustDomain) -> Option<Bundle> {
        if domain == self.trust.clusterset() {
            return Some(self.clusterset_bundle());
        }
        self.node.read(|state, _| state.bundle(domain).cloned())
    }
}

fn respond(bundle: Option<Bundle>) -> Response {
    match bundle {
        Some(bundle) => (
            [(header::CONTENT_TYPE, "application/json")],
            to_jwks(&bundle),
        )
            .into_response(),
        None => (
            StatusCode::NOT_FOUND,
            "no cluster of this clusterset has this trust domain\n",
        )
            .into_response(),
    }
}
