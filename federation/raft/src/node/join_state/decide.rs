//! Decides what a server with an empty data directory does, from the answers of the other servers.

use std::collections::{BTreeMap, BTreeSet};

use federation_model::ServerId;

use super::{JoinState, WaitReason};
use crate::peer::wire::ServerInfo;
use crate::types::{StoreId, node_id};

#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) enum JoinDecision {
    /// Bootstrap the group with these data directories.
    Bootstrap(BTreeMap<ServerId, StoreId>),
    /// Enter this state. [`JoinState::Member`] is final; other states last until the answers
    /// change.
    Enter(JoinState),
}

/// Decides for server `me` with the data directory `own.store`. `answers` are those of the other
/// servers.
///
/// The first of the initial members bootstraps the group, once all of them answer and are empty. If
/// a group exists and knows this server with another data directory, the server has lost its data.
/// It must not continue as that voter, because it does not know its votes and acknowledged entries.
pub(super) fn decide(
    me: ServerId,
    own: &ServerInfo,
    answers: &BTreeMap<ServerId, ServerInfo>,
) -> JoinDecision {
    let groups = answers.values().filter(|info| !info.records.is_empty());
    if let Some(latest) = groups.max_by_key(|info| info.membership_at) {
        return JoinDecision::Enter(match latest.records.get(&node_id(me)) {
            Some(record) if record.store == Some(own.store) => JoinState::Member,
            Some(_) => JoinState::DataLost,
            None => JoinState::Waiting(WaitReason::ToBeAdded),
        });
    }

    let wait = |reason| JoinDecision::Enter(JoinState::Waiting(reason));
    let Some(first) = own.initial_members.first() else {
        return wait(WaitReason::ToBeAdded);
    };

    let differs = |(id, info): (&ServerId, &ServerInfo)| {
        (info.initial_members != own.initial_members).then_some(*id)
    };
    if let Some(other) = answers.iter().find_map(differs) {
        return wait(WaitReason::ConfigMismatch(other));
    }

    if *first != me {
        return wait(WaitReason::Bootstrap(*first));
    }

    let is_ready = |id: &ServerId| *id == me || answers.get(id).is_some_and(|info| info.pristine);
    let missing: BTreeSet<ServerId> = own
        .initial_members
        .iter()
        .filter(|id| !is_ready(id))
        .copied()
        .collect();
    if !missing.is_empty() {
        return wait(WaitReason::InitialMembers(missing));
    }

    let stores = answers
        .iter()
        .map(|(id, info)| (*id, info.store))
        .chain([(me, own.store)]);

    JoinDecision::Bootstrap(
        stores
            .filter(|(id, _)| own.initial_members.contains(id))
            .collect(),
    )
}

#[cfg(test)]
mod tests {
    use federation_model::Revision;
    use openraft::CommittedLeaderId;

    use super::*;
    use crate::types::{LogId, Member, MemberRecord};

    fn ids(all: &[u64]) -> BTreeSet<ServerId> {
        all.iter().copied().map(ServerId).collect()
    }

    fn empty(store: u64, initial_members: &[u64]) -> ServerInfo {
        ServerInfo {
            store: StoreId(store),
            pristine: true,
            initial_members: ids(initial_members),
            membership_at: None,
            records: BTreeMap::new(),
            applied: Revision(0),
            version: String::new(),
            command_set: 0,
            view: Default::default(),
        }
    }

    /// A server that knows these members, each with its data directory.
    fn member_of(at: u64, records: &[(u64, Option<u64>)]) -> ServerInfo {
        let record = |(id, store): &(u64, Option<u64>)| {
            (
                *id,
                MemberRecord::added(Member::default(), store.map(StoreId)),
            )
        };

        ServerInfo {
            pristine: false,
            membership_at: Some(LogId::new(CommittedLeaderId::new(1, 1), at)),
            records: records.iter().map(record).collect(),
            ..empty(99, &[1, 2, 3])
        }
    }

    fn decision(me: u64, own: &ServerInfo, answers: &[(u64, ServerInfo)]) -> JoinDecision {
        let answers = answers
            .iter()
            .map(|(id, info)| (ServerId(*id), info.clone()))
            .collect();
        decide(ServerId(me), own, &answers)
    }

    fn waits(reason: WaitReason) -> JoinDecision {
        JoinDecision::Enter(JoinState::Waiting(reason))
    }

    #[test]
    fn first_server_bootstraps_when_all_initial_members_are_empty() {
        let all = &[1, 2, 3];
        let bootstraps = |stores: &[(u64, u64)]| {
            JoinDecision::Bootstrap(
                stores
                    .iter()
                    .map(|(id, store)| (ServerId(*id), StoreId(*store)))
                    .collect(),
            )
        };

        let both = [(2, empty(22, all)), (3, empty(33, all))];
        assert_eq!(
            decision(1, &empty(11, all), &both),
            bootstraps(&[(1, 11), (2, 22), (3, 33)])
        );

        assert_eq!(
            decision(1, &empty(11, &[1]), &[]),
            bootstraps(&[(1, 11)]),
            "a single server"
        );

        assert_eq!(
            decision(2, &empty(22, all), &both),
            waits(WaitReason::Bootstrap(ServerId(1)))
        );

        assert_eq!(
            decision(1, &empty(11, all), &both[..1]),
            waits(WaitReason::InitialMembers(ids(&[3])))
        );
        assert_eq!(
            decision(1, &empty(11, all), &[]),
            waits(WaitReason::InitialMembers(ids(&[2, 3])))
        );
    }

    #[test]
    fn no_bootstrap_with_a_used_disk_or_different_members() {
        let all = &[1, 2, 3];
        let voted = ServerInfo {
            pristine: false,
            ..empty(22, all)
        };

        let answers = [(2, voted), (3, empty(33, all))];
        assert_eq!(
            decision(1, &empty(11, all), &answers),
            waits(WaitReason::InitialMembers(ids(&[2])))
        );

        for other in [&[2, 3][..], &[]] {
            let answers = [(2, empty(22, all)), (3, empty(33, other))];
            assert_eq!(
                decision(1, &empty(11, all), &answers),
                waits(WaitReason::ConfigMismatch(ServerId(3)))
            );
        }
    }

    #[test]
    fn joining_server_never_bootstraps() {
        for answers in [&[][..], &[(2, empty(22, &[]))]] {
            assert_eq!(
                decision(1, &empty(11, &[]), answers),
                waits(WaitReason::ToBeAdded)
            );
        }
    }

    #[test]
    fn server_is_member_only_with_its_own_data_directory() {
        let own = empty(11, &[1, 2, 3]);

        let cases = [
            (
                member_of(5, &[(1, Some(11)), (2, Some(22))]),
                JoinState::Member,
            ),
            (
                member_of(5, &[(1, Some(12)), (2, Some(22))]),
                JoinState::DataLost,
            ),
            // Groups that are older than store ids cannot include an empty data directory.
            (member_of(5, &[(1, None), (2, None)]), JoinState::DataLost),
            (
                member_of(5, &[(2, Some(22))]),
                JoinState::Waiting(WaitReason::ToBeAdded),
            ),
        ];

        for (group, expected) in cases {
            // The answer of another empty server changes nothing.
            let answers = [(2, group.clone()), (3, empty(33, &[1, 2, 3]))];
            assert_eq!(
                decision(1, &own, &answers),
                JoinDecision::Enter(expected),
                "{group:?}"
            );
        }
    }

    #[test]
    fn latest_membership_decides() {
        let before = member_of(5, &[(1, Some(10))]);

        let after = member_of(9, &[(1, Some(11))]);
        for answers in [
            [(2, before.clone()), (3, after.clone())],
            [(2, after), (3, before)],
        ] {
            assert_eq!(
                decision(1, &empty(11, &[]), &answers),
                JoinDecision::Enter(JoinState::Member)
            );
        }
    }
}
