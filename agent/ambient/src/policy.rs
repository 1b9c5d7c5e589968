//! The policies of a pod for a proxy that does not read HTTP.

use std::collections::BTreeSet;
use std::net::IpAddr;
use std::num::NonZeroU16;
use std::ops::RangeInclusive;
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
        Self {
            required,
            rules: policies.tcp.clone(),
            has_http_rules: policies.http != policies.tcp,
            http_policy: policies.http_policy(),
            tcp_ports,
        }
    }

    /// Whether it admits all clients on all ports.
    pub fn is_open(&self) -> bool {
        self.required == PortSet::default()
            && self.http_policy.is_none()
            && !self.rules.is_enforced()
    }

    /// The addresses that may send datagrams to each port that the rules name, and then to all other
    /// ports. A datagram counts as a plaintext connection. Empty without AuthorizationPolicies.
    pub fn datagram_sources(
        &self,
        own: &TrustDomain,
    ) -> Vec<(Option<NonZeroU16>, Vec<RangeInclusive<IpAddr>>)> {
        if !self.rules.is_enforced() {
            return Vec::new();
        }

        let named = self.rules.named_ports();
        let mut sources = Vec::new();
        for port in &named {
            sources.push((Some(*port), self.rules.plaintext_sources(own, *port)));
        }

        let mut all = (1..=u16::MAX).filter_map(NonZeroU16::new);
        if let Some(other) = all.find(|port| !named.contains(port)) {
            sources.push((None, self.rules.plaintext_sources(own, other)));
        }
        sources
    }

    /// Whether a policy about requests closes the port to all other protocols.
    pub fn accepts_only_http(&self, port: u16) -> bool {
        self.http_policy.is_some() && !self.tcp_ports.contains(&port)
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
            && policy.accepts_only_http(call.port.get())
        {
            let reason = match hop {
                Hop::Direct => format!("{name} needs a waypoint or a sidecar"),
                _ => format!("{name} admits only HTTP, unless a Service declares the port as TCP"),
            };
            return Decision {
                verdict: Verdict::Denied,
                reason,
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
