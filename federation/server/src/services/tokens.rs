//! Creates, lists and revokes join tokens.

use federation_api::federation as wire;
use federation_model::{ClusterId, Command, JoinToken, Operator};
use federation_trust::JoinTokenText;
use tonic::{Code, Response, Status};

use super::{Context, trust_domains};

/// Default lifetime of a join token.
const DEFAULT_TTL_SECONDS: u64 = 3_600;
/// Maximum lifetime of a join token.
const MAX_TTL_SECONDS: u64 = 7 * 24 * 3_600;

pub(super) async fn create(
    context: &Context,
    operator: &Operator,
    request: &wire::CreateTokenRequest,
) -> Result<wire::CreateTokenResponse, Status> {
    let cluster: ClusterId = request
        .cluster
        .parse()
        .map_err(|error| context.refuse_invalid("bad_cluster", &error))?;
    let seconds = if request.ttl_seconds == 0 {
        DEFAULT_TTL_SECONDS
    } else {
        request.ttl_seconds
    };
    if seconds > MAX_TTL_SECONDS {
        let message = format!("the lifetime of a token is at most {MAX_TTL_SECONDS} seconds");
        return Err(context.refuse(Code::InvalidArgument, "bad_ttl", message));
    }

    let token = JoinTokenText::generate(cluster.clone(), context.trust.ca_sha256());
    let hash = token.secret_hash();
    let expires = context.node.now().plus(seconds * 1_000);
    let by = operator.clone();

    let mut commands = vec![Command::CreateToken {
        hash,
        cluster: cluster.clone(),
        expires,
        by: Some(by.clone()),
    }];
    if !request.trust_domain.is_empty() {
        let assignment = trust_domains::assignment(
            context,
            operator,
            cluster.clone(),
            &request.trust_domain,
            Some(hash),
        );
        commands.push(assignment?);
    }
    if request.replace {
        commands.push(Command::AllowReplacement { hash, by });
    }
    context.commit_all(commands).await?;

    tracing::info!(%operator, %cluster, seconds, "join token created");
    Ok(wire::CreateTokenResponse {
        token: token.to_string(),
        expires_unix_millis: expires.0,
        replace: request.replace,
    })
}

/// The join tokens that can still be used, the next to expire first.
pub(super) fn list(context: &Context) -> wire::ListTokensResponse {
    let now = context.node.now();
    let mut tokens: Vec<wire::JoinToken> = context.node.read(|state, _| {
        let valid = state.tokens().filter(|token| token.expires > now);
        valid.map(describe).collect()
    });
    tokens.sort_by_key(|token| token.expires_unix_millis);

    wire::ListTokensResponse {
        tokens,
        leader_unix_millis: now.0,
    }
}

fn describe(token: &JoinToken) -> wire::JoinToken {
    wire::JoinToken {
        id: id_of(token),
        cluster: token.cluster.to_string(),
        expires_unix_millis: token.expires.0,
        used: token.used_by.is_some(),
        replace: token.replaces_owner,
        trust_domain: token
            .trust_domain
            .as_ref()
            .map(ToString::to_string)
            .unwrap_or_default(),
    }
}

/// Half of the hash: enough to name a token, and of no use to join.
fn id_of(token: &JoinToken) -> String {
    token
        .hash
        .0
        .iter()
        .take(16)
        .map(|byte| format!("{byte:02x}"))
        .collect()
}

pub(super) async fn revoke(
    context: &Context,
    operator: &Operator,
    id: &str,
) -> Result<Response<wire::RevokeTokenResponse>, Status> {
    let id = id.trim().to_ascii_lowercase();
    let mut found: Vec<JoinToken> = context.node.read(|state, _| {
        state
            .tokens()
            .filter(|token| !id.is_empty() && id_of(token).starts_with(&id))
            .cloned()
            .collect()
    });

    let token = match (found.pop(), found.is_empty()) {
        (Some(token), true) => token,
        (Some(_), false) => {
            let message = format!("several join tokens begin with {id}; add more digits");
            return Err(context.refuse(Code::InvalidArgument, "ambiguous_token", message));
        }
        (None, _) => {
            let message = format!("no join token begins with {id:?}");
            return Err(context.refuse(Code::NotFound, "unknown_token", message));
        }
    };

    let by = operator.clone();
    context
        .commit(Command::RevokeToken {
            hash: token.hash,
            by,
        })
        .await?;

    tracing::info!(%operator, cluster = %token.cluster, "join token revoked");
    Ok(Response::new(wire::RevokeTokenResponse {
        cluster: token.cluster.to_string(),
    }))
}
