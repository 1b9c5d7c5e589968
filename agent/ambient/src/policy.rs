//! The policies of a pod for a proxy that does not read HTTP.

use std::collections::BTreeSet;
use std::sync::Arc;

use agent_data_plane::sidecars::PortSet;
use agent_policy::{Authorization, Call, Decision, EffectivePolicies, PolicyStage, Sent, Verdict};
use federation_model::TrustDomain;
use serde::{Deserialize, Serialize};

use crate::Hop;

/// Allows no connection on which a sidecar could deny a request.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct ConnectionPolicy {
    /// The ports that accept only mTLS.
    pub required: PortSet,
    pub(crate) rules: Arc<Authorization>,
    /// Whether the rules for requests differ from `rules`.
    has_http_rules: bool,
    /// A RequestAuthentication or RateLimitPolicy. It closes all ports except `tcp_ports`.
    http_policy: Option<String>,
    tcp_ports: BTreeSet<u16>,
}

impl ConnectionPolicy {
    /// `tcp_ports` are those that declare another protocol than HTTP.
    pub fn new(policies: &EffectivePolicies, required: PortSet, tcp_ports: BTreeSet<u16>) -> Self {
        let tokens = policies
            .authentications
            .first()
            .map(|(name, _)| format!("RequestAuthentication {name}"));
        let limit = policies
            .rate_limits
            .first()
            .map(|(name, _)| format!("RateLimitPolicy {name}"));

        Self {
            required,
            rules: policies.tcp.clone(),
            has_http_rules: policies.http != policies.tcp,
            http_policy: tokens.or(limit),
            tcp_ports,
        }
    }
}

/// Decides about a connection that takes one hop, whatever the client sends on it.
pub(crate) struct AtHop<'a>(pub(crate) &'a ConnectionPolicy, pub(crate) Hop);

impl PolicyStage for AtHop<'_> {
    fn evaluate(&self, own: &TrustDomain, call: Call<'_>) -> Decision {
        let Self(policy, hop) = *self;
        if hop == Hop::ToWaypoint {
            return Decision {
                verdict: Verdict::Allowed,
                reason: "the waypoint decides".to_owned(),
            };
        }

        if let Some(name) = &policy.http_policy
            && hop == Hop::Direct
            && !policy.tcp_ports.contains(&call.port.get())
        {
            return Decision {
                verdict: Verdict::Denied,
                reason: format!("{name} needs a waypoint or a sidecar"),
            };
        }

        let mut decision = policy.rules.decide(
            own,
            Call {
                sent: Sent::Tcp,
                ..call
            },
        );

        if decision.verdict == Verdict::Denied && policy.has_http_rules && hop == Hop::Direct {
            decision
                .reason
                .push_str("; conditions on HTTP requests need a waypoint or a sidecar");
        }

        decision
    }
}
