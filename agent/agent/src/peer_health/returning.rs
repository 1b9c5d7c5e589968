//! The gateways of a lost region can return before its agent and its pods. The ramp-up then starts
//! again when the agent is back.

use std::collections::{BTreeMap, BTreeSet};

use federation_model::recovery::RampUp;
use federation_model::{ClusterId, FederationView, Link, Recovery, Traffic, UnixMillis};

/// The clusters whose leases have expired.
#[derive(Debug, Default)]
pub(super) struct ReturningAgents(BTreeSet<ClusterId>);

impl ReturningAgents {
    /// A cluster whose link has worked for longer keeps its traffic: only its agent was away.
    pub(super) fn update(
        &mut self,
        links: &mut BTreeMap<ClusterId, Link>,
        view: &FederationView,
        now: UnixMillis,
    ) {
        let expired = view.clusters.values().filter(|it| !it.lease.is_held());
        let before = std::mem::replace(&mut self.0, expired.map(|it| it.id.clone()).collect());

        for cluster in before.difference(&self.0) {
            if let Some(link) = links.get_mut(cluster)
                && link.is_reachable()
                && RampUp::default().allowed_traffic(link.recovery, now).0 != Traffic::ALL
            {
                link.recovery = Recovery::Recovered { since: now };
            }
        }
    }
}
