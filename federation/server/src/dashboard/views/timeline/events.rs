//! Events and periods from the replicated audit log.

use std::collections::BTreeMap;

use federation_model::audit::{Actor, Change, Operation, Record};
use federation_model::{ClusterId, DrainScope, Lease, State, Traffic, UnixMillis, reported_status};
use serde::Serialize;

/// A period in which a cluster was disconnected or drained.
#[derive(Debug, Clone, PartialEq, Eq, Serialize)]
pub(super) struct Span {
    pub(super) kind: SpanKind,
    pub(super) from: u64,
    /// Absent while it lasts.
    pub(super) to: Option<u64>,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize)]
#[serde(rename_all = "snake_case")]
pub(super) enum SpanKind {
    #[serde(rename = "lost")]
    Disconnected,
    Drained,
}

#[derive(Debug, Clone, PartialEq, Eq, Serialize)]
pub(in crate::dashboard::views) struct Event {
    pub(in crate::dashboard::views) at: u64,
    /// The kind of event.
    pub(in crate::dashboard::views) mark: EventKind,
    pub(in crate::dashboard::views) cluster: Option<String>,
    pub(in crate::dashboard::views) text: String,
}

/// The kind of an event. The serialized names are part of the API.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize)]
#[serde(rename_all = "snake_case")]
pub(in crate::dashboard::views) enum EventKind {
    #[serde(rename = "bad")]
    Problem,
    #[serde(rename = "good")]
    Recovery,
    #[serde(rename = "asked")]
    Operation,
    /// The servers have aborted a drain.
    Abort,
}

/// Collects events and periods from the whole audit log, because the end of a period refers to its
/// start.
#[derive(Debug, Default)]
pub(super) struct TimelineBuilder {
    open_spans: BTreeMap<(ClusterId, SpanKind), u64>,
    pub(super) spans: BTreeMap<ClusterId, Vec<Span>>,
    pub(super) events: Vec<Event>,
}

impl TimelineBuilder {
    pub(super) fn of(state: &State) -> Self {
        let mut builder = Self::default();
        for record in state.audit().after(0) {
            builder.read(record);
        }

        // Periods that started before the oldest audit record are taken from the catalog.
        for cluster in state.clusters() {
            if let Lease::Expired { at } = cluster.lease {
                builder
                    .open_spans
                    .entry((cluster.id.clone(), SpanKind::Disconnected))
                    .or_insert(at.0);
            }

            if let Some(drain) = state.drains().get(&cluster.id) {
                builder
                    .open_spans
                    .entry((cluster.id.clone(), SpanKind::Drained))
                    .or_insert(drain.at.0);
            } else {
                // The drain has expired, and no record says when.
                builder
                    .open_spans
                    .remove(&(cluster.id.clone(), SpanKind::Drained));
            }
        }

        for ((cluster, kind), from) in std::mem::take(&mut builder.open_spans) {
            builder.spans.entry(cluster).or_default().push(Span {
                kind,
                from,
                to: None,
            });
        }

        builder
    }

    fn read(&mut self, record: &Record) {
        let by = || record.actor.name();
        let (mark, cluster, text) = match (&record.change, &record.actor) {
            (Change::LeaseExpired { cluster }, _) => {
                self.start_span(cluster, SpanKind::Disconnected, record.at);
                (
                    EventKind::Problem,
                    Some(cluster),
                    format!(
                        "{cluster} disconnected: no heartbeat; its exports are used as last resort"
                    ),
                )
            }
            (Change::ClusterRegistered, Actor::Agent(cluster)) => {
                let Some(from) = self.end_span(cluster, SpanKind::Disconnected, record.at) else {
                    return;
                };

                let duration = reported_status::format_age(record.at.0.saturating_sub(from));
                (
                    EventKind::Recovery,
                    Some(cluster),
                    format!("{cluster} reconnected after {duration}"),
                )
            }
            (
                Change::DrainRequested {
                    cluster,
                    to: Traffic::ALL,
                },
                _,
            ) => {
                self.end_span(cluster, SpanKind::Drained, record.at);
                (
                    EventKind::Operation,
                    Some(cluster),
                    format!("{} undrained {cluster}", by()),
                )
            }
            (Change::DrainRequested { cluster, to }, _) => {
                self.start_span(cluster, SpanKind::Drained, record.at);
                (
                    EventKind::Operation,
                    Some(cluster),
                    format!("{} drained {cluster} to {to}", by()),
                )
            }
            (
                Change::PartialDrainRequested {
                    cluster,
                    scope,
                    to: Traffic::ALL,
                },
                _,
            ) => (
                EventKind::Operation,
                Some(cluster),
                format!("{} undrained {}", by(), scope.describe(cluster)),
            ),
            (change @ Change::PartialDrainRequested { cluster, .. }, _) => (
                EventKind::Operation,
                Some(cluster),
                format!("{} drained {}", by(), change.subject()),
            ),
            (change @ Change::DrainAborted { cluster, scope, .. }, _) => {
                if *scope == DrainScope::Cluster {
                    self.end_span(cluster, SpanKind::Drained, record.at);
                }
                (
                    EventKind::Abort,
                    Some(cluster),
                    format!("{} aborted the drain of {}", by(), change.subject()),
                )
            }
            (change @ Change::HostGranted { clusters, .. }, _) => {
                let action = if clusters.is_empty() {
                    "revoked the grants of"
                } else {
                    "granted"
                };

                (
                    EventKind::Operation,
                    None,
                    format!("{} {action} {}", by(), change.subject()),
                )
            }
            (
                Change::GatewayDrainRequested {
                    cluster,
                    gateway,
                    to,
                },
                _,
            ) => (
                EventKind::Operation,
                Some(cluster),
                format!("{} drained gateway {gateway} of {cluster} to {to}", by()),
            ),
            (Change::ClusterRemoved { cluster }, _) => {
                self.end_span(cluster, SpanKind::Disconnected, record.at);
                self.end_span(cluster, SpanKind::Drained, record.at);
                (
                    EventKind::Operation,
                    Some(cluster),
                    format!("{} removed {cluster}", by()),
                )
            }
            (Change::ServerOperation(operation), _) => {
                let Some(what) = describe_operation(operation) else {
                    return;
                };
                (EventKind::Operation, None, format!("{} {what}", by()))
            }
            _ => return,
        };

        let cluster = cluster.map(ToString::to_string);
        self.events.push(Event {
            at: record.at.0,
            mark,
            cluster,
            text,
        });
    }

    fn start_span(&mut self, cluster: &ClusterId, kind: SpanKind, at: UnixMillis) {
        self.open_spans
            .entry((cluster.clone(), kind))
            .or_insert(at.0);
    }

    /// Ends a period and returns its start, if there is one.
    fn end_span(&mut self, cluster: &ClusterId, kind: SpanKind, at: UnixMillis) -> Option<u64> {
        let from = self.open_spans.remove(&(cluster.clone(), kind))?;
        self.spans.entry(cluster.clone()).or_default().push(Span {
            kind,
            from,
            to: Some(at.0),
        });
        Some(from)
    }
}

fn describe_operation(operation: &Operation) -> Option<String> {
    match operation {
        Operation::BackupSaved => None,
        Operation::RolledBack => {
            Some("found that the data of the servers was rolled back".to_owned())
        }
        Operation::Restored { taken_at } => {
            Some(format!("restored the catalog of revision {taken_at}"))
        }
        Operation::MemberAdded(server) => Some(format!("added server {server}")),
        Operation::MemberPromoted(server) => Some(format!("promoted server {server} to voter")),
        Operation::MemberRemoved(server) => Some(format!("removed server {server}")),
        Operation::LeadershipTransferred(server) => {
            Some(format!("transferred leadership to server {server}"))
        }
    }
}
