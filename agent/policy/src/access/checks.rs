//! All checks of a connection to a workload. Node proxies, `isthmus authz check` and the review of
//! open connections evaluate them here, and `agent-xds` compiles them to Envoy's RBAC filters.

use std::collections::BTreeMap;
use std::sync::Arc;

use agent_data_plane::sidecars::PortSet;
use agent_data_plane::{Admission, ServicePortId, Trust};
use federation_model::{ExportScope, TrustDomain};

use super::{Call, Decision, EffectivePolicies, Sent, Verdict};

/// The scope of each exported port.
pub type ExportScopes = BTreeMap<ServicePortId, ExportScope>;

/// The checks of one proxy: mTLS mode, revocations, export scopes, and then the policies `P`.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ConnectionChecks<P = Arc<EffectivePolicies>> {
    /// The trust domains with their revocations.
    pub trust: Arc<Trust>,
    /// The ports that clients of other clusters can request.
    pub exports: Arc<ExportScopes>,
    /// The ports of the workload that accept only mTLS.
    pub mtls_required: PortSet,
    /// The ports that accept only HTTP, because of an [`EffectivePolicies::http_policy`].
    pub http_required: PortSet,
    /// The AuthorizationPolicies, as far as the proxy can enforce them.
    pub policies: P,
}

/// The last stage of [`ConnectionChecks`].
pub trait PolicyStage {
    /// Evaluates the policies. `own` is the local trust domain.
    fn evaluate(&self, own: &TrustDomain, call: Call<'_>) -> Decision;
}

impl PolicyStage for Arc<EffectivePolicies> {
    fn evaluate(&self, own: &TrustDomain, call: Call<'_>) -> Decision {
        self.decide(own, call)
    }
}

impl<P: PolicyStage> ConnectionChecks<P> {
    /// Decides about a connection or request. `service` is the service port that the client has
    /// named.
    pub fn decide(&self, service: Option<&ServicePortId>, call: Call<'_>) -> Decision {
        self.decide_in(service.and_then(|service| self.exports.get(service)), call)
    }

    /// Whether a connection that Envoy has allowed earlier must end. It outlasts the removal of its
    /// pod from the export.
    pub fn denies_open_connection(&self, call: Call<'_>) -> bool {
        let service = self.requested_export(call.connection.server_name.unwrap_or_default());
        let scope = service
            .and_then(|service| self.exports.get(service))
            .unwrap_or(&ExportScope::All);
        let is_trusted = call
            .client
            .is_none_or(|client| self.trust.bundles.contains_key(client.trust_domain()));
        !is_trusted || self.decide_in(Some(scope), call).verdict == Verdict::Denied
    }

    /// The exported port that an SNI names, with or without a subset.
    pub fn requested_export(&self, server_name: &str) -> Option<&ServicePortId> {
        self.exports.keys().find(|id| {
            let (start, end) = id.sni_affixes();
            server_name.starts_with(&start) && server_name.ends_with(&end)
        })
    }

    fn decide_in(&self, scope: Option<&ExportScope>, call: Call<'_>) -> Decision {
        if matches!(call.sent, Sent::Tcp) && self.http_required.contains(call.port.get()) {
            return Decision {
                verdict: Verdict::Denied,
                reason: "a RequestAuthentication or RateLimitPolicy admits only HTTP, unless a \
                         Service declares the port as TCP"
                    .to_owned(),
            };
        }

        let requires_mtls = self.mtls_required.contains(call.port.get());

        match self.trust.admit(Admission {
            client: call.client,
            serial: call.connection.serial,
            scope,
            requires_mtls,
        }) {
            Ok(()) => self.policies.evaluate(&self.trust.trust_domain, call),
            Err(denial) => Decision {
                verdict: Verdict::Denied,
                reason: denial.to_string(),
            },
        }
    }
}
