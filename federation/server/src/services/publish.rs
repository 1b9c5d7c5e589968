//! `Publish`: receives the exports and the trust bundle of a cluster.
//!
//! The first hello opens a session of the cluster. When a later stream opens a session, changes of this
//! stream are rejected, however late they arrive.
//!
//! Messages that arrive together are committed as one batch and answered one by one, in order. The server
//! reads no further messages from an agent that does not read the responses.

mod offer;
mod request;
mod versions;

use std::collections::{BTreeSet, VecDeque};
use std::sync::Arc;
use std::time::{Duration, Instant};

use federation_api::federation as wire;
use federation_api::federation::publish_request::Message as Request;
use federation_api::federation::publish_response::Message as Response;
use federation_api::federation::subject::Subject;
use federation_model::command::{
    ENDPOINT_LISTS_COMMAND_SET, GEO_FAILOVER_COMMAND_SET, Registration,
};
use federation_model::state::Outcome;
use federation_model::{ClusterId, Command, Rejection, Revision, ServiceId, State, StreamId};
use futures::{FutureExt, stream};
use prost::Message as _;
use tonic::{Code, Status, Streaming};

use self::offer::{CatalogEntries, MAX_OFFERED_EXPORTS};
use self::request::{Action, Item, Refusal, Session};
use self::versions::Versions;
use super::{Context, ResponseStream, stopping};
use crate::limits::usage::Change;
use crate::limits::{ExportSize, ExportUsage, StreamSlot};

/// Maximum number of messages in one batch.
const MAX_BATCH: usize = 256;
/// Size in received bytes from which a batch takes no further message.
const MAX_BATCH_BYTES: usize = 256 * 1024;
/// Maximum number of exports that a sync point removes in one Raft entry.
const MAX_REMOVALS: usize = 1_024;
/// How long to wait until this server has applied what the stream committed.
const CATCH_UP_TIMEOUT: Duration = Duration::from_secs(10);
/// Attempts to open a session. An attempt fails when another stream takes the session number first.
const MAX_SESSION_ATTEMPTS: usize = 8;

/// How often a quiet stream checks whether it is still the present one of its cluster.
const COPY_CHECK_INTERVAL: Duration = Duration::from_secs(5);
/// How long the stream of an agent may stay open after the agent has opened another one. Dead connections are closed
/// after 19 s.
const SUPERSEDED_GRACE: Duration = Duration::from_secs(20);

struct Publish {
    context: Arc<Context>,
    cluster: ClusterId,
    requests: Streaming<wire::PublishRequest>,
    /// Random ID of this stream.
    stream: StreamId,
    /// Number of accepted hellos.
    hello_count: u64,
    /// Set by the first accepted hello.
    session: Option<Session>,
    /// When another stream opened a session of the cluster.
    superseded_at: Option<Instant>,
    /// Exports of the cluster, loaded when the session opens.
    usage: ExportUsage,
    /// Exports that the agent listed on this stream and that the catalog holds; a sync point removes all
    /// others. A refused update counts as listed, so that the previous version of the export stays.
    listed: BTreeSet<ServiceId>,
    versions: Versions,
    /// Whether an export lost its endpoint list, because a server could not store it.
    has_dropped_lists: bool,
    /// Whether an export lost its capacity for the same reason.
    has_dropped_capacities: bool,
    /// The command set that stores a field which the registration lost for the same reason.
    awaited_command_set: Option<u32>,
    /// Revision of the last commit of this stream.
    committed: Revision,
    responses: VecDeque<wire::PublishResponse>,
    /// What was received behind the present batch: a message, the end of the stream, or its error.
    pending: Option<Received>,
    _slot: StreamSlot,
}

type Received = Result<Option<wire::PublishRequest>, Status>;

pub(super) fn publish(
    context: Arc<Context>,
    cluster: ClusterId,
    slot: StreamSlot,
    requests: Streaming<wire::PublishRequest>,
) -> ResponseStream<wire::PublishResponse> {
    let publish = Publish {
        cluster,
        requests,
        stream: StreamId(rand::random()),
        hello_count: 0,
        session: None,
        superseded_at: None,
        usage: ExportUsage::open(context.limits, []),
        listed: BTreeSet::new(),
        versions: Versions::default(),
        has_dropped_lists: false,
        has_dropped_capacities: false,
        awaited_command_set: None,
        committed: Revision(0),
        responses: VecDeque::new(),
        pending: None,
        context,
        _slot: slot,
    };
    Box::pin(stream::unfold(Some(publish), |publish| async {
        let mut publish = publish?;
        match publish.next().await {
            Ok(Some(response)) => Some((Ok(response), Some(publish))),
            Ok(None) => None,
            Err(status) => Some((Err(status), None)),
        }
    }))
}

impl Publish {
    async fn next(&mut self) -> Result<Option<wire::PublishResponse>, Status> {
        loop {
            if let Some(response) = self.responses.pop_front() {
                return Ok(Some(response));
            }
            if self.has_dropped_lists && self.stores_lists() {
                return Err(Status::unavailable(
                    "all servers store endpoint lists now; publish again",
                ));
            }
            if self.has_dropped_capacities && self.command_set() >= GEO_FAILOVER_COMMAND_SET {
                return Err(Status::unavailable(
                    "all servers store capacities now; publish again",
                ));
            }
            if self
                .awaited_command_set
                .is_some_and(|awaited| self.command_set() >= awaited)
            {
                return Err(Status::unavailable(
                    "all servers store more of the registration now; publish again",
                ));
            }
            let received = match self.pending.take() {
                Some(pending) => pending,
                None => tokio::select! {
                    received = self.requests.message() => received,
                    () = self.context.drain.wait() => return Err(stopping()),
                    () = tokio::time::sleep(COPY_CHECK_INTERVAL) => {
                        self.report_copied_agent();
                        continue;
                    }
                },
            };
            let Some(first) =
                received.inspect_err(|status| self.context.count_stream_error(status))?
            else {
                return Ok(None);
            };
            // Over the rate limit the stream is not read, so flow control stops the agent.
            tokio::select! {
                () = self.context.rates.wait(&self.cluster) => {}
                () = self.context.drain.wait() => return Err(stopping()),
            }
            self.process_batch(first).await?;
        }
    }

    /// Whether all servers store endpoint lists.
    fn stores_lists(&self) -> bool {
        self.command_set() >= ENDPOINT_LISTS_COMMAND_SET
    }

    /// The command set that all servers know.
    fn command_set(&self) -> u32 {
        self.context.node.read(|state, _| state.command_set())
    }

    /// Reports two agents with the same identity: another stream has opened a session since, but this one stays open. An
    /// agent closes its old stream, and a dead connection ends earlier.
    fn report_copied_agent(&mut self) {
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

    /// Processes `first` and the messages that have arrived behind it, up to a hello, an offer or a sync point.
    async fn process_batch(&mut self, first: wire::PublishRequest) -> Result<(), Status> {
        let mut actions = Vec::new();
        let mut last = None;
        let mut bytes = 0usize;
        let mut next = Some(first);
        while let Some(message) = next.take() {
            bytes = bytes.saturating_add(message.encoded_len());
            match self.parse(message)? {
                action @ (Action::Hello { .. } | Action::Offer(_) | Action::Sync) => {
                    last = Some(action)
                }
                action => actions.push(action),
            }
            if last.is_none() && actions.len() < MAX_BATCH && bytes <= MAX_BATCH_BYTES {
                match self.requests.message().now_or_never() {
                    Some(Ok(Some(message))) if self.context.rates.take(&self.cluster).is_ok() => {
                        next = Some(message);
                    }
                    received => self.pending = received,
                }
            }
        }
        self.commit(actions).await?;
        match last {
            Some(Action::Hello { item, registration }) => {
                self.open_session(item, registration).await
            }
            Some(Action::Offer(offer)) => self.compare_offer(&offer).await,
            Some(Action::Sync) => self.remove_unlisted().await,
            _ => Ok(()),
        }
    }

    fn parse(&mut self, message: wire::PublishRequest) -> Result<Action, Status> {
        let context = &self.context;
        let Some(message) = message.message else {
            return Err(context.refuse(Code::InvalidArgument, "invalid", "the message is empty"));
        };
        if let Request::Hello(hello) = message {
            return Ok(request::hello(
                &self.cluster,
                context.trust.clusterset(),
                hello,
            ));
        }
        let Some(session) = &self.session else {
            let message = "send a hello first, and wait until it is accepted";
            return Err(context.refuse(Code::FailedPrecondition, "no_hello", message));
        };
        Ok(match message {
            Request::Hello(_) | Request::SyncPoint(_) => Action::Sync,
            Request::Offer(offer) if offer.exports.len() > MAX_OFFERED_EXPORTS => {
                let message = format!(
                    "{} exports offered at once, at most {MAX_OFFERED_EXPORTS} allowed",
                    offer.exports.len()
                );
                return Err(context.refuse(Code::InvalidArgument, "too_many", message));
            }
            Request::Offer(offer) => Action::Offer(offer),
            Request::Put(put) => self.admit_export(request::put(session, put)),
            Request::Patch(patch) => {
                self.admit_export(request::patch(session, patch, &self.versions))
            }
            Request::Remove(remove) => {
                let action = request::remove(session, remove);
                if let Action::Command {
                    command: Command::RemoveExport { service, .. },
                    ..
                } = &action
                {
                    self.listed.remove(service);
                }
                self.check_limits(action)
            }
            Request::Bundle(bundle) => request::bundle(session, bundle),
        })
    }

    /// Checks the limits for an export, and counts it as listed if the catalog has or gets a version of it.
    fn admit_export(&mut self, mut action: Action) -> Action {
        if !self.stores_lists() {
            self.has_dropped_lists |= action.drop_endpoint_list();
        }
        if self.command_set() < GEO_FAILOVER_COMMAND_SET {
            self.has_dropped_capacities |= action.drop_capacity();
        }
        let action = self.check_limits(action);
        self.listed.extend(
            action
                .service()
                .filter(|service| self.usage.contains(service)),
        );
        action
    }

    /// Turns a change that would exceed a limit into a refusal. An export that fits without its endpoint list loses the list instead.
    fn check_limits(&mut self, mut action: Action) -> Action {
        let Some(change) = action.command().and_then(usage_change) else {
            return action;
        };
        let new = matches!(&change, Change::Put(service, _) if !self.usage.contains(service));
        let memory = if new {
            self.context.memory.admit()
        } else {
            Ok(())
        };
        let admitted = memory.and_then(|()| self.usage.propose(&change));
        if admitted.is_err() && action.drop_endpoint_list() {
            return self.check_limits(action);
        }
        match (admitted, action) {
            (Ok(()), Action::Command { item, command, .. }) => Action::Command {
                item,
                patch: self.versions.record(&command).map(Box::new),
                command,
            },
            (Err(exceeded), Action::Command { item, .. }) => Action::Refused {
                item,
                refusal: exceeded.into(),
            },
            (_, action) => action,
        }
    }

    /// Opens a session, or updates the registration of the open session.
    async fn open_session(
        &mut self,
        item: Item,
        mut registration: Registration,
    ) -> Result<(), Status> {
        self.awaited_command_set = registration.restrict_to(self.command_set());
        let (context, cluster) = (&self.context, &self.cluster);
        let opened = self.session.as_ref().map(|session| session.number);
        let mut session = opened.unwrap_or_else(|| {
            context
                .node
                .read(|state, _| state.session_number(cluster))
                .next()
        });
        for _ in 0..MAX_SESSION_ATTEMPTS {
            let (stream, hello, registration) =
                (self.stream, self.hello_count, registration.clone());
            let instance = registration.instance.clone();
            context.check_owner(cluster, &instance)?;
            if let Err((reason, message)) = context.check_trust_domain(&registration) {
                self.respond_refused(
                    item,
                    Refusal {
                        reason,
                        message,
                        exceeded: None,
                    },
                );
                return Ok(());
            }
            let command = Command::OpenSession {
                session,
                stream,
                registration_seq: hello,
                registration,
            };
            context.metrics.commands.inc();
            let committed = context.node.propose(vec![command]).await;
            let committed = committed.map_err(|error| context.refuse_uncommitted(&error))?;
            match committed.outcomes.into_iter().next().unwrap_or(Ok(())) {
                // Another stream was faster, or this server has not applied the present session yet.
                Err(Rejection::Fenced { present, .. }) if opened.is_none() => {
                    context
                        .node
                        .wait_applied(committed.revision, CATCH_UP_TIMEOUT)
                        .await;
                    session = present.next();
                }
                outcome => {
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
                    return if opened.is_none() {
                        self.load_usage().await
                    } else {
                        Ok(())
                    };
                }
            }
        }
        let message = "several publish streams of this cluster compete; retry later";
        Err(context.refuse(Code::Unavailable, "contended", message))
    }

    /// Loads the exports of the cluster once: from now on only this stream changes them.
    async fn load_usage(&mut self) -> Result<(), Status> {
        self.catch_up().await?;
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

    async fn commit(&mut self, actions: Vec<Action>) -> Result<(), Status> {
        let commands: Vec<Command> = actions
            .iter()
            .filter_map(Action::proposal)
            .cloned()
            .collect();
        let mut outcomes = Vec::new();
        if !commands.is_empty() {
            self.context.metrics.commands.inc_by(commands.len() as u64);
            let committed = self.context.node.propose(commands).await;
            let committed = committed.map_err(|error| self.context.refuse_uncommitted(&error))?;
            self.committed = committed.revision;
            outcomes = committed.outcomes;
        }
        let commands = actions.iter().filter_map(Action::command).zip(&outcomes);
        for (rejected, _) in commands.clone().filter(|(_, outcome)| outcome.is_err()) {
            self.versions.forget(rejected);
        }
        self.usage.settle(
            commands
                .filter(|(_, outcome)| outcome.is_ok())
                .filter_map(|(c, _)| usage_change(c)),
        );
        let mut outcomes = outcomes.into_iter();
        for action in actions {
            match action {
                Action::Hello { .. } | Action::Offer(_) | Action::Sync => {}
                Action::Refused { item, refusal } => self.respond_refused(item, refusal),
                Action::Command { item, .. } => match outcomes.next() {
                    Some(outcome) => self.respond(item, outcome)?,
                    None => return Err(Status::internal("a command has no outcome")),
                },
            }
        }
        Ok(())
    }

    fn respond(&mut self, item: Item, outcome: Outcome) -> Result<(), Status> {
        match outcome {
            Ok(()) => {
                let Item {
                    subject,
                    generation,
                } = item;
                let features = match &subject {
                    Subject::Hello(_) if self.stores_lists() => {
                        vec![wire::Feature::Offer.into(), wire::Feature::Patch.into()]
                    }
                    Subject::Hello(_) => vec![wire::Feature::Offer.into()],
                    _ => Vec::new(),
                };
                let subject = Some(wire::Subject {
                    subject: Some(subject),
                });
                let revision = self.committed.0;
                let committed = wire::Committed {
                    subject,
                    generation,
                    revision,
                    features,
                };
                self.responses.push_back(wire::PublishResponse {
                    message: Some(Response::Committed(committed)),
                });
                Ok(())
            }
            // The session or the cluster is no longer valid, so every later change would fail too.
            Err(
                rejection @ (Rejection::LeaseHeld { .. }
                | Rejection::Fenced { .. }
                | Rejection::ClusterRemoved { .. }),
            ) => Err(self.context.refuse_rejected(&rejection)),
            Err(rejection) => {
                self.respond_refused(item, Refusal::from(&rejection));
                Ok(())
            }
        }
    }

    fn respond_refused(&mut self, item: Item, refusal: Refusal) {
        let Refusal {
            reason,
            message,
            exceeded,
        } = refusal;
        self.context.metrics.count_refusal(reason);
        let Item {
            subject,
            generation,
        } = item;
        let subject = Some(wire::Subject {
            subject: Some(subject),
        });
        let (limit, present) = exceeded
            .map(|exceeded| (exceeded.limit, exceeded.present))
            .unzip();
        let refused = wire::Refused {
            subject,
            generation,
            reason: reason.to_owned(),
            message,
            limit,
            present,
        };
        self.responses.push_back(wire::PublishResponse {
            message: Some(Response::Refused(refused)),
        });
    }

    /// Waits until this server has applied what the stream committed.
    async fn catch_up(&self) -> Result<(), Status> {
        if self
            .context
            .node
            .wait_applied(self.committed, CATCH_UP_TIMEOUT)
            .await
        {
            return Ok(());
        }
        Err(self.context.refuse(
            Code::Unavailable,
            "lagging",
            "this server lags behind; retry, or use another server",
        ))
    }

    /// Answers which offered exports the catalog already holds. All offered exports count as listed.
    async fn compare_offer(&mut self, offer: &wire::Offer) -> Result<(), Status> {
        self.catch_up().await?;
        let service =
            |offered: &wire::OfferedExport| ServiceId::try_from(offered.service.clone()?).ok();
        let services: Vec<Option<ServiceId>> = offer.exports.iter().map(service).collect();
        let entries = self
            .context
            .node
            .read(|state, _| CatalogEntries::lookup(state, &self.cluster, &services));
        self.listed.extend(
            services
                .into_iter()
                .flatten()
                .filter(|service| self.usage.contains(service)),
        );
        let compared = entries.compare(offer);
        self.responses.push_back(wire::PublishResponse {
            message: Some(Response::Compared(compared)),
        });
        Ok(())
    }

    /// Removes the exports of this cluster that the agent did not list.
    async fn remove_unlisted(&mut self) -> Result<(), Status> {
        let Some(session) = &self.session else {
            return Ok(());
        };
        self.catch_up().await?;
        let (cluster, listed) = (&self.cluster, &self.listed);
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
            let committed = self.context.node.propose(commands.to_vec()).await;
            let committed = committed.map_err(|error| self.context.refuse_uncommitted(&error))?;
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
        self.respond(item, outcome)
    }
}

/// The effect of a command on the usage of its cluster.
fn usage_change(command: &Command) -> Option<Change> {
    match command {
        Command::PutExport { export, .. } => {
            Some(Change::Put(export.service.clone(), ExportSize::of(export)))
        }
        Command::RemoveExport { service, .. } => Some(Change::Remove(service.clone())),
        _ => None,
    }
}
