//! Verifies the tokens of gateways through the API server.

use agent_kubernetes::tokens::{TokenError, TokenReviewer};
use futures::FutureExt;
use futures::future::BoxFuture;

use crate::config::AccountName;
use crate::control::{ReviewToken, TokenOwner, TokenReviewError};

/// The audience of the projected tokens of gateways.
const AUDIENCE: &str = "isthmus-agent";

/// Uses TokenReview and caches the results for a short time.
#[derive(Debug)]
pub(crate) struct ApiServerReviewer(pub(crate) TokenReviewer);

impl ReviewToken for ApiServerReviewer {
    fn review<'a>(&'a self, token: &'a str) -> BoxFuture<'a, Result<TokenOwner, TokenReviewError>> {
        async move {
            let account = self
                .0
                .review(token, AUDIENCE)
                .await
                .map_err(to_review_error)?;

            let namespace = account
                .namespace
                .parse()
                .map_err(|error| TokenReviewError::Invalid(Box::new(error)))?;

            Ok(TokenOwner {
                account: AccountName {
                    namespace,
                    name: account.name,
                },
                pod: account.pod,
            })
        }
        .boxed()
    }
}

fn to_review_error(error: TokenError) -> TokenReviewError {
    match &error {
        TokenError::Unavailable(_) => TokenReviewError::Unavailable(Box::new(error)),
        TokenError::Expired => TokenReviewError::Expired,
        TokenError::Size { .. }
        | TokenError::Refused(_)
        | TokenError::Audience(_)
        | TokenError::NotAServiceAccount => TokenReviewError::Invalid(Box::new(error)),
    }
}
