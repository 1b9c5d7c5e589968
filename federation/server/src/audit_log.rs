//! Writes the audit records of operators, joins and trust changes to the server's log, so that a
//! log collector can keep them.
//!
//! Each record is one line of JSON on standard error. The lines bypass `tracing`, because neither
//! the log format nor the log level may affect them.

use std::io::Write;
use std::time::Duration;

use federation_kit::drain::DrainWatcher;
use federation_model::audit::{Access, Actor, Change, Record};
use federation_model::{Command, Revision, State};
use federation_raft::Node;
use serde_json::json;

use crate::command_set;

/// A starting server repeats the records of this period, because it may have stopped between
/// applying and writing one.
const REPEATED_MS: u64 = 60_000;
/// How long a login waits for its record.
const COMMIT_TIMEOUT: Duration = Duration::from_secs(3);

/// Writes each record that this server applies, until the drain.
pub(crate) async fn follow(node: Node, drain: DrainWatcher) {
    let mut applied = node.applied();

    let mut written = node.read(|state, _| last_written(state));
    loop {
        let (lines, last) = node.read(|state, _| {
            let records = state
                .audit()
                .after(written)
                .filter(|record| record.is_security_relevant());
            (
                records.map(format_line).collect::<String>(),
                state.audit().last(),
            )
        });
        written = last;
        // Without standard error, there is no place to report the failure.
        let _ = std::io::stderr().write_all(lines.as_bytes());

        tokio::select! {
            changed = applied.changed() => if changed.is_err() { return },
            () = drain.wait() => return,
        }
    }
}

/// Records a login or a denied call. If the catalog cannot take the record in time, only the log of
/// this server gets it, with the number 0.
pub(crate) async fn record_access(node: Node, actor: Actor, access: Access) {
    if command_set::allows_writes(&node) {
        let command = Command::RecordAccess {
            actor: actor.clone(),
            access: access.clone(),
        };
        if let Ok(Ok(_)) = tokio::time::timeout(COMMIT_TIMEOUT, node.propose(vec![command])).await {
            return;
        }
    }

    let record = Record {
        number: 0,
        revision: Revision(0),
        at: node.now(),
        actor,
        change: Change::Access(access),
        values: None,
    };
    let _ = std::io::stderr().write_all(format_line(&record).as_bytes());
}

/// The number of the last record that a starting server does not repeat.
fn last_written(state: &State) -> u64 {
    let is_old = |record: &&Record| state.now().since(record.at) > REPEATED_MS;
    state
        .audit()
        .before(u64::MAX)
        .find(is_old)
        .map_or(0, |record| record.number)
}

fn format_line(record: &Record) -> String {
    let origin = record.origin();
    let values = record.values.as_deref();

    let line = json!({
        "timestamp": record.at.to_rfc3339(),
        "level": "INFO",
        "target": "audit",
        "message": "audit record",
        "number": record.number,
        "revision": record.revision.0,
        "actor": record.actor.name(),
        "action": record.change.action(),
        "subject": record.change.subject(),
        "source": origin.source,
        "via": origin.via,
        "old_value": values.map(|it| &it.old),
        "new_value": values.map(|it| &it.new),
    });

    format!("{line}\n")
}
