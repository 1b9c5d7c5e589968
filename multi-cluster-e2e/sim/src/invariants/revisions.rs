//! Revisions never decrease: neither those that a server applies between two starts, nor those of
//! the views that an agent receives from any server.

use federation_model::{FederationView, Revision};

use super::{Property, Violation};
use crate::oracle::History;

/// Checks an entry or a snapshot that a server applied.
pub fn applied(
    history: &mut History,
    server: u64,
    start: u64,
    revision: Revision,
) -> Result<(), Violation> {
    let before = history.applied.insert((server, start), revision.0);
    match before {
        Some(before) if before >= revision.0 => {
            let what = format!("server {server} applied {revision} after {before}");
            Err(Violation::of(Property::Revisions, what))
        }
        _ => Ok(()),
    }
}

/// Checks a view that an agent received.
pub fn view(history: &mut History, agent: &str, view: &FederationView) -> Result<(), Violation> {
    let before = history.seen.insert(agent.to_owned(), view.revision.0);
    match before {
        Some(before) if before > view.revision.0 => {
            let what = format!("{agent} saw revision {} after {before}", view.revision);
            Err(Violation::of(Property::Revisions, what))
        }
        _ => Ok(()),
    }
}
