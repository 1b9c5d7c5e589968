//! Opens the session of a publish stream, and notices a second agent with the same identity.

use std::time::{Duration, Instant};

use federation_model::command::Registration;
use federation_model::{Command, Rejection, State};
use tonic::{Code, Status};

use super::Publish;
use super::request::{Item, Refusal, Session};
use super::versions::Versions;
use crate::limits::{ExportSize, ExportUsage};

/// Attempts to open a session. An attempt fails when another stream takes the session number first.
const MAX_SESSION_ATTEMPTS: usize = 8;
/// How long the stream of an agent may stay open after the agent has opened another one. Dead
/// connections are closed after 19 s.
const SUPERSEDED_GRACE: Duration = Duration::from_secs(20);

impl Publish {
    /// Reports two agents with the same identity: another stream has opened a session since, but
    /// this one stays open. An agent closes its old stream, and a dead connection ends earlier.
    pub(super) fn report_copied_agent(&mut self) {
        let Some(session) = &self.session else { return };
        let is_present = |state: &State| {
            state
                .session(&self.cluster)
                .is_none_or(|present| present.stream == self.stream)
        };

        if self.context.node.read(|state, _| is_present(state)) {
            self.superseded_at = None;
        } else if self
            .superseded_at
            .get_or_insert_with(Instant::now)
            .elapsed()
            >= SUPERSEDED_GRACE
        {
            self.context
                .refused_agents
                .record(&self.cluster, &session.instance, true);
        }
    }

    /// Opens a session, or updates the registration of the open session.
    pub(super) async fn open_session(
        &mut self,
        item: Item,
        registration: Registration,
    ) -> Result<(), Status> {
        let context = &self.context;
        let cluster = &self.cluster;
        let opened = self.session.as_ref().map(|session| session.number);
        let mut session = opened.unwrap_or_else(|| {
            context
                .node
                .read(|state, _| state.session_number(cluster))
                .next()
        });

        for _ in 0..MAX_SESSION_ATTEMPTS {
            let instance = registration.instance.clone();

            // A replacement of the agent takes a session number. So either this check fails, or the
            // proposal is fenced.
            context.check_not_revoked(&self.caller)?;
            context.check_instance(cluster, &instance)?;
            context.adopt_if_unowned(cluster, self.caller.owner).await?;

            if let Err((reason, message)) = context.check_trust_domain(&registration) {
                let refusal = Refusal {
                    reason,
                    message,
                    exceeded: None,
                };
                self.respond_refused(item, refusal);
                return Ok(());
            }

            let command = Command::OpenSession {
                session,
                stream: self.stream,
                registration_seq: self.hello_count,
                registration: registration.clone(),
            };
            let committed = context.propose(vec![command]).await?;
            let outcome = committed.outcomes.into_iter().next().unwrap_or(Ok(()));

            // Another stream was faster, or this server has not applied the present session yet.
            if let Err(Rejection::Fenced { present, .. }) = outcome
                && opened.is_none()
            {
                context.catch_up(committed.revision).await?;
                session = present.next();
                continue;
            }

            if outcome.is_ok() {
                self.committed = committed.revision;
                self.hello_count += 1;
                self.session = Some(Session {
                    cluster: cluster.clone(),
                    instance,
                    number: session,
                });
            }

            self.respond(item, outcome)?;
            if opened.is_none() {
                self.load_usage().await?;
            }
            return Ok(());
        }

        let message = "several publish streams of this cluster compete; retry later";
        Err(context.refuse(Code::Unavailable, "contended", message))
    }

    /// Loads the exports of the cluster once: from now on only this stream changes them.
    async fn load_usage(&mut self) -> Result<(), Status> {
        self.context.catch_up(self.committed).await?;
        if self.session.is_some() {
            self.incarnation = Some(self.context.node.read(|state, _| state.incarnation()));
        }

        let cluster = &self.cluster;
        let exports: Vec<_> = self.context.node.read(|state, _| {
            let own = state.exports().filter(|export| &export.cluster == cluster);
            own.filter_map(|export| state.export(&export.service, cluster).cloned())
                .collect()
        });

        let sizes = exports
            .iter()
            .map(|export| (export.service.clone(), ExportSize::of(export)));
        self.usage = ExportUsage::open(self.context.limits, sizes);
        self.versions = Versions::new(exports);
        Ok(())
    }
}
