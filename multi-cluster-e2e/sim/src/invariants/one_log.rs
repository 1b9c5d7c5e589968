//! Every server applies the same entry at the same revision and reaches the same state (Raft's
//! state machine safety, Ongaro and Ousterhout 2014, figure 3). So an applied entry is never
//! replaced.

use federation_model::state::Outcome;
use federation_model::{Batch, Revision, State};

use super::{Property, Violation};
use crate::oracle::History;

/// Compares an applied entry with the log. Returns false if it is the next new one.
pub fn is_known(
    history: &History,
    server: u64,
    revision: Revision,
    batch: Option<&Batch>,
    outcomes: &[Outcome],
    state: &State,
) -> Result<bool, Violation> {
    let Some(entry) = history.log.get(&revision.0) else {
        let next = history
            .log
            .last_key_value()
            .map_or(revision.0, |(last, _)| last + 1);
        if revision.0 == next {
            return Ok(false);
        }

        let what = format!("server {server} applies {revision}, but no server has applied {next}");
        return Err(Violation::of(Property::OneLog, what));
    };

    let differing = if entry.batch.as_ref() != batch {
        "entry"
    } else if entry.outcomes != outcomes {
        "outcome"
    } else if *entry.state != *state {
        "state"
    } else {
        return Ok(true);
    };

    let what = format!(
        "at {revision}, server {server} has another {differing} than server {} had before",
        entry.server
    );
    Err(Violation::of(Property::OneLog, what))
}

/// Checks that an installed snapshot equals the state at its revision.
pub fn snapshot(history: &History, server: u64, state: &State) -> Result<(), Violation> {
    let revision = state.revision();
    match history.log.get(&revision.0) {
        Some(entry) if *entry.state == *state => Ok(()),
        found => {
            let what = if found.is_some() {
                "differs from the log"
            } else {
                "is not in the log"
            };
            let text = format!("the snapshot of {revision} at server {server} {what}");
            Err(Violation::of(Property::OneLog, text))
        }
    }
}
