//! Decides when a command that waits for a drain ends, and with which result.

use std::time::Duration;

use federation_model::{Cluster, Traffic, UnixMillis};

use super::{DrainStatus, Drained, Request, Wait};
use crate::catalog::CatalogView;
use crate::failure::{Failure, Kind};
use crate::verbs::audit::AuditEntry;

/// The servers abort a drain within this time after its errors begin.
const ABORT_DELAY: Duration = Duration::from_secs(15);
/// How long the command waits for the first report of the remaining connections.
const REPORT_TIMEOUT: Duration = Duration::from_secs(3);
/// How long the command waits for the last connection after the time to close it.
const CLOSE_TIMEOUT: Duration = Duration::from_secs(30);
/// Each lease renewal raises the revision. A server whose revision stays the same for this long has
/// no quorum.
const STALL_TIMEOUT: Duration = Duration::from_secs(60);
/// A server reads its clock after the catalog, so the time can belong to a later log entry.
const CLOCK_MARGIN_MS: u64 = 10_000;

/// What a command knows about its request.
#[derive(Debug)]
pub struct Progress<'a> {
    request: &'a Request,
    revision: u64,
    until: Wait,
    audit_position: u64,
    /// By the leader's clock.
    started_at: Option<UnixMillis>,
    /// When the command first saw the traffic at its target.
    moved_at: Option<Duration>,
    /// The highest revision, and when the command first saw it.
    latest: (u64, Duration),
    has_seen_cluster: bool,
}

/// What the command does next.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Step {
    /// It reads the state again. The line describes what it waits for.
    Waiting(Option<String>),
    /// It succeeds.
    Done(DrainStatus),
}

impl<'a> Progress<'a> {
    /// Follows the request that `revision` contains.
    pub fn new(request: &'a Request, revision: u64, until: Wait) -> Self {
        let latest = (0, Duration::ZERO);
        Self {
            request,
            revision,
            until,
            audit_position: 0,
            started_at: None,
            moved_at: None,
            latest,
            has_seen_cluster: false,
        }
    }

    /// The number of the last audit entry that [`Self::advance`] has read.
    pub fn audit_position(&self) -> u64 {
        self.audit_position
    }

    /// Whether [`Self::advance`] uses [`CatalogView::drains`].
    pub fn needs_connections(&self, catalog: &CatalogView) -> bool {
        let is_drained = |cluster: &Cluster| self.request.traffic_in(cluster) == Traffic::NONE;

        self.until == Wait::Settled
            && self.request.gateway.is_none()
            && self.request.traffic == Traffic::NONE
            && catalog
                .view
                .clusters
                .get(&self.request.cluster)
                .is_some_and(is_drained)
    }

    /// A cluster that has not registered yet gets no traffic, so there is nothing to wait for.
    fn without_cluster(&self) -> Result<Step, Failure> {
        let request = self.request;
        if self.has_seen_cluster {
            let cause = format!("cluster {} was removed during the drain", request.cluster);
            return Err(Failure::new(Kind::NotFound, cause));
        }

        Ok(Step::Done(DrainStatus {
            target: Drained::new(&request.cluster, &request.scope, request.gateway),
            percent: request.traffic.get(),
            revision: self.revision,
            expires_unix_millis: None,
            max_error_increase: None,
            open_connections: None,
        }))
    }

    /// Takes the catalog, the new audit entries, and the time since the servers accepted the
    /// request.
    ///
    /// # Errors
    /// When the request was aborted or replaced, or can no longer complete.
    pub fn advance(
        &mut self,
        catalog: &CatalogView,
        audit: &[AuditEntry],
        elapsed: Duration,
    ) -> Result<Step, Failure> {
        let request = self.request;
        let revision = catalog.view.revision.0;
        audit.iter().try_for_each(|entry| self.read(entry))?;

        if revision > self.latest.0 {
            self.latest = (revision, elapsed);
        } else if elapsed.saturating_sub(self.latest.1) >= STALL_TIMEOUT {
            let cause = format!(
                "the server has applied no change for {} s",
                STALL_TIMEOUT.as_secs()
            );
            return Err(Failure::new(Kind::Unreachable, cause)
                .hint("check the servers and agents: isthmus status"));
        }

        // A follower can lag behind the request.
        if revision < self.revision {
            return Ok(Step::Waiting(None));
        }

        let Some(cluster) = catalog.view.clusters.get(&request.cluster) else {
            return self.without_cluster();
        };
        self.has_seen_cluster = true;

        let started_at = *self.started_at.get_or_insert(catalog.now);
        let expires_at = request
            .options
            .expires_after_ms
            .map(|after| started_at.plus(after));
        let has_expired = expires_at.is_some_and(|at| at <= catalog.now);
        let traffic = request.traffic_in(cluster);
        let mut drains = catalog.drains.iter();
        let listed = drains.find(|it| it.cluster == request.cluster && it.scope == request.scope);

        let status = DrainStatus {
            target: Drained::new(&request.cluster, &request.scope, request.gateway),
            percent: traffic.get(),
            revision: self.revision,
            expires_unix_millis: expires_at.map(|at| at.0),
            max_error_increase: if has_expired {
                None
            } else {
                request.options.max_error_increase
            },
            open_connections: listed.and_then(|listed| listed.open_connections),
        };

        if self.until == Wait::Accepted || has_expired {
            return Ok(Step::Done(status));
        }

        if traffic == request.traffic {
            let moved_at = *self.moved_at.get_or_insert(elapsed);
            let expects_report = self.needs_connections(catalog) && cluster.lease.is_held();
            return self.settle(status, expects_report, moved_at, elapsed);
        }

        // For example, the gateway is gone, or a backup was restored.
        if catalog.now.since(started_at)
            > request
                .over_seconds
                .saturating_mul(1_000)
                .saturating_add(CLOCK_MARGIN_MS)
        {
            let cause = format!(
                "{} has not reached {} in time",
                request.subject(),
                request.traffic
            );
            return Err(Failure::new(Kind::Refused, cause)
                .hint("show its state: isthmus drains, isthmus clusters"));
        }

        Ok(Step::Waiting(Some(status.summary())))
    }

    /// Fails if the entry ends the request. Unlike `Drains`, the audit log also covers gateways.
    fn read(&mut self, entry: &AuditEntry) -> Result<(), Failure> {
        self.audit_position = entry.number;
        let subject = self.request.subject();
        let Some(rest) = entry.subject.strip_prefix(&subject) else {
            return Ok(());
        };

        match entry.action.as_str() {
            "drain_aborted" if entry.revision > self.revision && rest.starts_with(':') => {
                Err(Failure::new(
                    Kind::Refused,
                    format!("the servers aborted the drain of {subject}{rest}"),
                )
                .hint("the traffic has returned; find the failing calls: isthmus traffic"))
            }
            "drain_asked" | "gateway_drain_asked" if rest.starts_with(" to ") => {
                if entry.revision == self.revision {
                    self.started_at = Some(UnixMillis(entry.at_unix_millis));
                }

                if entry.revision <= self.revision {
                    return Ok(());
                }

                let cause = format!(
                    "another request replaced this one: {} set {subject}{rest}",
                    entry.actor
                );
                Err(Failure::new(Kind::Refused, cause)
                    .hint("show the present state: isthmus drains"))
            }
            _ => Ok(()),
        }
    }

    /// The traffic has been at its target since `moved_at`.
    fn settle(
        &self,
        status: DrainStatus,
        expects_report: bool,
        moved_at: Duration,
        elapsed: Duration,
    ) -> Result<Step, Failure> {
        let options = self.request.options;
        let since = elapsed.saturating_sub(moved_at);

        // The delay of closing begins after `--over`, also if an earlier drain has already moved
        // the traffic.
        let since_end =
            elapsed.saturating_sub(moved_at.max(Duration::from_secs(self.request.over_seconds)));

        if self.until != Wait::Settled {
            return Ok(Step::Done(status));
        }

        if options.max_error_increase.is_some() && since < ABORT_DELAY {
            let line = format!(
                "all traffic has moved; watching for errors for {} s",
                ABORT_DELAY.as_secs()
            );
            return Ok(Step::Waiting(Some(line)));
        }

        match (
            options.close_after_ms.map(Duration::from_millis),
            status.open_connections,
        ) {
            (None, None) if expects_report && since < REPORT_TIMEOUT => Ok(Step::Waiting(None)),
            (None, _) | (_, Some(0)) => Ok(Step::Done(status)),
            (Some(delay), open) if since_end < delay + CLOSE_TIMEOUT => {
                Ok(Step::Waiting(open.map(|_| status.summary())))
            }
            (Some(_), open) => {
                let cause = match open {
                    Some(_) => format!("{} after the time to close them", status.summary()),
                    None => format!(
                        "{} is drained, but its agent does not report the open connections",
                        self.request.subject()
                    ),
                };

                Err(Failure::new(Kind::Refused, cause)
                    .hint("check the cluster's agent and east-west gateways: isthmus status"))
            }
        }
    }
}
