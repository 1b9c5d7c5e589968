//! Which meaning a resource has where Istio's differs from that of Isthmus.

use std::time::Duration;

use serde::Deserialize;

use crate::{Action, Forward, HeaderChanges, HttpRoutes, PathRewrite, TrafficPolicy};

/// The default root namespace of Istio.
pub const ISTIO_ROOT: &str = "istio-system";
/// Istio's default for `retryOn`.
const RETRY_ON: [&str; 4] = [
    "connect-failure",
    "refused-stream",
    "unavailable",
    "cancelled",
];

/// Selects lookup rules and defaults, which `behavior.rs` names. Decoded resources are the same for
/// both.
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
            let path = match &mut rule.action {
                Action::Forward(forward) => {
                    complete_forward(forward);
                    &mut forward.path
                }
                Action::Redirect(redirect) => &mut redirect.path,
                Action::Respond { .. } => continue,
            };

            if let Some(PathRewrite::Prefix(prefix)) = path {
                *path = Some(PathRewrite::LiteralPrefix(std::mem::take(prefix)));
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
            outliers
                .ejection_time
                .get_or_insert(Duration::from_secs(30));
            outliers.max_ejected_percent.get_or_insert(10);
            outliers.min_healthy_percent.get_or_insert(0);
        }

        policy
    }
}

fn complete_forward(forward: &mut Forward) {
    if let Some(retries) = forward
        .retries
        .as_mut()
        .filter(|retries| retries.on.is_empty())
    {
        retries.on = RETRY_ON.map(String::from).into();
    }

    // Envoy applies the changes of a rule last. In Istio, those of its only destination follow
    // them.
    if let [only] = forward.to.as_slice() {
        remove_overridden(&mut forward.request, &only.request);
        remove_overridden(&mut forward.response, &only.response);
    }
}

fn remove_overridden(changes: &mut HeaderChanges, later: &HeaderChanges) {
    let is_in =
        |headers: &[(String, String)], name: &str| headers.iter().any(|(other, _)| other == name);
    changes.set.retain(|(name, _)| !is_in(&later.set, name));
    changes.add.retain(|(name, _)| !is_in(&later.set, name));
    changes.remove.retain(|name| !is_in(&later.set, name));
}
