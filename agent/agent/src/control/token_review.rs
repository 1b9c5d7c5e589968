//! The interface for verifying service-account tokens. On Kubernetes, the API server verifies them.

use std::error::Error;
use std::fmt;

use futures::future::BoxFuture;

use crate::config::AccountName;

/// Maximum length of a token, in bytes. Kubernetes tokens have about 1 KiB.
pub const MAX_TOKEN_BYTES: usize = 16 * 1024;

/// Verifies service-account tokens. The implementation checks the audience and caches results: it
/// is called for every gateway call.
pub trait ReviewToken: fmt::Debug + Send + Sync + 'static {
    /// Returns the account of a valid token. `token` has 1 to [`MAX_TOKEN_BYTES`] bytes and must
    /// not be logged.
    fn review<'a>(&'a self, token: &'a str) -> BoxFuture<'a, Result<TokenOwner, TokenReviewError>>;
}

/// What a valid token proves.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct TokenOwner {
    /// The service account.
    pub account: AccountName,
    /// The pod that the token is bound to.
    pub pod: Option<String>,
}

/// A token was not accepted. The error never contains the token.
#[derive(Debug, thiserror::Error)]
pub enum TokenReviewError {
    /// The lifetime of the token has ended.
    #[error("token has expired")]
    Expired,
    /// The token is malformed, has another audience, or does not belong to a service account.
    #[error("token is invalid")]
    Invalid(#[source] Box<dyn Error + Send + Sync>),
    /// The token could not be verified; a retry may succeed.
    #[error("token cannot be verified")]
    Unavailable(#[source] Box<dyn Error + Send + Sync>),
}
