//! Answers the CertificateSigningRequests of `isthmus login`. The API server authenticates the
//! user, its RBAC rules decide the role, and a federation server signs.

mod roles;

use std::pin::pin;
use std::time::Duration;

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use federation_kit::backoff::Backoff;
use federation_kit::exit::chain;
use federation_model::user::{LOGIN_SIGNER, ROLE_ANNOTATION, SERVERS_CONDITION, ServerAccess};
use federation_model::{ClusterId, User, UserRole};
use futures::StreamExt;
use k8s_openapi::api::certificates::v1::CertificateSigningRequest;
use kube::Client;
use kube::api::{Api, WatchEvent, WatchParams};
use serde_json::{Value, json};

pub use self::roles::ROLE_GROUP;
use crate::call::{self, RequestError};
use crate::connect::ApiServerError;

const PATH: &str = "/apis/certificates.k8s.io/v1/certificatesigningrequests";
/// The API server sends a bookmark every minute. After a longer silence, the connection has failed.
const SILENCE: Duration = Duration::from_secs(150);

/// The federation servers.
pub trait Signer: Send + Sync {
    /// The clusters of the clusterset.
    fn clusters(&self) -> Vec<ClusterId>;

    /// Issues a certificate for the key in the PEM text `request`. The error is for the user.
    fn sign(
        &self,
        request: &[u8],
        user: &User,
        lifetime: Option<Duration>,
    ) -> impl Future<Output = Result<Issued, String>> + Send;
}

/// The certificate of a user.
#[derive(Debug)]
pub struct Issued {
    /// PEM, leaf first.
    pub chain: String,
    pub access: ServerAccess,
}

/// Answers the requests one by one, forever.
pub async fn run(client: Client, signer: impl Signer) {
    let mut backoff = Backoff::new(Duration::from_millis(100), Duration::from_secs(10));
    let mut last_error = None;

    loop {
        let error = follow(&client, &signer, &mut backoff)
            .await
            .err()
            .map(|error| error.to_string());
        if error.is_some() && error != last_error {
            tracing::warn!(
                error,
                "users cannot log in: cannot watch their requests, retrying"
            );
        }

        last_error = error;
        backoff.wait().await;
    }
}

/// Returns when the watch ends. A watch from version 0 begins with all requests.
async fn follow(
    client: &Client,
    signer: &impl Signer,
    backoff: &mut Backoff,
) -> Result<(), ApiServerError> {
    let requests: Api<CertificateSigningRequest> = Api::all(client.clone());
    let selected = WatchParams::default().fields(&format!("spec.signerName={LOGIN_SIGNER}"));
    let events = requests.watch(&selected, "0").await;
    let mut events = pin!(events.map_err(|error| ApiServerError::from_kube(&error))?);

    while let Ok(Some(event)) = tokio::time::timeout(SILENCE, events.next()).await {
        match event.map_err(|error| ApiServerError::from_kube(&error))? {
            WatchEvent::Added(request) if is_pending(&request) => {
                if let Err(error) = answer(client, signer, &request).await {
                    let request = request.metadata.name;
                    tracing::warn!(request, error = %chain(&error), "cannot answer a login");
                }
            }
            WatchEvent::Error(status) => {
                return Err(ApiServerError::from_status(status.code, &status.message));
            }
            _ => {}
        }
        backoff.reset();
    }

    Ok(())
}

/// The approval of another controller neither grants nor ends anything.
fn is_pending(request: &CertificateSigningRequest) -> bool {
    let status = request.status.clone().unwrap_or_default();
    let mut conditions = status.conditions.into_iter().flatten();

    status.certificate.is_none()
        && !conditions.any(|it| matches!(it.type_.as_str(), "Denied" | "Failed"))
}

async fn answer(
    client: &Client,
    signer: &impl Signer,
    request: &CertificateSigningRequest,
) -> Result<(), RequestError> {
    let patch = async |subresource: &str, status: Value| {
        let name = request.metadata.name.as_deref().unwrap_or_default();
        let body = json!({"metadata": {"uid": request.metadata.uid}, "status": status});

        let response = call::patch(
            client,
            &format!("{PATH}/{name}/{subresource}"),
            call::MERGE,
            &body,
        )
        .await?;
        response.require_success().map(drop)
    };
    let condition = |kind: &str, message: &str| json!({"type": kind, "status": "True", "reason": "Login", "message": message});

    match issue(client, signer, request).await {
        Ok(Issued { chain, access }) => {
            let conditions = [
                condition("Approved", "RBAC grants a role of Isthmus"),
                condition(SERVERS_CONDITION, &json!(access).to_string()),
            ];
            patch("approval", json!({"conditions": conditions})).await?;
            patch("status", json!({"certificate": STANDARD.encode(chain)})).await
        }
        Err(cause) => {
            tracing::info!(user = request.spec.username, cause, "login denied");
            patch(
                "status",
                json!({"conditions": [condition("Failed", &cause)]}),
            )
            .await
        }
    }
}

async fn issue(
    client: &Client,
    signer: &impl Signer,
    request: &CertificateSigningRequest,
) -> Result<Issued, String> {
    let annotations = request.metadata.annotations.as_ref();
    let wanted = match annotations.and_then(|all| all.get(ROLE_ANNOTATION)) {
        Some(role) => role
            .parse()
            .map_err(|error| format!("{ROLE_ANNOTATION}: {error}"))?,
        None => UserRole::Admin,
    };

    let spec = &request.spec;
    let user = roles::authorize(client, spec, wanted, signer.clusters()).await;
    let Some(user) = user.map_err(|error| format!("cannot review the access: {error}"))? else {
        let name = spec.username.as_deref().unwrap_or_default();
        return Err(format!(
            "{name} has no role; bind the ClusterRole isthmus-viewer, isthmus-operator or isthmus-admin to this user"
        ));
    };

    let seconds = spec
        .expiration_seconds
        .and_then(|it| u64::try_from(it).ok());
    signer
        .sign(&spec.request.0, &user, seconds.map(Duration::from_secs))
        .await
}
