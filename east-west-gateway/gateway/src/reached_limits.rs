//! The limits for which the gateway has refused connections, for the agent. A client cannot tell
//! them from a failed endpoint, so only this gateway can name the cause.

use std::collections::BTreeSet;
use std::sync::{Arc, Mutex, PoisonError};

use east_west_gateway_route::RefusalReason;

/// The limits since the last report. Clones share them.
#[derive(Debug, Clone, Default)]
pub(crate) struct ReachedLimits(Arc<Mutex<BTreeSet<&'static str>>>);

impl ReachedLimits {
    /// Ignores the reasons that are no limit.
    pub(crate) fn record(&self, reason: RefusalReason) {
        if let Some(limit) = describe(reason) {
            let mut limits = self.0.lock().unwrap_or_else(PoisonError::into_inner);
            limits.insert(limit);
        }
    }

    /// A text for each limit, with the name of the gateway and the next step.
    pub(crate) fn take(&self, gateway: &str) -> Vec<String> {
        let limits = std::mem::take(&mut *self.0.lock().unwrap_or_else(PoisonError::into_inner));
        let texts = limits.iter().map(|limit| format!("{gateway} {limit}"));
        texts.collect()
    }
}

fn describe(reason: RefusalReason) -> Option<&'static str> {
    Some(match reason {
        RefusalReason::TooManyConnections => {
            "is at limits.max_connections, of which one client gets at most 90 %; \
             raise gateway.replicas or gateway.maxConnections"
        }
        RefusalReason::TooManyHandshakes => {
            "is at limits.max_handshakes; restrict its sources, or raise gateway.limits.maxHandshakes"
        }
        RefusalReason::ServiceLimit => {
            "is at limits.service_connections or its rate; raise it in gateway.limits"
        }
        RefusalReason::ClusterLimit => {
            "is at limits.cluster_connections or its rate; raise it in gateway.limits"
        }
        RefusalReason::RelayLimit => {
            "is at limits.relay_connections or its rate; raise it, or name another relay"
        }
        RefusalReason::NoSourcePort => {
            "is at the limit of source ports for one upstream; add gateways or pods"
        }
        RefusalReason::TooManyFiles => {
            "is at the limit of open files; raise it in the container runtime, or add gateways"
        }
        _ => return None,
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_limit_is_reported_once() {
        let limits = ReachedLimits::default();
        limits.record(RefusalReason::Unreachable);
        limits.record(RefusalReason::TooManyFiles);
        limits.record(RefusalReason::TooManyFiles);

        let texts = limits.take("gateway-1");
        assert!(
            matches!(&texts[..], [text] if text.starts_with("gateway-1 is at the limit of open"))
        );
        assert!(limits.take("gateway-1").is_empty());
    }
}
