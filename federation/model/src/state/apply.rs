//! Applies commands. The same log entries give the same state on every server.

use std::collections::BTreeMap;
use std::sync::Arc;

use super::State;
use super::audit_record::PendingRecord;
use super::merge::LaterDrains;
use super::registration::Opening;
use crate::audit::Values;
use crate::cluster::{Cluster, Lease};
use crate::command::{Batch, Command};
use crate::drain::{Drain, Traffic};
use crate::endpoint_list::EndpointKey;
use crate::export::Export;
use crate::ids::{ClusterId, Incarnation, InstanceId, Revision, SessionNumber, UnixMillis};
use crate::item::ItemKey;
use crate::rejection::Rejection;
use crate::token::JoinToken;

/// The result of a command.
pub type Outcome = Result<(), Rejection>;

/// The result of a log entry.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Applied {
    /// One result per command, in order.
    pub outcomes: Vec<Outcome>,
    /// Keys of changed items, in order.
    pub changed: Vec<ItemKey>,
    /// Previous versions of exports that were removed or whose scope changed.
    pub previous_exports: Vec<Arc<Export>>,
    /// The changed endpoints of the exports that watchers can patch, by their index in `changed`.
    pub changed_endpoints: BTreeMap<usize, Vec<EndpointKey>>,
}

impl State {
    /// Applies the log entry at `revision`. A rejected command changes nothing and does not affect
    /// others.
    ///
    /// Time never goes back: an entry with an older time than its predecessor gets the
    /// predecessor's time. That happens when entries overtake each other, or when a new leader's
    /// clock is slightly behind.
    pub fn apply(&mut self, revision: Revision, batch: &Batch) -> Applied {
        let pristine = self.is_pristine();
        self.now = self.now.max(batch.at.shifted(self.clock_offset_ms));

        // A state from before incarnations existed keeps zero: its replicas are upgraded one by one
        // and would not agree on a value.
        if pristine {
            self.incarnation = Incarnation(self.now.0);
        }

        self.revision = revision;
        let mut outcomes = Vec::new();
        let mut changed = Vec::new();
        let mut previous_exports = Vec::new();
        let mut changed_endpoints = BTreeMap::new();

        self.advance_history(&mut changed);

        for command in &batch.commands {
            // A command can step the clock.
            let at = self.now;
            let old = command
                .export()
                .and_then(|new| self.export(&new.service, &new.cluster))
                .cloned();
            let record = PendingRecord::new(self, command);
            let old_value = self.audited_value(command);
            let first = changed.len();

            let outcome = self.apply_command(at, command, &mut changed, &mut previous_exports);
            if outcome.is_ok() {
                let values = old_value
                    .zip(self.audited_value(command))
                    .map(|(old, new)| Values { old, new });
                self.record(at, record, values, changed.get(first..).unwrap_or_default());
                self.record_decision(command);
                self.end_credential_after(command);
            }

            if changed.len() > first {
                // The key of the export is the last one.
                changed_endpoints.extend(
                    old.and_then(|old| Some((changed.len() - 1, self.changed_endpoints(&old)?))),
                );
            }

            outcomes.push(outcome);
        }

        self.advance_rotations(self.now, &mut changed);
        self.advance_drains(self.now, &mut changed);
        self.advance_gateway_drains(self.now, &mut changed);
        self.add_clusters_with_changed_viewers(&mut changed);

        Applied {
            outcomes,
            changed,
            previous_exports,
            changed_endpoints,
        }
    }

    /// Advances the revision over an entry without a batch. Each leader begins with such an entry.
    pub fn skip_to(&mut self, revision: Revision) {
        // A server that loads a snapshot repeats its revision, which must change nothing.
        if revision > self.revision {
            self.history.has_new_leader = self.supports_recovery();
        }
        self.revision = revision;
    }

    fn apply_command(
        &mut self,
        at: UnixMillis,
        command: &Command,
        changed: &mut Vec<ItemKey>,
        previous_exports: &mut Vec<Arc<Export>>,
    ) -> Outcome {
        if let Some(cluster) = command.agent_of() {
            self.check_membership(cluster)?;
        }

        match command {
            Command::Configure { vips } => {
                if !self.has_assigned_vips() {
                    self.vip_ranges = *vips;
                }
                Ok(())
            }
            Command::RegisterCluster(registration) => {
                self.check_session(&registration.cluster, SessionNumber(0))?;
                self.register(at, registration, changed)
            }
            Command::OpenSession {
                session,
                stream,
                registration_seq,
                registration,
            } => {
                let opening = Opening {
                    session: *session,
                    stream: *stream,
                    registration_seq: *registration_seq,
                };
                self.open_session(at, opening, registration, changed)
            }
            Command::RenewLease { cluster, instance } => {
                self.renew_lease(at, cluster, instance, changed)
            }
            Command::ExpireLeases => {
                self.expire_leases(at, changed);
                Ok(())
            }
            Command::PutExport {
                instance,
                session,
                export,
            } => {
                self.check_lease(&export.cluster, instance)?;
                self.check_session(&export.cluster, *session)?;
                self.put_export(at, export, changed, previous_exports)
            }
            Command::PatchExport {
                instance,
                session,
                base,
                patch,
            } => {
                self.check_lease(&patch.export.cluster, instance)?;
                self.check_session(&patch.export.cluster, *session)?;
                self.put_export(at, &self.patched(*base, patch)?, changed, previous_exports)
            }
            Command::RemoveExport {
                cluster,
                instance,
                session,
                service,
                generation,
            } => {
                self.check_lease(cluster, instance)?;
                self.check_session(cluster, *session)?;
                self.remove_export(cluster, service, *generation, changed, previous_exports)
            }
            Command::PutBundle {
                cluster,
                instance,
                session,
                bundle,
            } => {
                let owner = self.check_lease(cluster, instance)?.clone();
                self.check_session(cluster, *session)?;
                self.put_bundle(at, &owner, bundle, changed)
            }
            Command::Federate {
                trust_domain,
                relationship,
                bootstrap,
                by: _,
            } => self.federate(trust_domain, relationship, bootstrap.as_ref(), changed),
            Command::EndRelationship {
                trust_domain,
                by: _,
            } => self.end_relationship(trust_domain, changed),
            Command::PutFederatedBundle { bundle } => self.put_federated_bundle(bundle, changed),
            Command::CreateToken {
                hash,
                cluster,
                expires,
                by: _,
            } => {
                // Remove expired tokens, so that their number stays bounded.
                self.tokens.retain(|_, token| token.expires > at);

                let token = JoinToken {
                    hash: *hash,
                    cluster: cluster.clone(),
                    expires: *expires,
                    used_by: None,
                    trust_domain: None,
                    replaces_owner: false,
                };

                // A retried command must not reset a token that was used in the meantime.
                self.tokens.entry(*hash).or_insert(token);
                Ok(())
            }
            Command::RedeemToken { hash, cluster, key } => {
                self.redeem_token(hash, cluster, *key, changed)
            }
            Command::AllowReplacement { hash, by: _ } => {
                self.tokens
                    .get_mut(hash)
                    .ok_or(Rejection::UnknownToken)?
                    .replaces_owner = true;
                Ok(())
            }
            Command::JoinCluster(join) if self.is_declared_join(join) => {
                self.join_declared(join, changed)
            }
            Command::JoinCluster(join) => self.join_cluster(join, changed),
            Command::AdoptCluster { cluster, owner } => {
                self.adopt_cluster(cluster, *owner, changed)
            }
            Command::Rotate {
                cluster,
                sequence,
                without,
                by: _,
            } => self.rotate(at, cluster, *sequence, without, changed),
            Command::AbortRotation { cluster, by: _ } => self.abort_rotation(at, cluster, changed),
            Command::ConfirmTrust {
                cluster,
                instance,
                applied,
            } => self.confirm_trust(cluster, instance, *applied),
            Command::PutFailoverInputs {
                cluster,
                instance,
                inputs,
            } => {
                self.check_lease(cluster, instance)?;
                inputs.check_bounds()?;
                self.failover_inputs
                    .insert(cluster.clone(), Arc::clone(inputs));
                Ok(())
            }
            Command::Revoke {
                trust_domain,
                what,
                lifted,
                by: _,
            } => self.revoke(trust_domain, what, *lifted, changed),
            Command::Drain {
                cluster,
                to,
                duration_ms,
                force,
                by: _,
            } => self.drain(at, cluster, *to, *duration_ms, *force),
            Command::StartDrain {
                cluster,
                scope,
                to,
                duration_ms,
                options,
                checked_at,
                by: _,
            } => {
                let drain = Drain {
                    options: *options,
                    ..Drain::new(at, *duration_ms, Traffic::ALL, *to)
                };
                self.start_drain(cluster, scope, drain, *checked_at)
            }
            Command::AbortDrain {
                cluster,
                scope,
                started_at,
                ..
            } => self.abort_drain(at, cluster, scope, *started_at),
            Command::GrantHost {
                host,
                grants,
                by: _,
            } => self.grant_host(host, grants, changed),
            Command::DrainGateway {
                cluster,
                gateway,
                to,
                duration_ms,
                by: _,
            } => self.drain_gateway(at, cluster, *gateway, *to, *duration_ms),
            Command::RemoveCluster { cluster, by: _ } => {
                self.remove_cluster(at, cluster, changed, previous_exports)
            }
            Command::ReleaseUnusedVips { keep_ms } => {
                self.release_unused_vips(at, *keep_ms, changed);
                Ok(())
            }
            Command::RevokeToken { hash, by: _ } => self
                .tokens
                .remove(hash)
                .map(drop)
                .ok_or(Rejection::UnknownToken),
            Command::AssignTrustDomain {
                cluster,
                trust_domain,
                token,
                by: _,
            } => self.assign_domain(cluster, trust_domain, token.as_ref()),
            Command::RaiseCommandSet { to } => {
                self.raise_command_set(*to);
                Ok(())
            }
            Command::RecordRollback {
                cluster,
                from,
                seen,
            } => self.record_rollback(*from, *seen, cluster, changed),
            Command::MergeSavedState {
                cluster: _,
                decisions,
                vips,
            } => {
                self.merge_decisions(
                    decisions,
                    LaterDrains::OnlyFences,
                    changed,
                    previous_exports,
                );
                self.claim_vips(vips, changed);
                Ok(())
            }
            Command::ConfirmPublished { cluster, session } => {
                self.check_session(cluster, *session)?;
                self.confirm_published(cluster, changed)
            }
            Command::StepClock {
                from_offset_ms,
                by_ms,
            } => {
                self.step_clock(*from_offset_ms, *by_ms, changed);
                Ok(())
            }
            Command::SkipInRotation { cluster, without } => self.skip_in_rotation(cluster, without),
            Command::GrantCluster {
                cluster,
                updates,
                by: _,
            } => self.grant_cluster(cluster, updates, changed, previous_exports),
            Command::PutIntermediate {
                server,
                intermediate,
            } => {
                self.intermediates.insert(*server, intermediate.clone());
                Ok(())
            }
            Command::Declare(declaration) => self.declare(declaration, changed, previous_exports),
            Command::MergeDeclared(saved) => {
                self.merge_declared(saved, changed, previous_exports);
                Ok(())
            }
            Command::RecordOperation { .. } | Command::RecordAccess { .. } => Ok(()),
        }
    }

    /// Rejects commands from outside of the present session of `cluster`.
    fn check_session(&self, cluster: &ClusterId, session: SessionNumber) -> Outcome {
        match self.session_number(cluster) {
            present if present == session => Ok(()),
            present => Err(Rejection::Fenced {
                cluster: cluster.clone(),
                present,
            }),
        }
    }

    /// The cluster, if `instance` holds its lease or the lease has expired.
    pub(super) fn check_lease(
        &self,
        cluster: &ClusterId,
        instance: &InstanceId,
    ) -> Result<&Cluster, Rejection> {
        let found = self.clusters.get(cluster);
        let found = found.ok_or_else(|| Rejection::UnknownCluster {
            cluster: cluster.clone(),
        })?;

        match &found.lease {
            Lease::Held {
                instance: holder,
                until,
            } if holder != instance => Err(Rejection::LeaseHeld {
                cluster: cluster.clone(),
                until: *until,
            }),
            _ => Ok(found),
        }
    }
}
