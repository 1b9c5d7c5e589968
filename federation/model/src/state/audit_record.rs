//! Audit records of commands. A record is prepared before the command is applied and written if the
//! command had an effect.

use super::State;
use super::owners::JoinKind;
use crate::audit::{Actor, Change, Values};
use crate::command::{Command, Registration};
use crate::drain::DrainScope;
use crate::export::Export;
use crate::ids::{ClusterId, UnixMillis};
use crate::item::ItemKey;
use crate::token::Join;

/// A record that is written if the command has an effect.
#[derive(Debug)]
pub(super) enum PendingRecord {
    /// The command is not audited.
    None,
    /// Written if an item of the catalog changes.
    IfChanged(Actor, Change),
    /// Written if the command is accepted, for changes that no item shows.
    IfAccepted(Actor, Change),
    /// One record for each cluster whose lease expires.
    ExpiredLeases,
}

impl PendingRecord {
    pub(super) fn new(state: &State, command: &Command) -> Self {
        let agent = |cluster: &ClusterId| Actor::Agent(cluster.clone());
        let of_export = |export: &Export| {
            let service = export.service.clone();
            let change = match state.export(&export.service, &export.cluster) {
                None => Change::ExportAdded { service },
                Some(present) if present.same_spec(export) => Change::EndpointsChanged { service },
                Some(_) => Change::ExportChanged { service },
            };
            Self::IfChanged(agent(&export.cluster), change)
        };

        match command {
            Command::Configure { vips }
                if state.vip_ranges == *vips || state.has_assigned_vips() =>
            {
                Self::None
            }
            Command::Configure { .. } => Self::IfAccepted(Actor::Servers, Change::VipsConfigured),
            Command::RegisterCluster(Registration { cluster, .. })
            | Command::OpenSession {
                registration: Registration { cluster, .. },
                ..
            }
            | Command::RenewLease { cluster, .. } => {
                Self::IfChanged(agent(cluster), Change::ClusterRegistered)
            }
            Command::ExpireLeases => Self::ExpiredLeases,
            Command::PutExport { export, .. } => of_export(export),
            Command::PatchExport { patch, .. } => of_export(&patch.export),
            Command::RaiseCommandSet { .. }
            | Command::RecordRollback { .. }
            | Command::StepClock { .. }
            | Command::MergeSavedState { .. }
            | Command::ConfirmPublished { .. } => Self::None,
            // These write their own records, one for each change.
            Command::Declare(_) | Command::MergeDeclared(_) => Self::None,
            Command::RemoveExport {
                cluster, service, ..
            } => Self::IfChanged(
                agent(cluster),
                Change::ExportRemoved {
                    service: service.clone(),
                },
            ),
            Command::PutBundle {
                cluster, bundle, ..
            } => {
                let trust_domain = bundle.trust_domain.clone();
                let sequence = bundle.sequence;
                Self::IfChanged(
                    agent(cluster),
                    Change::BundlePublished {
                        trust_domain,
                        sequence,
                    },
                )
            }
            Command::CreateToken { hash, .. } if state.tokens.contains_key(hash) => Self::None,
            Command::CreateToken {
                cluster,
                expires,
                by,
                ..
            } => {
                let actor = by.clone().map_or(Actor::NotRecorded, Actor::Operator);
                Self::IfAccepted(
                    actor,
                    Change::TokenCreated {
                        cluster: cluster.clone(),
                        expires: *expires,
                    },
                )
            }
            Command::AllowReplacement { hash, by } => match state.tokens.get(hash) {
                Some(token) if !token.replaces_owner => {
                    let change = Change::ReplacementAllowed {
                        cluster: token.cluster.clone(),
                    };
                    Self::IfAccepted(Actor::Operator(by.clone()), change)
                }
                _ => Self::None,
            },
            Command::AdoptCluster { cluster, .. } => {
                Self::IfChanged(agent(cluster), Change::OwnerRecorded)
            }
            Command::JoinCluster(join)
                if state.classify_join(join, state.now) == Ok(JoinKind::Replacement) =>
            {
                Self::IfAccepted(agent(&join.cluster), Change::OwnerReplaced)
            }
            Command::JoinCluster(join)
                if state.classify_declared_join(join, state.now) == Ok(JoinKind::First) =>
            {
                Self::IfAccepted(agent(&join.cluster), Change::TokenRedeemed)
            }
            Command::JoinCluster(Join { hash, cluster, .. })
            | Command::RedeemToken { hash, cluster, .. } => match state.tokens.get(hash) {
                Some(token) if token.used_by.is_none() => {
                    Self::IfAccepted(agent(cluster), Change::TokenRedeemed)
                }
                _ => Self::None,
            },
            Command::Rotate { cluster, .. } if !state.clusters.contains_key(cluster) => Self::None,
            Command::Rotate {
                cluster,
                without,
                by,
                ..
            } => {
                let skipped = without.iter().cloned().collect();
                Self::IfAccepted(
                    Actor::Operator(by.clone()),
                    Change::RotationRequested {
                        cluster: cluster.clone(),
                        skipped,
                    },
                )
            }
            Command::SkipInRotation { cluster, without } => {
                let change = Change::RotationRequested {
                    cluster: cluster.clone(),
                    skipped: without.iter().cloned().collect(),
                };
                Self::IfAccepted(Actor::Servers, change)
            }
            Command::AbortRotation { cluster, by } => {
                let change = Change::RotationAborted {
                    cluster: cluster.clone(),
                };
                Self::IfAccepted(Actor::Operator(by.clone()), change)
            }
            Command::ConfirmTrust { .. }
            | Command::PutFailoverInputs { .. }
            | Command::ReleaseUnusedVips { .. } => Self::None,
            Command::RevokeToken { hash, by } => match state.tokens.get(hash) {
                Some(token) => Self::IfAccepted(
                    Actor::Operator(by.clone()),
                    Change::TokenRevoked {
                        cluster: token.cluster.clone(),
                    },
                ),
                None => Self::None,
            },
            Command::AssignTrustDomain {
                cluster,
                trust_domain,
                by,
                ..
            } => {
                let cluster = cluster.clone();
                let trust_domain = trust_domain.clone();
                let change = Change::TrustDomainAssigned {
                    cluster,
                    trust_domain,
                };
                Self::IfAccepted(Actor::Operator(by.clone()), change)
            }
            Command::Revoke {
                trust_domain,
                what,
                lifted,
                by,
            } => {
                let is_revoked = state
                    .revoked
                    .get(trust_domain)
                    .is_some_and(|revoked| revoked.contains(what));
                if is_revoked != *lifted {
                    return Self::None;
                }

                let trust_domain = trust_domain.clone();
                let what = what.clone();
                let lifted = *lifted;

                Self::IfAccepted(
                    Actor::Operator(by.clone()),
                    Change::Revoked {
                        trust_domain,
                        what,
                        lifted,
                    },
                )
            }
            Command::Federate {
                trust_domain,
                relationship,
                by,
                ..
            } => {
                let trust_domain = trust_domain.clone();
                let endpoint = relationship.endpoint.to_string();
                Self::IfAccepted(
                    Actor::Operator(by.clone()),
                    Change::Federated {
                        trust_domain,
                        endpoint,
                    },
                )
            }
            Command::EndRelationship { trust_domain, by } => {
                let change = Change::FederationEnded {
                    trust_domain: trust_domain.clone(),
                };
                Self::IfAccepted(Actor::Operator(by.clone()), change)
            }
            Command::PutFederatedBundle { bundle } => {
                let trust_domain = bundle.trust_domain.clone();
                let sequence = bundle.sequence;
                Self::IfChanged(
                    Actor::Servers,
                    Change::BundlePublished {
                        trust_domain,
                        sequence,
                    },
                )
            }
            Command::Drain {
                cluster, to, by, ..
            }
            | Command::StartDrain {
                cluster,
                scope: DrainScope::Cluster,
                to,
                by,
                ..
            } => {
                let change = Change::DrainRequested {
                    cluster: cluster.clone(),
                    to: *to,
                };
                Self::IfAccepted(Actor::Operator(by.clone()), change)
            }
            Command::StartDrain {
                cluster,
                scope,
                to,
                by,
                ..
            } => {
                let change = Change::PartialDrainRequested {
                    cluster: cluster.clone(),
                    scope: scope.clone(),
                    to: *to,
                };
                Self::IfAccepted(Actor::Operator(by.clone()), change)
            }
            Command::AbortDrain {
                cluster,
                scope,
                service,
                failed_share,
                ..
            } => {
                let cluster = cluster.clone();
                let scope = scope.clone();
                let service = service.clone();

                let change = Change::DrainAborted {
                    cluster,
                    scope,
                    service,
                    failed_share: *failed_share,
                };
                Self::IfAccepted(Actor::Servers, change)
            }
            Command::GrantHost { host, grants, by } => {
                let change = Change::HostGranted {
                    host: host.clone(),
                    clusters: grants.keys().cloned().collect(),
                };
                Self::IfChanged(Actor::Operator(by.clone()), change)
            }
            Command::DrainGateway {
                cluster,
                gateway,
                to,
                by,
                ..
            } => {
                let change = Change::GatewayDrainRequested {
                    cluster: cluster.clone(),
                    gateway: *gateway,
                    to: *to,
                };
                Self::IfAccepted(Actor::Operator(by.clone()), change)
            }
            Command::RemoveCluster { cluster, by } => {
                let change = Change::ClusterRemoved {
                    cluster: cluster.clone(),
                };
                Self::IfAccepted(Actor::Operator(by.clone()), change)
            }
            Command::GrantCluster { cluster, by, .. } => {
                let change = Change::ClusterGranted {
                    cluster: cluster.clone(),
                };
                Self::IfAccepted(Actor::Operator(by.clone()), change)
            }
            Command::PutIntermediate {
                server,
                intermediate,
            } if state.intermediates.get(server) == Some(intermediate) => Self::None,
            Command::PutIntermediate { server, .. } => Self::IfAccepted(
                Actor::Servers,
                Change::IntermediateLoaded { server: *server },
            ),
            Command::RecordAccess { actor, access } => {
                Self::IfAccepted(actor.clone(), Change::Access(access.clone()))
            }
            Command::RecordOperation { by, operation } => Self::IfAccepted(
                Actor::Operator(by.clone()),
                Change::ServerOperation(operation.clone()),
            ),
        }
    }
}

impl State {
    pub(super) fn record(
        &mut self,
        at: UnixMillis,
        pending: PendingRecord,
        values: Option<Values>,
        changed: &[ItemKey],
    ) {
        let revision = self.revision;

        match pending {
            PendingRecord::IfAccepted(actor, change) => self
                .audit
                .record_with_values(revision, at, actor, change, values),
            PendingRecord::IfChanged(actor, change) if !changed.is_empty() => {
                self.audit
                    .record_with_values(revision, at, actor, change, values);
            }
            PendingRecord::ExpiredLeases => {
                for key in changed {
                    if let ItemKey::Cluster(cluster) = key {
                        let change = Change::LeaseExpired {
                            cluster: cluster.clone(),
                        };
                        self.audit.record(revision, at, Actor::Servers, change);
                    }
                }
            }
            PendingRecord::None | PendingRecord::IfChanged(..) => {}
        }
    }
}
