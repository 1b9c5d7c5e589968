//! An operator that reads the whole catalog of a server.

use federation_model::Revision;
use multi_cluster_e2e_history::{Event, Viewer, WatcherName};

use super::recorded_view::RecordedView;
use crate::recorder::Recorder;
use crate::servers::Servers;

/// The name under which the catalog of a server is recorded. Its revisions must not decrease
/// either.
pub fn watcher_name(server: u64) -> WatcherName {
    WatcherName(format!("operator of server {server}"))
}

/// Reads the catalog of a server without its proxy. Records it as a snapshot if it has reached
/// `revision`. Returns the revision that the server has reached.
///
/// # Errors
/// If the server does not answer.
pub async fn read(
    servers: &Servers,
    server: u64,
    revision: Revision,
    recorder: &Recorder,
) -> anyhow::Result<Revision> {
    let view = servers
        .operator(&[servers.addresses_of(server)?.api.real])?
        .catalog(None)
        .await?
        .view;

    if view.revision >= revision {
        let watcher = watcher_name(server);
        let mut events = vec![
            Event::Connected {
                watcher: watcher.clone(),
                viewer: Viewer::Operator,
                server: format!("server {server}"),
            },
            Event::SnapshotBegan {
                watcher: watcher.clone(),
            },
        ];

        events.extend(RecordedView::default().upserts(&RecordedView::of(&view), &watcher));
        events.push(Event::SnapshotEnded {
            watcher,
            revision: view.revision,
        });
        recorder.watched(events);
    }

    Ok(view.revision)
}
