//! Members and grants that an administrator declares in a file, usually from Git.
//!
//! A declared credential has the form of a join token, but it does not expire, and a rebuilt
//! cluster can use it again. The file contains only its hash.

use std::collections::{BTreeMap, BTreeSet};

use serde::{Deserialize, Serialize};

use crate::cluster_grant::NamespacePattern;
use crate::global_host::{GlobalHost, HostGrant};
use crate::ids::{ClusterId, Region};
use crate::owner::Owner;
use crate::token::TokenHash;
use crate::trust_domain::TrustDomain;
use crate::user::UserRole;

/// One version of the file.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Declaration {
    pub clusterset: TrustDomain,
    /// The servers accept only a higher generation than the applied one.
    pub generation: u64,
    pub members: BTreeMap<ClusterId, DeclaredMember>,
}

/// The entry of one cluster. The removal of a field never allows more than before.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct DeclaredMember {
    /// Absent: the cluster needs a join token.
    pub credential: Option<TokenHash>,
    /// Whether the credential may replace the agent of a cluster that is gone.
    pub may_replace: bool,
    pub is_removed: bool,
    /// Whether the entry may remove exports of a connected cluster.
    pub is_forced: bool,
    /// Absent: unchanged.
    pub namespaces: Option<BTreeSet<NamespacePattern>>,
    /// Absent: unchanged.
    pub region: Option<Region>,
    /// Absent: unchanged.
    pub trust_domain: Option<TrustDomain>,
    pub logins: Option<UserRole>,
    pub hosts: BTreeMap<GlobalHost, HostGrant>,
}

/// What the catalog keeps about declarations. It is part of the signed operator state.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct DeclaredState {
    pub(crate) applied: Option<Declaration>,
    /// The credentials that a removal or revocation has ended. No declaration makes them valid
    /// again, so the set only grows.
    pub(crate) ended: BTreeSet<TokenHash>,
    /// The last join of each cluster with a declared credential.
    pub(crate) joins: BTreeMap<ClusterId, DeclaredJoin>,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct DeclaredJoin {
    pub(crate) credential: TokenHash,
    pub(crate) owner: Owner,
}

impl DeclaredState {
    pub fn is_empty(&self) -> bool {
        *self == Self::default()
    }

    pub fn applied(&self) -> Option<&Declaration> {
        self.applied.as_ref()
    }

    /// The generation of the applied declaration; zero if there is none.
    pub fn generation(&self) -> u64 {
        self.applied.as_ref().map_or(0, |it| it.generation)
    }

    pub fn members(&self) -> impl Iterator<Item = (&ClusterId, &DeclaredMember)> {
        self.applied.iter().flat_map(|it| &it.members)
    }

    pub fn member(&self, cluster: &ClusterId) -> Option<&DeclaredMember> {
        self.applied.as_ref()?.members.get(cluster)
    }

    /// The cluster that is declared with this credential, also if the credential has ended.
    pub fn cluster_of(&self, credential: &TokenHash) -> Option<&ClusterId> {
        self.members()
            .find(|(_, member)| member.credential.as_ref() == Some(credential))
            .map(|(cluster, _)| cluster)
    }

    pub fn has_ended(&self, credential: &TokenHash) -> bool {
        self.ended.contains(credential)
    }

    /// Whether this copy has a later declaration or more ended credentials than `known`.
    pub fn adds_to(&self, known: &Self) -> bool {
        self.generation() > known.generation() || !self.ended.is_subset(&known.ended)
    }
}
