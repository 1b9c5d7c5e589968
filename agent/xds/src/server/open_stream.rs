//! The stream of a known Envoy: it updates the session, and records Envoy's reactions.

use std::collections::{BTreeSet, VecDeque};
use std::sync::Arc;
use std::time::Instant;

use agent_ir::Ir;
use federation_model::CertificateKind;

use super::XdsServer;
use super::credential::Subject;
use super::envoy::Envoy;
use crate::config::{MeshReceiver, PublishedIr};
use crate::rejection::{self, Rejection, Reporter};
use crate::resource::{ResourceType, Snapshot};
use crate::security::is_check;
use crate::session::{Acknowledgement, Outcome, Session};
use crate::status::{ConnectionStatus, Progress, StreamStatus};

pub(super) struct OpenStream<S: Session> {
    pub(super) feed: MeshReceiver,
    /// The version of the feed in the session, and the sequence number of its configuration.
    version: u64,
    sequence: u64,
    pub(super) envoy: Envoy,
    pub(super) snapshot: Arc<Snapshot>,
    pub(super) session: S,
    status: StreamStatus,
    pub(super) queue: VecDeque<S::Response>,
    /// The publication time of the oldest configuration change that Envoy has not completely
    /// accepted yet.
    pending_since: Option<Instant>,
    /// What `status` and `reporter` show.
    rejections: Vec<Rejection>,
    reporter: Reporter,
}

impl<S: Session> OpenStream<S> {
    /// Handles the first request.
    pub(super) fn new(
        server: &XdsServer,
        feed: MeshReceiver,
        current: &PublishedIr,
        mut envoy: Envoy,
        status: StreamStatus,
        request: S::Request,
    ) -> Self {
        status.report_connections(ConnectionStatus::new(Instant::now()));
        envoy.observe::<S>(&request);
        let snapshot = Arc::new(envoy.snapshot(server, &current.ir));
        envoy.record_used(
            server,
            snapshot.resources(ResourceType::Cluster),
            S::requested_clusters(&request),
        );

        let mut session = S::new(Arc::clone(&snapshot));
        let outcome = session.on_request(request);

        let mut open = Self {
            feed,
            version: current.version,
            sequence: current.sequence,
            envoy,
            snapshot,
            session,
            status,
            queue: VecDeque::new(),
            pending_since: None,
            rejections: Vec::new(),
            reporter: server.status.rejected_resources().reporter(),
        };

        open.handle_outcome(server, outcome);
        open
    }

    /// Updates the session to the current configuration. It also issues a new certificate if
    /// `renew` is set, or if the CA or the subject changed.
    pub(super) fn update(&mut self, server: &XdsServer, renew: bool) {
        let Some(current) = self.feed.borrow_and_update().clone() else {
            return;
        };

        let subject = Subject::new(&current.ir, &self.envoy.state.node);
        if renew || !self.envoy.credential.is_current(&*server.issuer, &subject) {
            self.envoy
                .credential
                .renew(&*server.issuer, &self.envoy.state.node, subject);
        }

        self.snapshot = Arc::new(self.envoy.snapshot(server, &current.ir));

        // A renewed certificate alone is no configuration change.
        let is_new_config =
            std::mem::replace(&mut self.version, current.version) != current.version;
        self.sequence = current.sequence;

        let responses = self.session.on_snapshot(Arc::clone(&self.snapshot));
        if is_new_config && !responses.is_empty() {
            self.pending_since.get_or_insert(current.changed_at);
        }

        self.handle_outcome(
            server,
            Outcome {
                responses,
                acknowledgement: None,
            },
        );
    }

    /// Handles a report of the open connections.
    pub(super) fn check_report(&mut self, server: &XdsServer) {
        let node = &self.envoy.state.node;
        let now = Instant::now();
        let checked = self.envoy.connections.check_report(node, now);
        let sessions = &mut self.envoy.state.sessions;
        let has_new_sessions = sessions.record_calls(&checked.newly_called, now);

        self.status.report_connections(checked.status);
        if checked.needs_update || has_new_sessions {
            self.update(server, false);
        }
    }

    /// Queues responses, and records what Envoy acknowledged.
    pub(super) fn handle_outcome(&mut self, server: &XdsServer, outcome: Outcome<S::Response>) {
        self.queue.extend(outcome.responses);
        if let Some(acknowledgement) = &outcome.acknowledgement {
            server.metrics.count(acknowledgement);
        }

        if let Some(Acknowledgement::Nack { kind, error }) = &outcome.acknowledgement {
            let node = &self.envoy.state.node.id;
            tracing::warn!(
                node,
                kind = kind.short_name(),
                error,
                "Envoy rejected xDS resources"
            );
        }

        let for_listeners = outcome
            .acknowledgement
            .as_ref()
            .filter(|it| it.kind() == ResourceType::Listener);

        let has_new_listeners = for_listeners.is_some_and(|it| {
            self.envoy
                .state
                .acknowledge_listeners(it, self.session.accepts_listeners())
        });

        let is_fail_closed = self.envoy.is_fail_closed();
        let is_applied = self.queue.is_empty()
            && self.session.is_accepted()
            && !is_fail_closed
            && !has_new_listeners;

        if is_applied {
            self.envoy.connections.record_applied(self.sequence);
        }
        if is_applied && let Some(since) = self.pending_since.take() {
            server.metrics.record_applied(since.elapsed());
        }

        // The status keeps the error while Envoy runs with the replacement.
        let is_for_replacement = match outcome.acknowledgement {
            Some(Acknowledgement::Ack {
                kind: ResourceType::Extension,
                ..
            }) => is_fail_closed,
            Some(Acknowledgement::Ack {
                kind: ResourceType::Listener,
                ..
            }) => self.envoy.state.has_rejected_part(),
            _ => false,
        };

        let rejected_checks = if is_fail_closed {
            BTreeSet::new()
        } else {
            self.rejected_checks()
        };
        self.report_rejections(!rejected_checks.is_empty());

        let progress = Progress {
            applied: is_applied.then_some(self.sequence),
            trusted: self.has_trust().then_some(self.sequence),
        };

        self.status.record(
            if is_for_replacement {
                None
            } else {
                outcome.acknowledgement
            },
            progress,
        );

        if progress.trusted.is_some() {
            let certificate = self.envoy.credential.lifetime;
            self.status
                .report_certificate(CertificateKind::Envoy, certificate);
        }

        if !rejected_checks.is_empty() {
            tracing::error!(
                node = self.envoy.state.node.id,
                "Envoy rejected its security policies, and denies all clients until they change"
            );
            self.envoy.rejected_filters = rejected_checks;
            self.update(server, false);
        } else if has_new_listeners {
            self.update(server, false);
        }
    }

    fn rejected_checks(&self) -> BTreeSet<String> {
        let rejected = self
            .session
            .rejected(ResourceType::Extension)
            .into_iter()
            .flatten();
        rejected.filter(|name| is_check(name)).cloned().collect()
    }

    /// Whether Envoy has accepted the trust bundles and its own certificate.
    fn has_trust(&self) -> bool {
        let bundles = self.snapshot.resources(ResourceType::Secret).shared_set();
        let is_trust = |name: &String| {
            bundles.contains_key(name) || self.envoy.credential.secrets.contains_key(name)
        };
        self.session
            .rejected(ResourceType::Secret)
            .is_some_and(|names| !names.iter().any(is_trust))
    }

    /// With `is_urgent`, it does not wait for the end of a search: the replacement of filters is
    /// about to erase their errors.
    fn report_rejections(&mut self, is_urgent: bool) {
        if !is_urgent && self.session.is_narrowing() {
            return;
        }

        let mut current = self.session.rejections();
        let is_replaced = |it: &Rejection| {
            it.kind == ResourceType::Extension && self.envoy.rejected_filters.contains(&it.name)
        };
        current.retain(|it| !is_replaced(it));
        current.extend(self.rejections.iter().filter(|it| is_replaced(it)).cloned());

        if current != self.rejections
            && let Some(ir) = self.ir()
        {
            let node = &self.envoy.state.node;
            let messages = rejection::explain(node.proxy(&ir), &node.id, &current);
            let of_source = messages
                .iter()
                .next()
                .map(|(source, message)| format!("{source}: {message}"));

            self.status
                .set_rejection(of_source.or_else(|| Some(format!("Envoy {}", current.first()?))));
            self.reporter.set(messages);
            self.rejections = current;
        }
    }

    fn ir(&self) -> Option<Arc<Ir>> {
        self.feed
            .borrow()
            .as_ref()
            .map(|current| Arc::clone(&current.ir))
    }
}
