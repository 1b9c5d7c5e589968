//! Checks whether a membership change is allowed, from the state that the leader knows.

use std::collections::{BTreeMap, BTreeSet};

use federation_model::ServerId;
use openraft::RaftMetrics;

use super::MembershipError;
use crate::types::{Member, MemberRecord, StoreId};

/// Maximum number of members of a group, including learners.
const MAX_MEMBERS: usize = 9;
/// Maximum number of entries that a learner may lack when it becomes a voter. Under load, that many
/// are in flight.
const MAX_LAG: u64 = 100;

/// The state of the group, as known to the leader.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct Group {
    pub(super) leader: ServerId,
    /// Index of the last entry in the leader's log.
    pub(super) last: u64,
    pub(super) voters: BTreeSet<ServerId>,
    /// All members.
    pub(super) records: BTreeMap<ServerId, MemberRecord>,
    /// Index up to which each member's log matches the leader's.
    pub(super) matched: BTreeMap<ServerId, u64>,
    /// Members that did not answer the last call.
    pub(super) unreachable: BTreeSet<ServerId>,
    /// The voters that an incomplete change leads to.
    pub(super) unfinished: Option<BTreeSet<u64>>,
}

/// The role of a member to remove.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Removal {
    Learner,
    Voter,
    /// Another server must become the leader first.
    Leader,
}

impl Group {
    /// Reads the state from the leader's metrics.
    pub(super) fn of(
        leader: ServerId,
        metrics: &RaftMetrics<u64, MemberRecord>,
        unreachable: BTreeSet<ServerId>,
    ) -> Self {
        let membership = metrics.membership_config.membership();
        let replication = metrics.replication.iter().flatten();
        let configs = membership.get_joint_config();

        Self {
            leader,
            last: metrics.last_log_index.unwrap_or(0),
            voters: membership.voter_ids().map(ServerId).collect(),
            records: membership
                .nodes()
                .map(|(id, record)| (ServerId(*id), record.clone()))
                .collect(),
            matched: replication
                .filter_map(|(id, at)| Some((ServerId(*id), at.as_ref()?.index)))
                .collect(),
            unreachable,
            unfinished: if configs.len() > 1 {
                configs.last().cloned()
            } else {
                None
            },
        }
    }

    /// Checks that `id` can be added with the data directory `store`. Returns false if it is
    /// already a member.
    pub(super) fn check_addition(
        &self,
        id: ServerId,
        member: &Member,
        store: StoreId,
    ) -> Result<bool, MembershipError> {
        if let Some(record) = self.records.get(&id) {
            let same = record.store == Some(store) && record.member(None) == *member;
            return if same {
                Ok(false)
            } else {
                Err(MembershipError::IsMember(id))
            };
        }

        let taken = |address: &String| {
            let mut records = self.records.iter();
            let (by, _) = records.find(|(_, record)| {
                let other = record.member(None);
                other.raft == *address || other.api == *address
            })?;

            Some(MembershipError::AddressInUse {
                address: address.clone(),
                by: *by,
            })
        };

        if let Some(error) = taken(&member.raft).or_else(|| taken(&member.api)) {
            return Err(error);
        }
        if self.records.len() >= MAX_MEMBERS {
            return Err(MembershipError::TooMany { max: MAX_MEMBERS });
        }

        Ok(true)
    }

    /// Checks that `id` is a member. With `store`, its data directory must be the same.
    fn check_member(&self, id: ServerId, store: Option<StoreId>) -> Result<(), MembershipError> {
        let record = self
            .records
            .get(&id)
            .ok_or(MembershipError::NotAMember(id))?;
        if store.is_some() && record.store != store {
            return Err(MembershipError::Replaced(id));
        }
        Ok(())
    }

    /// Checks that the learner `id` can become a voter. Returns false if it already is one.
    pub(super) fn check_promotion(
        &self,
        id: ServerId,
        store: Option<StoreId>,
    ) -> Result<bool, MembershipError> {
        self.check_member(id, store)?;
        if self.voters.contains(&id) {
            return Ok(false);
        }

        let entries = self.lag(id);
        if entries > MAX_LAG {
            return Err(MembershipError::Behind {
                server: id,
                entries,
                bound: MAX_LAG,
            });
        }

        let mut voters = self.voters.clone();
        voters.insert(id);
        self.check_quorum(&voters)?;
        Ok(true)
    }

    /// Checks that `id` can be removed, and returns its role.
    pub(super) fn check_removal(
        &self,
        id: ServerId,
        store: Option<StoreId>,
    ) -> Result<Removal, MembershipError> {
        self.check_member(id, store)?;
        if !self.voters.contains(&id) {
            return Ok(Removal::Learner);
        }

        if self.voters.len() == 1 {
            return Err(MembershipError::LastVoter(id));
        }

        let mut voters = self.voters.clone();
        voters.remove(&id);
        self.check_quorum(&voters)?;

        Ok(if id == self.leader {
            Removal::Leader
        } else {
            Removal::Voter
        })
    }

    /// The next leader: `requested`, or the reachable voter with most of the log.
    pub(super) fn successor(
        &self,
        requested: Option<ServerId>,
    ) -> Result<ServerId, MembershipError> {
        match requested {
            Some(id) if !self.records.contains_key(&id) => Err(MembershipError::NotAMember(id)),
            Some(id) if !self.voters.contains(&id) => Err(MembershipError::NotAVoter(id)),
            Some(id) => Ok(id),
            None => {
                let others = self
                    .voters
                    .iter()
                    .filter(|id| **id != self.leader && !self.unreachable.contains(id));
                others
                    .copied()
                    .min_by_key(|id| (self.lag(*id), *id))
                    .ok_or(MembershipError::NoSuccessor)
            }
        }
    }

    /// Number of entries that `id` lacks.
    pub(super) fn lag(&self, id: ServerId) -> u64 {
        let matched = self.matched.get(&id).map_or(0, |at| at.saturating_add(1));
        self.last.saturating_add(1).saturating_sub(matched)
    }

    /// Checks that a majority of `voters` answers.
    fn check_quorum(&self, voters: &BTreeSet<ServerId>) -> Result<(), MembershipError> {
        let unreachable: Vec<ServerId> = voters
            .intersection(&self.unreachable)
            .filter(|id| **id != self.leader)
            .copied()
            .collect();

        let answering = voters.len() - unreachable.len();
        let needed = voters.len() / 2 + 1;
        if answering < needed {
            return Err(MembershipError::TooFew {
                answering,
                needed,
                unreachable,
            });
        }

        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn ids(all: &[u64]) -> BTreeSet<ServerId> {
        all.iter().copied().map(ServerId).collect()
    }

    fn member(id: u64) -> Member {
        Member {
            api: format!("s{id}:1"),
            raft: format!("s{id}:2"),
        }
    }

    /// Server 1 leads `voters`, and server 8 is a learner. All have the whole log, which ends at
    /// 1,000.
    fn group(voters: &[u64], unreachable: &[u64]) -> Group {
        let all = || voters.iter().copied().chain([8]);
        Group {
            leader: ServerId(1),
            last: 1_000,
            voters: ids(voters),
            records: all()
                .map(|id| {
                    (
                        ServerId(id),
                        MemberRecord::added(member(id), Some(StoreId(id))),
                    )
                })
                .collect(),
            matched: all().map(|id| (ServerId(id), 1_000)).collect(),
            unreachable: ids(unreachable),
            unfinished: None,
        }
    }

    #[test]
    fn addresses_and_ids_are_unique() {
        let group = group(&[1, 2, 3], &[]);
        let add =
            |id, place, store| group.check_addition(ServerId(id), &member(place), StoreId(store));
        assert_eq!(add(4, 4, 4), Ok(true));
        assert_eq!(add(8, 8, 8), Ok(false), "already a member");

        assert_eq!(
            add(8, 8, 9),
            Err(MembershipError::IsMember(ServerId(8))),
            "another data directory"
        );
        assert_eq!(add(8, 7, 8), Err(MembershipError::IsMember(ServerId(8))));

        let taken = MembershipError::AddressInUse {
            address: "s2:2".to_owned(),
            by: ServerId(2),
        };
        assert_eq!(add(4, 2, 4), Err(taken));

        let api = Member {
            api: "s3:1".to_owned(),
            raft: "new:2".to_owned(),
        };

        let taken = MembershipError::AddressInUse {
            address: "s3:1".to_owned(),
            by: ServerId(3),
        };
        assert_eq!(
            group.check_addition(ServerId(4), &api, StoreId(4)),
            Err(taken)
        );
    }

    #[test]
    fn group_size_is_limited() {
        let group = group(&[1, 2, 3, 4, 5, 6, 7, 9], &[]);
        let refused = group.check_addition(ServerId(10), &member(10), StoreId(10));
        assert_eq!(refused, Err(MembershipError::TooMany { max: 9 }));
    }

    #[test]
    fn learner_is_promoted_with_nearly_the_whole_log() {
        let mut group = group(&[1, 2, 3], &[]);
        assert_eq!(group.check_promotion(ServerId(8), None), Ok(true));
        assert_eq!(
            group.check_promotion(ServerId(2), None),
            Ok(false),
            "already a voter"
        );

        assert_eq!(
            group.check_promotion(ServerId(5), None),
            Err(MembershipError::NotAMember(ServerId(5)))
        );

        group.matched.insert(ServerId(8), 900);
        assert_eq!(group.check_promotion(ServerId(8), None), Ok(true));

        group.matched.insert(ServerId(8), 899);
        let behind = |entries| {
            Err(MembershipError::Behind {
                server: ServerId(8),
                entries,
                bound: 100,
            })
        };
        assert_eq!(group.check_promotion(ServerId(8), None), behind(101));

        group.matched.remove(&ServerId(8));
        assert_eq!(
            group.check_promotion(ServerId(8), None),
            behind(1_001),
            "unknown progress"
        );
    }

    #[test]
    fn request_for_a_replaced_server_is_refused() {
        let group = group(&[1, 2, 3], &[]);
        let replaced = |id| MembershipError::Replaced(ServerId(id));
        assert_eq!(
            group.check_removal(ServerId(2), Some(StoreId(2))),
            Ok(Removal::Voter)
        );

        assert_eq!(
            group.check_removal(ServerId(2), Some(StoreId(7))),
            Err(replaced(2))
        );

        assert_eq!(
            group.check_promotion(ServerId(8), Some(StoreId(8))),
            Ok(true)
        );
        assert_eq!(
            group.check_promotion(ServerId(8), Some(StoreId(7))),
            Err(replaced(8))
        );
    }

    #[test]
    fn changes_without_a_quorum_are_refused() {
        let too_few = |answering, needed, unreachable: &[u64]| {
            Err(MembershipError::TooFew {
                answering,
                needed,
                unreachable: unreachable.iter().copied().map(ServerId).collect(),
            })
        };

        let three = group(&[1, 2, 3], &[3]);
        assert_eq!(
            three.check_removal(ServerId(3), None),
            Ok(Removal::Voter),
            "the unreachable server is removed"
        );

        assert_eq!(three.check_removal(ServerId(2), None), too_few(1, 2, &[3]));
        assert_eq!(three.check_removal(ServerId(1), None), too_few(1, 2, &[3]));
        assert_eq!(
            three.check_promotion(ServerId(8), None),
            Ok(true),
            "three of four answer"
        );

        assert_eq!(
            group(&[1, 2], &[8]).check_promotion(ServerId(8), None),
            Ok(true),
            "two of three answer"
        );

        assert_eq!(
            group(&[1], &[8])
                .check_promotion(ServerId(8), None)
                .map_err(|_| ()),
            Err(())
        );

        assert_eq!(
            group(&[1, 2, 3, 4], &[3]).check_removal(ServerId(2), None),
            Ok(Removal::Voter)
        );
        assert_eq!(
            group(&[1, 2, 3], &[]).check_removal(ServerId(1), None),
            Ok(Removal::Leader)
        );

        assert_eq!(
            group(&[1, 2, 3], &[]).check_removal(ServerId(8), None),
            Ok(Removal::Learner)
        );

        assert_eq!(
            group(&[1], &[]).check_removal(ServerId(1), None),
            Err(MembershipError::LastVoter(ServerId(1)))
        );
        assert_eq!(
            group(&[1], &[]).check_removal(ServerId(7), None),
            Err(MembershipError::NotAMember(ServerId(7)))
        );
    }

    #[test]
    fn reachable_voter_with_most_of_the_log_is_successor() {
        let mut group = group(&[1, 2, 3, 4], &[2]);
        group.matched.insert(ServerId(3), 990);
        assert_eq!(group.successor(None), Ok(ServerId(4)));
        assert_eq!(
            group.successor(Some(ServerId(3))),
            Ok(ServerId(3)),
            "it can still catch up"
        );

        assert_eq!(
            group.successor(Some(ServerId(8))),
            Err(MembershipError::NotAVoter(ServerId(8)))
        );
        assert_eq!(
            group.successor(Some(ServerId(9))),
            Err(MembershipError::NotAMember(ServerId(9)))
        );

        group.unreachable = ids(&[2, 3, 4]);
        assert_eq!(group.successor(None), Err(MembershipError::NoSuccessor));
    }
}
