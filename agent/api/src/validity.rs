//! The validity period of a proxy's certificate, in its reports.

use federation_model::Lifetime;

use crate::gateway::Validity;

impl From<Lifetime> for Validity {
    fn from(from: Lifetime) -> Self {
        Self {
            not_before_unix_seconds: from.not_before,
            not_after_unix_seconds: from.not_after,
        }
    }
}

impl From<Validity> for Lifetime {
    fn from(from: Validity) -> Self {
        Self {
            not_before: from.not_before_unix_seconds,
            not_after: from.not_after_unix_seconds,
        }
    }
}
