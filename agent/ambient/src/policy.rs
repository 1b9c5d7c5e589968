//! The policies of a pod for a proxy that does not read HTTP.

use std::collections::BTreeSet;

use agent_data_plane::sidecars::PortSet;
use agent_policy::{Authorization, Call, Decision, EffectivePolicies, Sent, Verdict};
use federation_model::TrustDomain;
use serde::{Deserialize, Serialize};

use crate::Hop;

/// Allows no connection on which a sidecar could deny a request.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct ConnectionPolicy {
    /// The ports that accept only mTLS.
    pub required: PortSet,
    rules: Authorization,
    /// Whether the rules for requests differ from `rules`.
    has_http_rules: bool,
    /// A RequestAuthentication or RateLimitPolicy. It closes all ports except `tcp_ports`.
    http_policy: Option<String>,
    tcp_ports: BTreeSet<u16>,
}

impl ConnectionPolicy {
    /// `tcp_ports` are those that declare another protocol than HTTP.
    pub fn new(policies: &EffectivePolicies, required: PortSet, tcp_ports: BTreeSet<u16>) -> Self {
        let tokens =
            policies.authentications.first().map(|(name, _)| format!("RequestAuthentication {name}"));
        let limit = policies.rate_limits.first().map(|(name, _)| format!("RateLimitPolicy {name}"));
        Self {
            required,
            rules: policies.tcp.clone(),
            has_http_rules: policies.http != policies.tcp,
            http_policy: tokens.or(limit),
            tcp_ports,
        }
    }

    /// Decides about a connection, whatever the client sends on it. `own` is the local trust domain.
    pub fn decide(&self, own: &TrustDomain, call: Call<'_>, hop: Hop) -> Decision {
        let denied = |reason| Decision { verdict: Verdict::Denied, reason };
        if call.is_plaintext(own) && self.required.contains(call.port.get()) {
            return denied("a PeerAuthentication requires mTLS".to_owned());
        }
        if hop == Hop::ToWaypoint {
            return Decision { verdict: Verdict::Allowed, reason: "the waypoint decides".to_owned() };
        }
        if let Some(policy) = self
            .http_policy
            .as_ref()
            .filter(|_| hop == Hop::Direct && !self.tcp_ports.contains(&call.port.get()))
        {
            return denied(format!("{policy} needs a waypoint or a sidecar"));
        }
        let mut decision = self.rules.decide(own, Call { sent: Sent::Tcp, ..call }, true);
        if decision.verdict == Verdict::Denied && self.has_http_rules && hop == Hop::Direct {
            decision.reason.push_str("; conditions on HTTP requests need a waypoint or a sidecar");
        }
        decision
    }
}
