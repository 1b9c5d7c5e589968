//! Starts the tasks that issue certificates and rotate the cluster's CA.

use std::collections::BTreeSet;
use std::sync::Arc;

use federation_kit::daemon::Process;
use federation_model::bundle::CaCertificate;
use federation_model::{CertificateKind, FederationView, Revision};
use tokio::sync::watch;

use super::shared::Shared;
use crate::ca::trust_rollout::{ClusterConfirmation, RolloutWatcher, TrustRolloutTracker};
use crate::ca::{CaManager, CaReplication};
use crate::replicas::tasks::Replicas;
use crate::status::StatusPage;
use crate::storage::identity_mirror::IdentityMirror;

/// The rollout of trust bundles to the gateways and proxies of this replica.
pub(super) struct Rollout {
    /// The revision whose bundles all of them have applied.
    pub(super) trusted: watch::Receiver<Revision>,
    /// The gateways and proxies that delay a CA rotation.
    pub(super) delaying: watch::Receiver<BTreeSet<String>>,
}

impl Rollout {
    pub(super) fn start(
        tracker: &TrustRolloutTracker,
        status: &StatusPage,
        Process { tasks, drain, .. }: &Process,
    ) -> Self {
        let (confirmed, trusted) = watch::channel(Revision(0));
        let (delaying, delaying_seen) = watch::channel(BTreeSet::new());

        let watcher = RolloutWatcher {
            gateways: status.gateways.clone(),
            proxies: status.xds.clone(),
            confirmed,
            delaying,
        };
        tasks.spawn(
            "trust rollout",
            watcher.run(tracker.target(), drain.clone()),
        );

        Self {
            trusted,
            delaying: delaying_seen,
        }
    }
}

impl Shared {
    /// Returns the revision whose trust bundles the whole cluster has applied.
    pub(super) fn start_trust_confirmation(
        &self,
        trusted: watch::Receiver<Revision>,
        distributed_cas: Option<watch::Receiver<Vec<CaCertificate>>>,
        replicas: Option<Replicas>,
        process: &Process,
    ) -> watch::Receiver<Revision> {
        let confirmation = ClusterConfirmation {
            own: trusted,
            trust: self.trust.clone(),
            distributed_cas,
            replicas,
            confirmed: watch::Sender::default(),
        };
        let confirmed = confirmation.confirmed.subscribe();

        self.leadership
            .spawn_writer(process, "trust confirmation", move |_| {
                confirmation.clone().run()
            });
        confirmed
    }

    pub(super) fn start_workload_certificates(&self, Process { tasks, drain, .. }: &Process) {
        for workload in self.config.workloads.iter().cloned() {
            let issuer = Arc::clone(&self.issuer) as _;
            let (written, lifetime) = watch::channel(None);
            self.certificates
                .add(CertificateKind::WorkloadFile, move || *lifetime.borrow());

            tasks.spawn(
                "workload certificate",
                workload.maintain_files(issuer, self.trust.clone(), written, drain.clone()),
            );
        }
    }

    /// `mirror` is set if the agent has replicas.
    pub(super) fn start_ca_manager(
        &self,
        manager: CaManager,
        mirror: Option<IdentityMirror>,
        view: watch::Receiver<Arc<FederationView>>,
        Process { tasks, drain, .. }: &Process,
    ) {
        let replication = CaReplication {
            role: self.leadership.role.subscribe(),
            mirror,
            may_publish: self.leadership.may_publish.clone(),
        };
        tasks.spawn("CA manager", manager.run(view, replication, drain.clone()));
    }
}
