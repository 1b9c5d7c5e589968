//! The HTTPS server for the webhooks.

use std::net::SocketAddr;
use std::sync::Arc;

use agent_inject::ambient::add_wait_container;
use agent_inject::{Settings, inject};
use agent_kubernetes::Client;
use agent_kubernetes::pod_events::PodWithoutSidecar;
use agent_kubernetes::webhook_ca::IstioValidator;
use agent_translate::Translation;
use axum::extract::{DefaultBodyLimit, State};
use axum::http::StatusCode;
use axum::middleware::from_fn_with_state;
use axum::response::{IntoResponse, Response};
use axum::routing::post;
use axum::{Json, Router};
use federation_kit::connection_limit::ConnectionLimit;
use federation_kit::drain::DrainWatcher;
use federation_kit::exit::{Exit, Failure, OrExit};
use federation_kit::grpc::{HandshakeMetrics, TlsIncoming};
use federation_model::Namespace;
use federation_trust::provider::provider;
use prometheus_client::registry::Registry;
use rustls::ServerConfig;
use serde_json::Value;
use tokio::sync::{mpsc, watch};

use super::body_budget::{self, MAX_BODY};
use super::certificate::WebhookCertificate;
use super::connections::serve;
use super::review::respond;
use super::validation::Validator;

/// The bound server, not serving yet.
#[derive(Debug)]
pub struct WebhookServer {
    incoming: TlsIncoming,
    injector: Option<Injector>,
    validator: Validator,
}

/// What the webhooks for pods need.
#[derive(Debug, Clone)]
pub struct Injector {
    pub settings: Arc<Settings>,
    /// Has the users that namespaces prescribe.
    pub translations: watch::Receiver<Option<Arc<Translation>>>,
    /// `None` without ambient mode.
    pub wait_image: Option<String>,
    /// Receives the pods that cannot get a sidecar.
    pub without_sidecar: mpsc::Sender<PodWithoutSidecar>,
}

impl Injector {
    /// The settings for the namespace of an AdmissionReview. If the agent does not know it yet,
    /// OpenShift rejects the pod with the default user, and its controller retries.
    fn settings_for(&self, review: &Value) -> Settings {
        let user = || {
            let namespace: Namespace = review
                .pointer("/request/namespace")?
                .as_str()?
                .parse()
                .ok()?;

            self.translations
                .borrow()
                .as_ref()?
                .mesh
                .proxy_users
                .get(&namespace)
                .copied()
        };

        // The API server gives each review a random id.
        let id = review.pointer("/request/uid").and_then(Value::as_str);
        Settings {
            salt: id.unwrap_or_default().to_owned(),
            ..self.settings.with_user(user())
        }
    }
}

impl WebhookServer {
    /// Binds the address.
    ///
    /// # Errors
    /// If the address cannot be bound, or TLS cannot be configured.
    pub async fn bind(
        address: SocketAddr,
        certificate: WebhookCertificate,
        injector: Option<Injector>,
        validator: Validator,
        registry: &mut Registry,
    ) -> Result<Self, Failure> {
        let mut config = ServerConfig::builder_with_provider(provider())
            .with_safe_default_protocol_versions()
            .or_exit(Exit::Internal)?
            .with_no_client_auth()
            .with_cert_resolver(Arc::new(certificate));
        config.alpn_protocols = vec![b"h2".to_vec(), b"http/1.1".to_vec()];

        let metrics = HandshakeMetrics::register(
            registry.sub_registry_with_prefix("isthmus_agent_injection"),
        );

        let incoming = TlsIncoming::bind(address, Arc::new(config), metrics).await?;
        Ok(Self {
            incoming,
            injector,
            validator,
        })
    }

    /// The bound address.
    pub fn local_addr(&self) -> SocketAddr {
        self.incoming.local_addr()
    }

    /// Serves until the drain.
    ///
    /// # Errors
    /// If the server fails.
    pub async fn run(
        self,
        client: Client,
        drain: DrainWatcher,
    ) -> Result<(), tonic::transport::Error> {
        let validation = post(validate).with_state((IstioValidator::new(client), self.validator));
        let mut router = Router::new().route("/validate", validation);
        if let Some(injector) = self.injector {
            router = router
                .route("/inject", post(review).with_state(injector.clone()))
                .route("/ambient", post(review_ambient).with_state(injector));
        }

        let router = router
            .layer(DefaultBodyLimit::max(MAX_BODY))
            .layer(from_fn_with_state(
                ConnectionLimit::new(body_budget::SLOTS),
                body_budget::read_within,
            ));

        serve(self.incoming, router, async move { drain.wait().await }).await
    }
}

async fn review(State(injector): State<Injector>, Json(review): Json<Value>) -> Response {
    // The creation of the pod does not wait for the Event.
    let report = |pod| drop(injector.without_sidecar.try_send(pod));
    let settings = injector.settings_for(&review);
    to_response(respond(review, |pod| inject(pod, &settings), report))
}

async fn review_ambient(State(injector): State<Injector>, Json(review): Json<Value>) -> Response {
    let Some(image) = &injector.wait_image else {
        return (
            StatusCode::NOT_FOUND,
            "ambient mode is not enabled in this agent",
        )
            .into_response();
    };

    let settings = injector.settings_for(&review);
    to_response(respond(
        review,
        |pod| add_wait_container(pod, image, &settings),
        drop,
    ))
}

async fn validate(
    State((istio, validator)): State<(IstioValidator, Validator)>,
    Json(review): Json<Value>,
) -> Response {
    to_response(validator.respond(&review, istio.may_exist()).await)
}

fn to_response(review: Option<Value>) -> Response {
    match review {
        Some(response) => Json(response).into_response(),
        None => (
            StatusCode::BAD_REQUEST,
            "the body is not an AdmissionReview with a request",
        )
            .into_response(),
    }
}
