//! `Publish`: receives the exports and the trust bundle of a cluster.
//!
//! The first hello opens a session of the cluster. When a later stream opens a session, changes of
//! this stream are rejected, however late they arrive.
//!
//! Messages that arrive together are committed as one batch and answered one by one, in order. The
//! server reads no further messages from an agent that does not read the responses.

mod offer;
mod request;
mod session;
mod sync_point;
mod versions;

use std::collections::{BTreeSet, VecDeque};
use std::sync::Arc;
use std::time::{Duration, Instant};

use federation_api::federation as wire;
use federation_api::federation::publish_request::Message as Request;
use federation_api::federation::publish_response::Message as Response;
use federation_api::federation::subject::Subject;
use federation_model::state::Outcome;
use federation_model::{
    ClusterId, Command, Export, Incarnation, Rejection, Revision, ServiceId, StreamId, UnixMillis,
};
use futures::{FutureExt, stream};
use prost::Message as _;
use tonic::{Code, Status, Streaming};

use self::offer::{CatalogEntries, MAX_OFFERED_EXPORTS};
use self::request::{Action, Item, Refusal, Session};
use self::versions::Versions;
use super::{Context, ResponseStream, stopping};
use crate::authz::Caller;
use crate::limits::usage::Change;
use crate::limits::{ExportSize, ExportUsage, StreamSlot};

/// Maximum number of messages in one batch.
const MAX_BATCH: usize = 256;
/// Size in received bytes from which a batch takes no further message.
const MAX_BATCH_BYTES: usize = 256 * 1024;
/// Maximum number of exports that a sync point removes in one Raft entry.
const MAX_REMOVALS: usize = 1_024;
/// What the response to a hello announces. Agents of release 0.5 use only announced features.
const FEATURES: [wire::Feature; 3] = [
    wire::Feature::Offer,
    wire::Feature::Patch,
    wire::Feature::AddressPatch,
];
/// How often a quiet stream checks whether it is still the present one of its cluster.
const COPY_CHECK_INTERVAL: Duration = Duration::from_secs(5);

struct Publish {
    context: Arc<Context>,
    cluster: ClusterId,
    caller: Caller,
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
    /// Exports that the agent listed on this stream and that the catalog holds; a sync point
    /// removes all others. A refused update counts as listed, so that the previous version of the
    /// export stays.
    listed: BTreeSet<ServiceId>,
    versions: Versions,
    /// When the grant was set that the cluster had at the start of the stream.
    granted_at: Option<UnixMillis>,
    /// The incarnation in which the session opened.
    incarnation: Option<Incarnation>,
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
    caller: Caller,
    slot: StreamSlot,
    requests: Streaming<wire::PublishRequest>,
) -> ResponseStream<wire::PublishResponse> {
    let publish = Publish {
        granted_at: context.node.read(|state, _| state.granted_at(&cluster)),
        cluster,
        caller,
        requests,
        stream: StreamId(rand::random()),
        hello_count: 0,
        session: None,
        superseded_at: None,
        usage: ExportUsage::open(context.limits, []),
        listed: BTreeSet::new(),
        versions: Versions::default(),
        incarnation: None,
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

            let granted_at = self
                .context
                .node
                .read(|state, _| state.granted_at(&self.cluster));
            if granted_at != self.granted_at {
                return Err(Status::unavailable(
                    "the grant of the cluster has changed; publish again",
                ));
            }

            let present = self.context.node.read(|state, _| state.incarnation());
            if self.incarnation.is_some_and(|opened| opened != present) {
                return Err(Status::unavailable(
                    "the catalog has a new incarnation; publish again",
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

    /// Processes `first` and the messages that have arrived behind it, up to a hello, an offer or a
    /// sync point.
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

        // A small patch can become a whole export in the log.
        let proposed = actions
            .iter()
            .filter_map(Action::proposal)
            .filter_map(Command::export);
        self.context.rates.charge(
            &self.cluster,
            bytes.max(proposed.map(Export::estimated_bytes).sum()),
        );

        self.commit(actions).await?;
        match last {
            Some(Action::Hello {
                item,
                registration,
                position,
            }) => {
                if let (Some(position), None) = (position, &self.session) {
                    self.context
                        .admit_publisher(&self.cluster, position)
                        .await?;
                }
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
            context.check_agent_version(&self.cluster, &hello.version)?;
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

    /// Checks the limits for an export, and counts it as listed if the catalog has or gets a
    /// version of it.
    fn admit_export(&mut self, action: Action) -> Action {
        let action = self.check_limits(action);
        self.listed.extend(
            action
                .service()
                .filter(|service| self.usage.contains(service)),
        );
        action
    }

    /// Turns a change that would exceed a limit into a refusal. An export that fits without its
    /// endpoint list loses the list instead.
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
            (Ok(()), Action::Command { item, command, .. }) => {
                let patch = self.versions.record(&command).map(Box::new);

                Action::Command {
                    item,
                    command,
                    patch,
                }
            }
            (Err(exceeded), Action::Command { item, .. }) => Action::Refused {
                item,
                refusal: exceeded.into(),
            },
            (_, action) => action,
        }
    }

    async fn commit(&mut self, actions: Vec<Action>) -> Result<(), Status> {
        let commands: Vec<Command> = actions
            .iter()
            .filter_map(Action::proposal)
            .cloned()
            .collect();

        let mut outcomes = Vec::new();
        if !commands.is_empty() {
            let committed = self.context.propose(commands).await?;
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
                    Subject::Hello(_) => FEATURES.map(Into::into).to_vec(),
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

    /// Answers which offered exports the catalog already holds. All offered exports count as
    /// listed.
    async fn compare_offer(&mut self, offer: &wire::Offer) -> Result<(), Status> {
        self.context.catch_up(self.committed).await?;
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
