//! Acknowledged changes are in the log and were accepted, at the acknowledged revision or earlier:
//! changes of one request may be committed separately and are acknowledged with the last. An export
//! may also be in the catalog already. The property one-log ensures that entries stay in the log.

use federation_model::{ClusterId, Command, Generation, Revision, ServiceId, TokenHash};

use super::{Property, Violation};
use crate::oracle::History;

/// Checks an acknowledgement that an agent received for this generation of an export or of its
/// removal.
pub fn export(
    history: &mut History,
    cluster: &ClusterId,
    service: &ServiceId,
    generation: Generation,
    revision: Revision,
) -> Result<(), Violation> {
    let text = format!("generation {generation} of {service} in {cluster}");
    let entry = history.log.get(&revision.0);
    let stored = entry.and_then(|entry| entry.state.export(service, cluster));
    if stored.is_some_and(|export| export.generation == generation) {
        history.acknowledged.insert(revision.0, text);
        return Ok(());
    }

    committed(history, revision, text, |command| match command {
        Command::RemoveExport {
            cluster: owner,
            service: removed,
            generation: given,
            ..
        } => owner == cluster && removed == service && *given == generation,
        _ => command.export().is_some_and(|export| {
            &export.cluster == cluster
                && &export.service == service
                && export.generation == generation
        }),
    })
}

/// Checks an acknowledgement that an operator received for a token.
pub fn token(history: &mut History, token: TokenHash, revision: Revision) -> Result<(), Violation> {
    committed(
        history,
        revision,
        format!("the token at {revision}"),
        |command| matches!(command, Command::CreateToken { hash, .. } if *hash == token),
    )
}

fn committed(
    history: &mut History,
    revision: Revision,
    text: String,
    matches: impl Fn(&Command) -> bool,
) -> Result<(), Violation> {
    let accepted = history.log.range(..=revision.0).rev().any(|(_, entry)| {
        let commands = entry.batch.iter().flat_map(|batch| &batch.commands);
        commands
            .zip(&entry.outcomes)
            .any(|(command, outcome)| outcome.is_ok() && matches(command))
    });
    if !accepted {
        let what = format!("{text} was acknowledged, but no revision up to {revision} contains it");
        return Err(Violation::of(Property::Acknowledged, what));
    }

    history.acknowledged.insert(revision.0, text);
    Ok(())
}

/// Checks that no acknowledged revision is after `last`, the end of the log on all servers.
pub fn all_present(history: &History, last: Revision) -> Result<(), Violation> {
    match history.acknowledged.last_key_value() {
        Some((revision, text)) if *revision > last.0 => {
            let what = format!("{text} was acknowledged at {revision}, but the log ends at {last}");
            Err(Violation::of(Property::Acknowledged, what))
        }
        _ => Ok(()),
    }
}
