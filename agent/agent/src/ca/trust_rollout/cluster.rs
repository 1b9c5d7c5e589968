//! Confirms a step of a CA rotation for the whole cluster: for all replicas, and for the CA files
//! of its pods.

use std::sync::Arc;

use federation_kit::channel::{send_if_changed, wait_until};
use federation_model::Revision;
use federation_model::bundle::CaCertificate;
use federation_model::rotation::Step;
use tokio::sync::watch;
use tokio::time::sleep;

use super::CHECK_INTERVAL;
use crate::ca::ClusterTrust;
use crate::replicas::followers::FAILOVER_TIME;
use crate::replicas::tasks::Replicas;

/// The task of the leader.
#[derive(Debug, Clone)]
pub(crate) struct ClusterConfirmation {
    /// The revision that the gateways and proxies of this replica have applied.
    pub(crate) own: watch::Receiver<Revision>,
    pub(crate) trust: watch::Receiver<Arc<ClusterTrust>>,
    /// The CAs with which pods verify the agent.
    pub(crate) distributed_cas: Option<watch::Receiver<Vec<CaCertificate>>>,
    pub(crate) replicas: Option<Replicas>,
    /// Receives the revision for the servers.
    pub(crate) confirmed: watch::Sender<Revision>,
}

impl ClusterConfirmation {
    /// Runs forever.
    pub(crate) async fn run(mut self) {
        if self.replicas.is_some() {
            // The previous leader may have failed.
            sleep(FAILOVER_TIME).await;
        }

        loop {
            let confirmed = *self.confirmed.borrow();
            wait_until(&mut self.own, |own| *own != confirmed).await;
            if !self
                .applied()
                .is_some_and(|applied| send_if_changed(&self.confirmed, applied))
            {
                sleep(CHECK_INTERVAL).await;
            }
        }
    }

    fn applied(&self) -> Option<Revision> {
        // Read first: the revision of a step implies that `trust` has reached it.
        let own = *self.own.borrow();
        let trust = Arc::clone(&self.trust.borrow());

        // After this step, the agent presents a certificate of the new CA.
        let is_announced = trust
            .rotation
            .is_some_and(|progress| progress.step == Step::Announced);

        let lacks_ca = |files: &watch::Receiver<Vec<CaCertificate>>| {
            trust
                .bundle
                .authorities
                .iter()
                .any(|ca| !files.borrow().contains(ca))
        };
        if is_announced && self.distributed_cas.as_ref().is_some_and(lacks_ca) {
            return None;
        }

        self.replicas
            .as_ref()
            .map_or(Some(own), |replicas| Some(replicas.trusted()?.min(own)))
    }
}
