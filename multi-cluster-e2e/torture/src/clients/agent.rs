//! A cluster's agent: the real client library. Every view that it publishes is recorded.

use std::sync::Arc;

use anyhow::Context;
use federation_client::{
    AgentClient, AgentConfig, AgentHandle, AppliedRevisions, Publication, PublishStatus,
};
use federation_kit::drain::{self, DrainTrigger};
use federation_model::{FederationView, Revision};
use multi_cluster_e2e_history::{Event, Viewer, WatcherName};
use tokio::sync::watch;
use tokio::task::JoinHandle;

use super::member::{Member, TIMING};
use super::recorded_view::RecordedView;
use crate::recorder::Recorder;

/// A running agent. Dropping it ends it without a graceful shutdown.
#[derive(Debug)]
pub struct Agent {
    /// The name under which its views are recorded.
    pub watcher: WatcherName,
    /// The publish status of each export.
    pub publish: watch::Receiver<PublishStatus>,
    /// Its view of the federation.
    pub view: watch::Receiver<Arc<FederationView>>,
    tasks: [JoinHandle<()>; 2],
    _drain: DrainTrigger,
    _applied: watch::Sender<Revision>,
}

impl Agent {
    /// Starts the agent `number` of a cluster, without saved state.
    ///
    /// # Errors
    /// If the client cannot be created.
    pub fn start(
        member: &Member,
        number: u64,
        desired: watch::Receiver<Arc<Publication>>,
        recorder: &Recorder,
    ) -> anyhow::Result<Self> {
        let (applied, applied_seen) = watch::channel(Revision(0));

        let config = AgentConfig {
            servers: member.servers.list.clone(),
            identity: member.identity.clone(),
            bundles: member.bundles.clone(),
            clusterset: member.clusterset.clone(),
            store: None,
            view: FederationView::default(),
            version: env!("CARGO_PKG_VERSION").to_owned(),
            failover_inputs: watch::channel(Arc::default()).1,
            timing: TIMING,
        };

        let (client, handle) = AgentClient::new(
            config,
            desired,
            AppliedRevisions::without_proxies(applied_seen),
        )
        .context("cannot create the federation client")?;

        let publish = handle.publish.clone();
        let view = handle.view.clone();
        let watcher = WatcherName(format!("{} (agent {number})", member.cluster));
        let (drain, drained) = drain::channel();

        let running = tokio::spawn(async move {
            // The client ends only if one of its tasks panics. Then nothing is published any more,
            // which the waiting code detects.
            let _ = client.run(drained).await;
        });

        let recording = tokio::spawn(record_views(
            member.clone(),
            watcher.clone(),
            handle,
            recorder.clone(),
        ));

        Ok(Self {
            watcher,
            publish,
            view,
            tasks: [running, recording],
            _drain: drain,
            _applied: applied,
        })
    }
}

impl Drop for Agent {
    fn drop(&mut self) {
        self.tasks.iter().for_each(JoinHandle::abort);
    }
}

/// Records each complete view. The client updates the view before it reports the revision, so a
/// view read after that report is complete up to that revision.
async fn record_views(
    member: Member,
    watcher: WatcherName,
    mut handle: AgentHandle,
    recorder: Recorder,
) {
    let mut recorded = RecordedView::default();
    let mut server = None;
    let mut last = Revision(0);

    while handle.watch.changed().await.is_ok() {
        let upstream = handle.watch.borrow_and_update().clone();
        let view = Arc::clone(&handle.view.borrow());
        // After a restore, such a view has the agent's own copy of some exports.
        if view.awaits_agents() {
            continue;
        }

        let revision = upstream.revision.max(view.revision);
        let next = RecordedView::of(&view);
        let mut events = Vec::new();

        if upstream.server.is_some() && server != upstream.server {
            server = upstream.server;
            let server = member
                .servers
                .name_of(server.as_deref().unwrap_or_default());

            let viewer = Viewer::Cluster(member.cluster.clone());
            events.push(Event::Connected {
                watcher: watcher.clone(),
                viewer,
                server,
            });
        }

        if server.is_some() && (revision != last || next != recorded) {
            events.extend(recorded.events_to(&next, &watcher, revision));
            recorded = next;
            last = revision;
        }

        recorder.watched(events);
    }
}
