//! A sync point ends the list of a cluster's exports.

use federation_api::federation as wire;
use federation_api::federation::subject::Subject;
use federation_model::state::Outcome;
use federation_model::{Command, ServiceId};
use tonic::Status;

use super::{Item, MAX_REMOVALS, Publish, usage_change};

impl Publish {
    /// Removes the exports of this cluster that the agent did not list.
    pub(super) async fn remove_unlisted(&mut self) -> Result<(), Status> {
        let Some(session) = &self.session else {
            return Ok(());
        };

        self.context.catch_up(self.committed).await?;
        let cluster = &self.cluster;
        let listed = &self.listed;
        let unlisted: Vec<&ServiceId> = self
            .usage
            .services()
            .filter(|service| !listed.contains(*service))
            .collect();

        let removals: Vec<Command> = self.context.node.read(|state, _| {
            let exports = unlisted
                .into_iter()
                .filter_map(|service| state.export(service, cluster));
            exports
                .map(|export| session.remove_export(export.service.clone(), export.generation))
                .collect()
        });

        let item = Item {
            subject: Subject::SyncPoint(wire::SyncPoint {}),
            generation: 0,
        };
        let mut outcome = Ok(());

        for commands in removals.chunks(MAX_REMOVALS) {
            let committed = self.context.propose(commands.to_vec()).await?;
            self.committed = committed.revision;
            commands
                .iter()
                .for_each(|removal| self.versions.forget(removal));

            let applied = commands
                .iter()
                .zip(&committed.outcomes)
                .filter(|(_, outcome)| outcome.is_ok());
            self.usage
                .settle(applied.filter_map(|(command, _)| usage_change(command)));

            let all: Outcome = committed.outcomes.into_iter().collect();
            outcome = outcome.and(all);
        }

        if outcome.is_ok() {
            self.confirm_published().await?;
        }
        self.respond(item, outcome)
    }

    /// After a restore, lets the watchers replace their own copy of the cluster's data.
    async fn confirm_published(&self) -> Result<(), Status> {
        let is_awaited = self.context.node.read(|state, _| {
            state
                .cluster(&self.cluster)
                .is_some_and(|it| it.awaits_agent)
        });
        if is_awaited && let Some(session) = &self.session {
            let command = Command::ConfirmPublished {
                cluster: self.cluster.clone(),
                session: session.number,
            };
            self.context.commit(command).await?;
        }
        Ok(())
    }
}
