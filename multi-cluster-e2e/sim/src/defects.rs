//! Defects that a run can plant, to prove that the simulation finds them. Servers contain none of
//! this code: each defect is a faulty disk, a reused disk id or a faulty state machine, passed in
//! through `federation_raft::dependencies`.

mod state_machine;

use clap::ValueEnum;

/// A planted defect.
#[derive(Debug, Clone, Copy, PartialEq, Eq, ValueEnum)]
pub enum Defect {
    /// The leader's disk confirms log entries before they are durable.
    LeaderAcknowledgesEarly,
    /// The followers' disks confirm log entries before they are durable.
    FollowerAcknowledgesEarly,
    /// Disks never store votes.
    VoteNotWritten,
    /// A replaced disk has the id of the lost one, so that the server continues as a voter.
    LostDataTakesPart,
    /// Any agent can write for a cluster, even if another one holds its lease.
    NoFencing,
    /// The VIP of a service without exports is assigned to the next service.
    VipGivenAgain,
    /// Some changes are not reported to watchers.
    ChangeForgotten,
    /// Exports are visible outside their scope.
    NoScope,
}

impl Defect {
    /// The name on the command line.
    #[must_use]
    pub fn name(self) -> String {
        self.to_possible_value()
            .map_or_else(String::new, |value| value.get_name().to_owned())
    }

    /// Whether a disk with this defect confirms a flush of log entries before they are durable.
    #[must_use]
    pub fn confirms_early(self, leads: bool) -> bool {
        match self {
            Self::LeaderAcknowledgesEarly => leads,
            Self::FollowerAcknowledgesEarly => !leads,
            _ => false,
        }
    }

    /// Whether the disk loses data that it has confirmed. The store would notice that at its next
    /// start, by the log's watermark; to let the server continue, the disk also keeps the first
    /// watermark permanently.
    #[must_use]
    pub fn loses_data(self) -> bool {
        matches!(
            self,
            Self::LeaderAcknowledgesEarly | Self::FollowerAcknowledgesEarly | Self::VoteNotWritten
        )
    }
}
