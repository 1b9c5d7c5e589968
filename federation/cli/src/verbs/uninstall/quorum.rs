//! Whether a federation server can be removed. Pure.

use crate::failure::Failure;
use crate::setup::{abbreviate, problem};
use crate::verbs::status::{ServerRow, ServerState};

/// Without server `id`, the other clusters must have a majority of running servers.
pub(super) fn check_quorum(
    id: u64,
    servers: &[ServerRow],
    other_clusters: &[String],
) -> Result<(), Failure> {
    let voters: Vec<&ServerRow> = servers
        .iter()
        .filter(|server| server.id != id && server.role != "learner")
        .collect();
    let running = voters
        .iter()
        .filter(|server| matches!(server.state, ServerState::Up(_)))
        .count();

    match (voters.len(), other_clusters) {
        (0, []) => Ok(()),
        (0, _) => Err(problem(
            format!(
                "this cluster runs the only federation server for {}",
                abbreviate(other_clusters)
            ),
            "uninstall the other clusters first, or give one of them a server: isthmus join --context CONTEXT --with-server",
        )),
        (voters, _) if running * 2 <= voters => Err(problem(
            format!(
                "without server {id}, only {running} of {voters} federation servers would run, which is no quorum"
            ),
            "start the other servers, or remove them: isthmus members",
        )),
        _ => Ok(()),
    }
}

#[cfg(test)]
mod tests {
    use federation_api::federation::StatusResponse;

    use super::*;

    #[test]
    fn server_is_removed_only_if_the_others_have_a_quorum() {
        let is_allowed = |states: &str, other_clusters: &[String]| {
            let row = |(id, state)| ServerRow {
                id,
                role: if state == 'l' { "learner" } else { "follower" },
                api: String::new(),
                state: if state == '-' {
                    ServerState::Unreachable(String::new())
                } else {
                    ServerState::Up(StatusResponse::default().into())
                },
            };

            check_quorum(
                1,
                &(1..).zip(states.chars()).map(row).collect::<Vec<_>>(),
                other_clusters,
            )
            .is_ok()
        };

        assert!(is_allowed("+", &[]));

        let found = ["+", "+l", "+-", "++-", "++", "+++", "-++", "++++-"]
            .map(|states| is_allowed(states, &["west".to_owned()]));
        assert_eq!(found, [false, false, false, false, true, true, true, true]);
    }
}
