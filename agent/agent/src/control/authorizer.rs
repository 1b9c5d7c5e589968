//! Authorizes gateway requests over TLS by the service-account token in their headers.
//!
//! A token is verified before the request body is read. Denials do not reveal which accounts have
//! access.

use std::collections::BTreeSet;
use std::fmt;
use std::net::IpAddr;
use std::sync::Arc;
use std::time::Duration;

use agent_inject::bootstrap::TOKEN_HEADER;
use agent_xds::ProxyAccount;
use federation_kit::exit::chain;
use federation_kit::request_headers;
use futures::FutureExt;
use prometheus_client::metrics::counter::Counter;
use prometheus_client::metrics::family::Family;
use prometheus_client::registry::Registry;
use tonic::Status;
use tonic::codegen::http::HeaderMap;

use super::review_queues::ReviewQueues;
use super::token_review::{MAX_TOKEN_BYTES, ReviewToken, TokenOwner, TokenReviewError};
use crate::config::AccountName;

/// How often the token of an open stream is verified again. A stream outlives a revoked token by
/// at most this time.
pub const REVIEW_INTERVAL: Duration = Duration::from_secs(600);

/// Why a request was denied. The metric label `reason`.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
pub enum CallRefusal {
    /// The request carries no well-formed token.
    NoToken,
    /// The token is invalid.
    InvalidToken,
    /// The token has expired.
    ExpiredToken,
    /// The account of the token has no access.
    OtherAccount,
    /// The token could not be verified.
    ReviewUnavailable,
}

impl CallRefusal {
    /// All reasons.
    pub const ALL: [Self; 5] = [
        Self::NoToken,
        Self::InvalidToken,
        Self::ExpiredToken,
        Self::OtherAccount,
        Self::ReviewUnavailable,
    ];

    /// The label value.
    pub const fn label(self) -> &'static str {
        match self {
            Self::NoToken => "no_token",
            Self::InvalidToken => "bad_token",
            Self::ExpiredToken => "expired_token",
            Self::OtherAccount => "other_account",
            Self::ReviewUnavailable => "not_judged",
        }
    }

    /// The response to the client.
    fn status(self) -> Status {
        match self {
            Self::NoToken => Status::unauthenticated(
                "a service-account token is required: authorization: Bearer",
            ),
            Self::InvalidToken => Status::unauthenticated("the token is not accepted"),
            Self::ExpiredToken => Status::unauthenticated("the token has expired"),
            Self::OtherAccount => Status::permission_denied("this service account has no access"),
            Self::ReviewUnavailable => {
                Status::unavailable("the token cannot be verified now; retry later")
            }
        }
    }
}

/// Authorizes requests. Clones share the metrics.
#[derive(Clone)]
pub struct CallAuthorizer {
    reviewer: Arc<dyn ReviewToken>,
    /// `None` if the address of a request is not that of its client.
    queues: Option<Arc<ReviewQueues>>,
    /// `None`: all service accounts.
    accounts: Option<Arc<BTreeSet<AccountName>>>,
    refused: Family<[(&'static str, &'static str); 1], Counter>,
}

/// An authorized request. Keeps the token, to verify it again while a stream is open.
#[derive(Clone)]
pub struct AuthorizedCall {
    authorizer: CallAuthorizer,
    token: Arc<str>,
    owner: TokenOwner,
}

impl CallAuthorizer {
    /// Gives access to `accounts`. Registers the metric `gateway_calls_refused`.
    pub fn new(
        reviewer: Arc<dyn ReviewToken>,
        accounts: BTreeSet<AccountName>,
        registry: &mut Registry,
    ) -> Self {
        let refused = Family::<[(&'static str, &'static str); 1], Counter>::default();
        for reason in CallRefusal::ALL {
            drop(refused.get_or_create(&[("reason", reason.label())]));
        }

        registry.register(
            "gateway_calls_refused",
            "East-west gateway requests over TLS that were denied because of their token, by reason",
            refused.clone(),
        );

        Self {
            reviewer,
            queues: Some(Arc::default()),
            accounts: Some(Arc::new(accounts)),
            refused,
        }
    }

    /// Gives access to all service accounts of the cluster. The metric is shared.
    #[must_use]
    pub fn for_all_accounts(&self) -> Self {
        Self {
            accounts: None,
            ..self.clone()
        }
    }

    /// The same for the tokens of machines, which all connect through the east-west gateways.
    pub(super) fn with_reviewer(&self, reviewer: Arc<dyn ReviewToken>) -> Self {
        Self {
            reviewer,
            queues: None,
            ..self.for_all_accounts()
        }
    }

    /// The number of requests denied for `reason`.
    pub fn refusals(&self, reason: CallRefusal) -> u64 {
        self.refused
            .get_or_create(&[("reason", reason.label())])
            .get()
    }

    /// Verifies the token in the headers of a request.
    pub(super) async fn authorize(
        &self,
        headers: &HeaderMap,
        source: Option<IpAddr>,
    ) -> Result<AuthorizedCall, Status> {
        let token = bearer_token(headers).ok_or_else(|| self.refuse(CallRefusal::NoToken))?;
        let verified = match self.queues.as_ref().zip(source) {
            Some((queues, source)) => queues.run(source, self.verify(token)).await,
            None => self.verify(token).await,
        };
        let owner = verified.map_err(|reason| self.refuse(reason))?;

        Ok(AuthorizedCall {
            authorizer: self.clone(),
            token: token.into(),
            owner,
        })
    }

    fn refuse(&self, reason: CallRefusal) -> Status {
        self.refused
            .get_or_create(&[("reason", reason.label())])
            .inc();
        reason.status()
    }

    async fn verify(&self, token: &str) -> Result<TokenOwner, CallRefusal> {
        match self.reviewer.review(token).await {
            Ok(owner)
                if self
                    .accounts
                    .as_ref()
                    .is_none_or(|all| all.contains(&owner.account)) =>
            {
                Ok(owner)
            }
            Ok(TokenOwner { account, .. }) => {
                tracing::warn!(%account, "denied an east-west gateway request: the service account has no access");
                Err(CallRefusal::OtherAccount)
            }
            Err(TokenReviewError::Expired) => Err(CallRefusal::ExpiredToken),
            Err(error @ TokenReviewError::Invalid(_)) => {
                tracing::debug!(error = %chain(&error), "denied an east-west gateway request");
                Err(CallRefusal::InvalidToken)
            }
            Err(error @ TokenReviewError::Unavailable(_)) => {
                tracing::warn!(error = %chain(&error), "cannot verify the token of a gateway");
                Err(CallRefusal::ReviewUnavailable)
            }
        }
    }
}

impl AuthorizedCall {
    /// The service account, for the xDS server.
    pub(super) fn workload(&self) -> ProxyAccount {
        ProxyAccount {
            namespace: self.owner.account.namespace.clone(),
            service_account: self.owner.account.name.clone(),
            pod: self.owner.pod.clone(),
            revoked: self.clone().revoked().map(drop).boxed().shared(),
        }
    }

    /// Verifies the token every [`REVIEW_INTERVAL`] and returns when it is no longer valid. The
    /// stream continues while the token cannot be verified, so that an outage of the API server
    /// disconnects no gateway.
    pub async fn revoked(self) -> Status {
        loop {
            tokio::time::sleep(REVIEW_INTERVAL).await;
            match self.authorizer.verify(&self.token).await {
                Ok(_) | Err(CallRefusal::ReviewUnavailable) => {}
                // Every stream outlives its token. The client connects again with the next one.
                Err(reason @ CallRefusal::ExpiredToken) => return reason.status(),
                Err(reason) => return self.authorizer.refuse(reason),
            }
        }
    }
}

/// The token of the `authorization` header, or of the header that sidecars use, because Envoy
/// cannot add `Bearer`. `None` unless there is exactly one well-formed token.
fn bearer_token(headers: &HeaderMap) -> Option<&str> {
    request_headers::bearer_token(headers, TOKEN_HEADER)
        .filter(|token| token.len() <= MAX_TOKEN_BYTES)
}

impl fmt::Debug for CallAuthorizer {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("CallAuthorizer")
            .field("accounts", &self.accounts)
            .finish_non_exhaustive()
    }
}

impl fmt::Debug for AuthorizedCall {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("AuthorizedCall").finish_non_exhaustive()
    }
}

#[cfg(test)]
mod tests;
