//! Which meaning a resource has where Istio's differs from that of Isthmus.

use std::time::Duration;

use serde::Deserialize;

use crate::{Action, HttpRoutes, PathRewrite, TrafficPolicy};

/// The default root namespace of Istio.
pub const ISTIO_ROOT: &str = "istio-system";
/// Istio's default for `retryOn`.
const RETRY_ON: [&str; 4] = ["connect-failure", "refused-stream", "unavailable", "cancelled"];

/// Selects lookup rules and defaults. Decoded resources are the same for both.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum Semantics {
    /// A namespace cannot change the traffic of other namespaces to services that it does not own.
    #[default]
    Isthmus,
    /// As in Istio.
    Istio,
}

impl Semantics {
    /// Whether it is [`Self::Istio`].
    pub fn is_istio(self) -> bool {
        self == Self::Istio
    }

    /// Completes the rules of a VirtualService.
    pub fn complete_routes(self, mut routes: HttpRoutes) -> HttpRoutes {
        if !self.is_istio() {
            return routes;
        }
        for rule in &mut routes.rules {
            let Action::Forward(forward) = &mut rule.action else { continue };
            if let Some(PathRewrite::Prefix(prefix)) = &forward.path {
                forward.path = Some(PathRewrite::LiteralPrefix(prefix.clone()));
            }
            if let Some(retries) = forward.retries.as_mut().filter(|retries| retries.on.is_empty()) {
                retries.on = RETRY_ON.map(String::from).into();
            }
        }
        routes
    }

    /// Completes the settings of a DestinationRule.
    pub fn complete_policy(self, mut policy: TrafficPolicy) -> TrafficPolicy {
        if self.is_istio()
            && let Some(outliers) = &mut policy.outliers
        {
            outliers.server_errors.get_or_insert(5);
            outliers.interval.get_or_insert(Duration::from_secs(10));
            outliers.ejection_time.get_or_insert(Duration::from_secs(30));
            outliers.max_ejected_percent.get_or_insert(10);
            outliers.min_healthy_percent.get_or_insert(0);
        }
        policy
    }
}
