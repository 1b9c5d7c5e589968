//! `token`: creates one-time join tokens for clusters, lists and revokes them.

use federation_api::federation::JoinToken;
use federation_client::TokenOptions;
use federation_model::ClusterId;
use serde::Serialize;
use serde_json::{Value, json};

use crate::client::Client;
use crate::failure::Failure;
use crate::output::{Report, Table, format_age, format_unix_millis};

/// A new join token.
#[derive(Debug, Clone, PartialEq, Eq, Serialize)]
pub struct CreatedToken {
    /// The cluster that may join with the token.
    pub cluster: String,
    /// The token. It is secret and cannot be read again.
    pub token: String,
    /// Expiry time in milliseconds since the Unix epoch.
    pub expires_unix_millis: u64,
    /// Lifetime in seconds.
    pub ttl_seconds: u64,
    /// Whether the agent that joins with the token replaces the cluster's agent.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub replace: bool,
    /// Whether an agent has already joined for the cluster.
    #[serde(skip)]
    pub has_agent: bool,
}

/// A Kubernetes Secret.
#[derive(Debug, Clone, PartialEq, Eq, Serialize)]
#[serde(transparent)]
pub struct SecretObject(Value);

/// Creates a token.
pub async fn create(
    client: &Client,
    cluster: &ClusterId,
    options: &TokenOptions,
) -> Result<CreatedToken, Failure> {
    let created = client
        .call(client.admin.create_token_with(cluster, options))
        .await?;

    let has_agent = client
        .catalog(None)
        .await
        .is_ok_and(|catalog| catalog.has_joined(cluster));
    Ok(CreatedToken {
        cluster: cluster.to_string(),
        token: created.token,
        expires_unix_millis: created.expires.0,
        ttl_seconds: options.ttl_seconds,
        replace: options.replace,
        has_agent,
    })
}

/// The join tokens that can still be used.
#[derive(Debug, Clone, PartialEq, Eq, Serialize)]
pub struct TokenList {
    /// The next to expire first.
    pub tokens: Vec<TokenRow>,
}

/// A join token, without its secret.
#[derive(Debug, Clone, PartialEq, Eq, Serialize)]
pub struct TokenRow {
    /// For `token revoke`.
    pub id: String,
    /// The cluster that may join with the token.
    pub cluster: String,
    /// Whether the cluster has joined. The token then works for the same agent only.
    pub used: bool,
    /// Expiry time, RFC 3339.
    pub expires: String,
    /// The trust domain that the cluster gets when it joins, if the token has one.
    #[serde(skip_serializing_if = "String::is_empty")]
    pub trust_domain: String,
    /// Whether the agent that joins with the token replaces the cluster's agent.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub replace: bool,
}

#[derive(Debug, Clone, PartialEq, Eq, Serialize)]
pub struct RevokedToken {
    /// The cluster that can no longer join with it.
    pub cluster: String,
}

/// Lists the tokens that have not expired.
pub async fn list(client: &Client) -> Result<TokenList, Failure> {
    let tokens = client.call(client.admin.tokens()).await?.tokens;
    let row = |token: JoinToken| TokenRow {
        id: token.id,
        cluster: token.cluster,
        used: token.used,
        expires: format_unix_millis(token.expires_unix_millis),
        trust_domain: token.trust_domain,
        replace: token.replace,
    };

    Ok(TokenList {
        tokens: tokens.into_iter().map(row).collect(),
    })
}

/// Revokes the token whose id begins with `id`.
pub async fn revoke(client: &Client, id: &str) -> Result<RevokedToken, Failure> {
    Ok(RevokedToken {
        cluster: client.call(client.admin.revoke_token(id)).await?,
    })
}

impl Report for TokenList {
    fn to_text(&self) -> String {
        if self.tokens.is_empty() {
            return "No join tokens found. To create one: isthmus token create --cluster NAME\n"
                .to_owned();
        }

        let mut table = Table::new(&["ID", "CLUSTER", "USED", "EXPIRES"]);
        for TokenRow {
            id,
            cluster,
            used,
            expires,
            trust_domain,
            replace,
        } in &self.tokens
        {
            let cluster = if trust_domain.is_empty() {
                cluster.clone()
            } else {
                format!("{cluster} ({trust_domain})")
            };

            let cluster = if *replace {
                format!("{cluster} (replace)")
            } else {
                cluster
            };

            let used = if *used { "yes" } else { "no" };
            table.row([id.clone(), cluster, used.to_owned(), expires.clone()]);
        }

        table.to_text()
    }
}

impl Report for RevokedToken {
    fn to_text(&self) -> String {
        format!("join token of cluster {} revoked\n", self.cluster)
    }
}

impl CreatedToken {
    /// The Secret in which the chart's agent expects the token, under the key `token`.
    pub fn secret_object(&self, namespace: &str, name: &str) -> SecretObject {
        SecretObject(json!({
            "apiVersion": "v1",
            "kind": "Secret",
            "metadata": {
                "name": name,
                "namespace": namespace,
                "labels": {"app.kubernetes.io/part-of": "isthmus"},
                "annotations": {"isthmus.dev/cluster": self.cluster},
            },
            "type": "Opaque",
            "stringData": {"token": self.token},
        }))
    }

    /// The same Secret as YAML. All values consist of letters, digits, dots, dashes and
    /// underscores, so quotes suffice.
    pub fn secret(&self, namespace: &str, name: &str) -> String {
        format!(
            "apiVersion: v1\n\
             kind: Secret\n\
             metadata:\n  \
               name: \"{name}\"\n  \
               namespace: \"{namespace}\"\n  \
               labels:\n    \
                 app.kubernetes.io/part-of: isthmus\n  \
               annotations:\n    \
                 isthmus.dev/cluster: \"{cluster}\"\n\
             type: Opaque\n\
             stringData:\n  \
               token: \"{token}\"\n",
            cluster = self.cluster,
            token = self.token,
        )
    }

    /// Usage note for standard error.
    pub fn note(&self) -> String {
        let Self { cluster, .. } = self;
        let mut note = format!(
            "Cluster {cluster} can join once with this token, within {}.\n\
             Save it as the agent's join.token_file, or apply the Secret to that cluster (--format secret).\n",
            format_age(self.ttl_seconds.saturating_mul(1_000)),
        );

        if self.has_agent && self.replace {
            note.push_str(&format!(
                "Warning: the agent that joins with this token replaces the agent of {cluster}.\n\
                 The certificates and the CA of the present agent then become invalid.\n"
            ));
        } else if self.has_agent {
            note.push_str(&format!(
                "Warning: cluster {cluster} already has an agent. With this token, only that agent can reconnect.\n\
                 To replace it, create a token with --replace.\n"
            ));
        }

        note
    }
}

impl Report for CreatedToken {
    /// The token only, so that it can be redirected to a file.
    fn to_text(&self) -> String {
        format!("{}\n", self.token)
    }
}

impl Report for SecretObject {
    fn to_text(&self) -> String {
        format!("{:#}\n", self.0)
    }
}
