//! Restores a backup that an operator has put into the empty data directory of each new server.
//!
//! Every server creates the same snapshot from it, at the same index, as if earlier log entries had
//! been purged. Then the servers elect a leader as usual. Their addresses come from the
//! configuration. The index is higher than any that the previous servers can have reached, see
//! `federation_model::backup`.

use std::collections::BTreeMap;
use std::path::Path;

use federation_kit::files::{read_bounded, sync_parent};
use federation_model::backup::{Backup, MAX_BYTES, RESTORE_FILE};
use federation_model::{ServerId, TrustDomain};
use openraft::{CommittedLeaderId, Membership};

use super::db::Db;
use super::error::StoreError;
use super::log::{PURGED, VOTE};
use super::snapshot::{SnapshotBody, SnapshotStore};
use crate::types::{LogId, Member, MemberRecord, SnapshotMeta, StoredMembership, Vote, node_id};

/// The backup's file name after it was restored.
const DONE: &str = "restored.backup";

/// Reads the backup in `dir`, if there is one.
pub(super) fn find(dir: &Path, clusterset: &TrustDomain) -> Result<Option<Backup>, StoreError> {
    let path = dir.join(RESTORE_FILE);
    let refused = |problem: String| StoreError::Backup {
        path: path.clone(),
        problem,
    };

    let bytes = match read_bounded(&path, MAX_BYTES) {
        Ok(bytes) => bytes,
        Err(error) if error.kind() == std::io::ErrorKind::NotFound => return Ok(None),
        Err(error) => return Err(refused(federation_kit::exit::chain(&error).to_string())),
    };

    let backup = Backup::from_bytes(&bytes)
        .map_err(|error| refused(format!("it {}", federation_kit::exit::chain(&error))))?;
    if &backup.header.clusterset != clusterset {
        return Err(refused(format!(
            "it is a backup of clusterset {}",
            backup.header.clusterset
        )));
    }

    Ok(Some(backup))
}

/// Initializes an empty store from `backup` and renames the file. If the server crashes before
/// that, the next start repeats it.
pub(super) fn restore(
    dir: &Path,
    db: &Db,
    backup: Backup,
    members: &BTreeMap<ServerId, Member>,
) -> Result<(), StoreError> {
    let file = dir.join(RESTORE_FILE);
    let at = backup.header.at;
    let state = backup.into_restored();
    let last = LogId::new(CommittedLeaderId::new(0, 0), state.revision().0);
    let snapshots = SnapshotStore::new(db.clone());
    let purged: Option<LogId> = db.get(PURGED)?;
    let untouched = db.get::<Vote>(VOTE)?.is_none() && db.last_entry()?.is_none();
    let no_other_snapshot = snapshots.last_log_id()?.is_none_or(|found| found == last);
    if !(untouched && no_other_snapshot && purged.is_none_or(|purged| purged == last)) {
        let problem =
            "the data directory already has a log, and a backup needs an empty one".to_owned();
        return Err(StoreError::Backup {
            path: file,
            problem,
        });
    }

    let voters = members.keys().map(|id| node_id(*id)).collect();
    let nodes: BTreeMap<u64, MemberRecord> = members
        .iter()
        .map(|(id, member)| (node_id(*id), MemberRecord::initial(member.clone(), None)))
        .collect();
    let meta = SnapshotMeta {
        last_log_id: Some(last),
        last_membership: StoredMembership::new(Some(last), Membership::new(vec![voters], nodes)),
        snapshot_id: format!("restored-{}", last.index),
    };
    snapshots.write(
        &meta,
        &SnapshotBody {
            state,
            at,
            tail: None,
        }
        .encode()?,
    )?;
    db.put(PURGED, &last)?;
    db.flush_now("restoring a backup")?;
    // If a power failure undid the renaming, the server would find a backup beside a log and not
    // start.
    std::fs::rename(&file, dir.join(DONE))
        .and_then(|()| sync_parent(&file))
        .map_err(|source| StoreError::File {
            path: file,
            doing: "renamed",
            source,
        })?;
    tracing::info!(revision = last.index, "restored the catalog from a backup");
    Ok(())
}
