//! `login` and `logout`. A login is a CertificateSigningRequest, which the agent of the cluster
//! answers. The private key stays on this machine.

use std::collections::BTreeMap;
use std::time::Duration;

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use federation_model::UserRole;
use federation_model::ids::format_unix_seconds;
use federation_model::user::{LOGIN_SIGNER, ROLE_ANNOTATION, SERVERS_CONDITION, ServerAccess};
use federation_trust::pem::read_certificates;
use federation_trust::{Identity, PrivateKey};
use futures::future::join_all;
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};
use tokio::time::{Instant, sleep};

use crate::arguments::{ConnectionArgs, LoginArgs};
use crate::client::accepts_connections;
use crate::failure::{Failure, Kind};
use crate::home::Home;
use crate::kubectl::{Cluster, ToolError};
use crate::output::{Report, note};
use crate::saved_login::{SavedLogin, user_of};
use crate::setup::server::own_member;
use crate::setup::synced;
use crate::survivors::AgentSource;

const TIMEOUT: Duration = Duration::from_secs(30);
const INTERVAL: Duration = Duration::from_millis(200);

#[derive(Debug, Serialize)]
pub(super) struct LoggedIn {
    clusterset: String,
    user: String,
    role: UserRole,
    /// The only clusters that an operator may drain. Empty: all clusters.
    clusters: Vec<String>,
    /// The SPIFFE ID, for `isthmus trust revoke`.
    id: String,
    /// RFC 3339.
    expires: String,
    #[serde(skip)]
    described_role: String,
}

#[derive(Debug, Serialize)]
pub(super) struct LoggedOut {
    was_logged_in: bool,
}

#[derive(Debug, Default, Deserialize)]
#[serde(default)]
struct SigningRequest {
    status: RequestStatus,
}

#[derive(Debug, Default, Deserialize)]
#[serde(default)]
struct RequestStatus {
    /// PEM in base64.
    certificate: Option<String>,
    conditions: Vec<Condition>,
}

#[derive(Debug, Default, Deserialize)]
#[serde(default)]
struct Condition {
    r#type: String,
    message: String,
}

pub(super) async fn login(
    connection: &ConnectionArgs,
    arguments: &LoginArgs,
) -> Result<LoggedIn, Failure> {
    let home = Home::new(connection);
    let saved = home.load()?;
    let cluster = saved.open(arguments.context.as_deref(), None).await?;

    let key = PrivateKey::generate().map_err(invalid)?;
    let name = create_request(&cluster, &key, arguments).await?;
    let (identity, access) = wait_for_answer(&cluster, &name).await?.open(&key)?;
    let user = user_of(&identity).ok_or_else(|| invalid("it names no user"))?;

    let clusterset = identity.id().trust_domain().to_string();
    if !saved.name.is_empty() && saved.name != clusterset {
        let cause = format!(
            "{} belongs to the clusterset {clusterset}, and {} to {}",
            cluster.context,
            home.0.display(),
            saved.name
        );
        return Err(Failure::new(Kind::Usage, cause).hint("select another directory with --home"));
    }

    // `install` has saved the clusters of its servers.
    let mut tunnels = BTreeMap::new();
    if saved.servers().is_empty() {
        tunnels = find_tunnels(connection, cluster, &access.servers).await;
    }
    SavedLogin::save(&home, &identity, &access, &tunnels)?;

    Ok(LoggedIn {
        clusterset,
        described_role: user.describe_role(),
        user: user.name,
        role: user.role,
        clusters: user.clusters.iter().map(ToString::to_string).collect(),
        id: identity.id().to_string(),
        expires: format_unix_seconds(identity.lifetime().not_after),
    })
}

/// Finds the clusters of the servers that this machine cannot reach, as in a kind lab. Later commands
/// reach them through a forwarded port. The candidates are `own` and the contexts of `--agents`.
async fn find_tunnels(
    connection: &ConnectionArgs,
    own: Cluster,
    servers: &[String],
) -> BTreeMap<String, Cluster> {
    let is_reachable = join_all(servers.iter().map(|it| accepts_connections(it))).await;
    let mut tunnels = BTreeMap::new();
    if is_reachable.iter().all(|it| *it) {
        return tunnels;
    }

    let mut candidates = vec![own];
    for source in AgentSource::all(connection, None).await.unwrap_or_default() {
        if let AgentSource::Cluster(cluster) = source {
            candidates.push(cluster);
        }
    }

    for cluster in candidates {
        let values = synced::server_values(&cluster).await.unwrap_or_default();
        if let Ok(Some(server)) = own_member(&values) {
            tunnels.insert(server.api, cluster);
        }
    }

    if !is_reachable.contains(&true) && !servers.iter().any(|it| tunnels.contains_key(it)) {
        note(format_args!(
            "warning: this machine reaches no server at {}; name other addresses with --servers, \
             or log in through a cluster that runs a server",
            servers.join(", ")
        ));
    }
    tunnels
}

pub(super) fn logout(connection: &ConnectionArgs) -> Result<LoggedOut, Failure> {
    let was_logged_in = SavedLogin::delete(&Home::new(connection))?;
    Ok(LoggedOut { was_logged_in })
}

/// Returns the name of the request. Kubernetes deletes it an hour after its answer.
async fn create_request(
    cluster: &Cluster,
    key: &PrivateKey,
    arguments: &LoginArgs,
) -> Result<String, Failure> {
    let der = STANDARD.encode(key.csr().map_err(invalid)?.0);
    let pem =
        format!("-----BEGIN CERTIFICATE REQUEST-----\n{der}\n-----END CERTIFICATE REQUEST-----\n");

    let request = json!({
        "apiVersion": "certificates.k8s.io/v1",
        "kind": "CertificateSigningRequest",
        "metadata": {
            "generateName": "isthmus-login-",
            "annotations": {ROLE_ANNOTATION: arguments.role.unwrap_or(UserRole::Admin)},
        },
        "spec": {
            "signerName": LOGIN_SIGNER,
            "request": STANDARD.encode(pem),
            "usages": ["digital signature", "client auth"],
            "expirationSeconds": arguments.duration,
        },
    });

    let created = cluster.create(&[request]).await.map_err(|failure| {
        if !failure.is(ToolError::NotPermitted) {
            return failure;
        }
        failure.with_kind(Kind::NotAuthorized).hint(
            "ask for a ClusterRoleBinding to isthmus-viewer, isthmus-operator or isthmus-admin",
        )
    })?;

    let name = created
        .first()
        .and_then(|it| it.pointer("/metadata/name"))
        .and_then(Value::as_str);
    Ok(name.unwrap_or_default().to_owned())
}

async fn wait_for_answer(cluster: &Cluster, name: &str) -> Result<RequestStatus, Failure> {
    let deadline = Instant::now() + TIMEOUT;

    while Instant::now() < deadline {
        let request: Option<SigningRequest> =
            cluster.find("certificatesigningrequest", name).await?;
        let status = request.unwrap_or_default().status;

        if let Some(cause) = status
            .message("Failed")
            .or_else(|| status.message("Denied"))
        {
            return Err(Failure::new(
                Kind::NotAuthorized,
                format!("the login failed: {cause}"),
            ));
        }
        if status.certificate.is_some() {
            return Ok(status);
        }
        sleep(INTERVAL).await;
    }

    Err(Failure::new(Kind::Unreachable, format!("no agent in {} answers the login", cluster.context))
        .hint("check that the cluster has an agent of this release with agent.write=true, or use another --context"))
}

impl RequestStatus {
    fn message(&self, kind: &str) -> Option<&str> {
        let condition = self.conditions.iter().find(|it| it.r#type == kind)?;
        Some(&condition.message)
    }

    fn open(&self, key: &PrivateKey) -> Result<(Identity, ServerAccess), Failure> {
        let pem = STANDARD
            .decode(self.certificate.as_deref().unwrap_or_default())
            .map_err(invalid)?;
        let chain = read_certificates(&String::from_utf8_lossy(&pem)).map_err(invalid)?;
        let access = serde_json::from_str(self.message(SERVERS_CONDITION).unwrap_or_default());

        Ok((
            Identity::new(chain, key).map_err(invalid)?,
            access.map_err(invalid)?,
        ))
    }
}

fn invalid(cause: impl std::fmt::Display) -> Failure {
    Failure::new(Kind::Refused, format!("cannot get a certificate: {cause}"))
}

impl Report for LoggedIn {
    fn to_text(&self) -> String {
        let Self {
            clusterset,
            user,
            described_role,
            expires,
            ..
        } = self;
        format!(
            "logged in to {clusterset} as {user}, with the role {described_role}, until {expires}\n"
        )
    }
}

impl Report for LoggedOut {
    fn to_text(&self) -> String {
        if self.was_logged_in {
            "logged out\n"
        } else {
            "not logged in\n"
        }
        .to_owned()
    }
}
