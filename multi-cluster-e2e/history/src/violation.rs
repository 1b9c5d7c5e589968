//! Violations: behavior that a correct federation never shows.

use federation_model::{Revision, ServiceId, Vip};

use crate::event::{Slot, Viewer, WatcherName, WriteId};

/// A violation in a history.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum Violation {
    /// An acknowledged write is missing, and no later write replaced it.
    #[error(
        "{acknowledged} of {slot}, acknowledged at revision {by}, is missing: {watcher} saw {saw} at revision {revision} of {server}"
    )]
    LostWrite {
        /// The missing write.
        acknowledged: WriteId,
        slot: Slot,
        /// The revision at which it was committed at the latest.
        by: Revision,
        /// The watcher that saw something else.
        watcher: WatcherName,
        /// What it saw.
        saw: Seen,
        /// The revision at which it saw that.
        revision: Revision,
        /// The server that sent it.
        server: String,
    },
    /// A slot had a newer write, and an older one at a later revision.
    #[error(
        "{slot} went back: {earlier} was seen at revision {earlier_revision}, and {watcher} saw {saw} at revision {revision} of {server}"
    )]
    RevertedSlot {
        slot: Slot,
        /// The newer write.
        earlier: WriteId,
        /// The revision at which it was first seen.
        earlier_revision: Revision,
        /// The watcher that saw the older write.
        watcher: WatcherName,
        /// The older write.
        saw: Seen,
        /// The revision at which it saw that.
        revision: Revision,
        /// The server that sent it.
        server: String,
    },
    /// Two watchers saw different data at the same revision.
    #[error("at revision {revision} {one} saw {one_saw} in {slot}, and {other} saw {other_saw}")]
    InconsistentRevision {
        revision: Revision,
        slot: Slot,
        /// The first watcher.
        one: WatcherName,
        /// What it saw.
        one_saw: Seen,
        /// The second watcher.
        other: WatcherName,
        /// What it saw.
        other_saw: Seen,
    },
    /// A refused write was seen.
    #[error("{write} of {slot} was refused, and {watcher} saw it at revision {revision}")]
    RejectedWriteSeen {
        write: WriteId,
        slot: Slot,
        /// The watcher that saw it.
        watcher: WatcherName,
        /// The revision at which it saw it.
        revision: Revision,
    },
    /// A write was seen at a revision that existed before it was proposed.
    #[error(
        "{write} of {slot} was proposed when revision {after} had been acknowledged, and {watcher} saw it at revision {revision}"
    )]
    SeenBeforeProposal {
        write: WriteId,
        slot: Slot,
        /// The latest revision acknowledged before the proposal.
        after: Revision,
        /// The watcher that saw it.
        watcher: WatcherName,
        /// The revision at which it saw it.
        revision: Revision,
    },
    /// A watcher received a value that was never written to this slot.
    #[error("{watcher} received {saw} in {slot}, which was not written there before")]
    UnknownValue {
        watcher: WatcherName,
        /// The value.
        saw: Seen,
        slot: Slot,
    },
    /// A write has no later revision than one acknowledged before it was proposed.
    #[error(
        "{later} was proposed after revision {before} had been acknowledged, and was acknowledged at revision {revision}"
    )]
    ReorderedWrites {
        /// The write.
        later: WriteId,
        /// The latest revision acknowledged before its proposal.
        before: Revision,
        /// Its own revision.
        revision: Revision,
    },
    /// A watcher went back to an older revision.
    #[error("{watcher} went from revision {from} at {from_server} to {to} at {to_server}")]
    RevisionWentBack {
        watcher: WatcherName,
        /// The newer revision.
        from: Revision,
        /// The server that sent it.
        from_server: String,
        /// The older revision.
        to: Revision,
        /// The server that sent it.
        to_server: String,
    },
    /// A watcher received an export outside of its scope.
    #[error("{watcher}, as {viewer}, received {write} of {slot}, which is out of scope")]
    OutOfScope {
        watcher: WatcherName,
        /// Its identity.
        viewer: Viewer,
        write: WriteId,
        slot: Slot,
    },
    /// A watcher had an export without its VIP, or a VIP without an export.
    #[error(
        "{watcher} had a VIP or an export of {service} without the other at revision {revision} of {server}"
    )]
    UnmatchedVip {
        watcher: WatcherName,
        service: ServiceId,
        revision: Revision,
        /// The server that sent it.
        server: String,
    },
    /// The VIP of a service changed.
    #[error("the VIP of {service} changed from {} to {}, as seen by {watcher}", .from.v4, .to.v4)]
    VipMoved {
        service: ServiceId,
        /// The old VIP.
        from: Vip,
        /// The new VIP.
        to: Vip,
        /// The watcher that saw the new one.
        watcher: WatcherName,
    },
    /// Two services have the same VIP.
    #[error("the VIP {} belongs to {one} and to {other}, as seen by {watcher}", .vip.v4)]
    VipShared {
        vip: Vip,
        /// The first service.
        one: ServiceId,
        /// The second service.
        other: ServiceId,
        /// The watcher that saw the second one.
        watcher: WatcherName,
    },
    /// A watcher had not caught up when the recorder had waited for it.
    #[error(
        "{watcher} was still at revision {at} at the end, and revision {acknowledged} had been acknowledged"
    )]
    WatcherBehind {
        watcher: WatcherName,
        /// Its revision.
        at: Revision,
        /// The latest acknowledged revision.
        acknowledged: Revision,
    },
    /// A watch stream contains an unexpected message.
    #[error("{watcher} received {problem}")]
    InvalidStream {
        watcher: WatcherName,
        problem: &'static str,
    },
    /// The recorder used an id twice.
    #[error("{write} was proposed twice")]
    ProposedTwice { write: WriteId },
    /// A write was answered without a proposal.
    #[error("{write} was answered and never proposed")]
    NeverProposed { write: WriteId },
    /// A write got contradictory answers.
    #[error("{write} was both refused and acknowledged")]
    BothRefusedAndAcknowledged { write: WriteId },
}

/// What a watcher saw in a slot.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Seen {
    /// The value of a write.
    Write(WriteId),
    /// No export.
    Nothing,
    /// A value without a write id.
    Unknown,
}

impl From<Option<WriteId>> for Seen {
    fn from(write: Option<WriteId>) -> Self {
        write.map_or(Self::Nothing, Self::Write)
    }
}

impl std::fmt::Display for Seen {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        match self {
            Self::Write(write) => write!(f, "{write}"),
            Self::Nothing => f.write_str("nothing"),
            Self::Unknown => f.write_str("an unknown value"),
        }
    }
}

impl std::fmt::Display for Viewer {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        match self {
            Self::Cluster(cluster) => write!(f, "cluster {cluster}"),
            Self::Operator => f.write_str("an operator"),
        }
    }
}
