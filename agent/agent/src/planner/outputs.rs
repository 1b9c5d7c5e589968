//! Passes a plan to the parts of the agent that apply it.

use std::sync::Arc;

use agent_dns::SharedTable;
use agent_imports::DesiredState;
use agent_xds::ConfigSender;
use federation_model::{FederationView, Revision};
use federation_trust::LocalCa;
use tokio::sync::watch;

use crate::ca::ClusterTrust;
use crate::ca::trust_rollout::{TrustRolloutTracker, is_rotation_in_progress};
use crate::load::Loads;

#[derive(Debug)]
pub(crate) struct Outputs {
    /// To the measurement of the demand.
    pub(crate) loads: Loads,
    /// To the DNS server.
    pub(crate) dns: SharedTable,
    /// To gateways and Envoys.
    pub(crate) data_plane: ConfigSender,
    /// To the issuer of local certificates.
    pub(crate) issuer: Arc<LocalCa>,
    /// To the confirmation of CA rotations.
    pub(crate) trust_rollout: TrustRolloutTracker,
    /// To the federation: the applied revision.
    pub(crate) applied: watch::Sender<Revision>,
}

impl Outputs {
    /// `desired` is the plan for `view` and `trust`.
    pub(super) fn apply(
        &mut self,
        desired: DesiredState,
        view: &FederationView,
        trust: &Arc<ClusterTrust>,
    ) {
        self.loads.set_capacities(desired.capacities);

        let bundles = if is_rotation_in_progress(view) {
            Some(desired.clusterset.trust.bundles.clone())
        } else {
            None
        };

        let sequence = self.data_plane.set(desired.clusterset);
        self.trust_rollout
            .plan_applied(view, trust, bundles, sequence);
        self.dns.set(desired.dns);
        self.applied.send_replace(view.revision);
    }
}
