//! Registers clusters, and opens the sessions of their agents.

use super::State;
use super::apply::Outcome;
use crate::cluster::{Cluster, Lease, MAX_GATEWAYS};
use crate::cluster_grant::ClusterGrant;
use crate::command::Registration;
use crate::connectivity::MAX_RELAYS;
use crate::global_host::{MAX_GLOBAL_HOSTS, MAX_HOST_ADDRESSES};
use crate::ids::{SessionNumber, StreamId, UnixMillis};
use crate::item::ItemKey;
use crate::named_gateway::MAX_NAMED_GATEWAYS;
use crate::rejection::{Rejection, check_limits};
use crate::session::Session;

/// The session that a stream opens, or in which it registers again.
#[derive(Debug, Clone, Copy)]
pub(super) struct Opening {
    pub(super) session: SessionNumber,
    pub(super) stream: StreamId,
    pub(super) registration_seq: u64,
}

impl State {
    pub(super) fn register(
        &mut self,
        at: UnixMillis,
        new: &Registration,
        changed: &mut Vec<ItemKey>,
    ) -> Outcome {
        check_bounds(new)?;
        self.check_domain_is_free(&new.cluster, &new.trust_domain)?;
        self.check_domain_change(&new.cluster, &new.trust_domain)?;
        if self.clusters.contains_key(&new.cluster) {
            self.check_lease(&new.cluster, &new.instance)?;
        }

        let until = self.lease_until(at, &new.cluster);
        let present = self.clusters.get(&new.cluster);
        let mut cluster = registered_cluster(new, present, until);
        if present.is_none() {
            cluster.host_grants = self.decisions.grants_of(&new.cluster);
        }
        cluster.set_grant(self.grant_of(&new.cluster));

        let is_visible = present.is_none_or(|present| !present.same_for_watchers(&cluster));
        let previous = self.clusters.insert(new.cluster.clone(), cluster);

        // A cluster that changes its trust domain loses the old bundle.
        if let Some(old) = previous
            .map(|c| c.trust_domain)
            .filter(|d| d != &new.trust_domain)
        {
            self.bundles.remove(&old);
            self.rotations.remove(&old);
            changed.push(ItemKey::Bundle(old));
        }

        if is_visible {
            changed.push(ItemKey::Cluster(new.cluster.clone()));
        }
        self.merge_claims(new, changed);
        self.adopt_provisional_vips(new, changed);

        Ok(())
    }

    pub(super) fn open_session(
        &mut self,
        at: UnixMillis,
        opening: Opening,
        registration: &Registration,
        changed: &mut Vec<ItemKey>,
    ) -> Outcome {
        let Opening {
            session: number,
            stream,
            registration_seq,
        } = opening;

        let Registration {
            cluster, instance, ..
        } = registration;

        let present = self.sessions.get(cluster);
        let again = present.filter(|present| present.number == number && present.stream == stream);
        if again.is_none() && number <= self.session_number(cluster) {
            return Err(Rejection::Fenced {
                cluster: cluster.clone(),
                present: self.session_number(cluster),
            });
        }

        if again.is_some_and(|present| present.registration_seq > registration_seq) {
            // A late duplicate: the stream has registered again since.
            return Ok(());
        }

        // A new session starts without withdrawals, because commands of the old one are rejected.
        let withdrawn = again
            .map(|present| present.withdrawn.clone())
            .unwrap_or_default();
        self.register(at, registration, changed)?;

        let session = Session {
            number,
            stream,
            registration_seq,
            instance: instance.clone(),
            withdrawn,
        };

        self.sessions.insert(cluster.clone(), session);
        Ok(())
    }
}

fn check_bounds(new: &Registration) -> Outcome {
    let connectivity = new.connectivity.as_ref();
    let most_addresses = new
        .ingress_hosts
        .values()
        .map(|host| host.addresses.len())
        .max()
        .unwrap_or(0);

    check_limits(&[
        ("gateways", new.gateways.len(), MAX_GATEWAYS),
        (
            "host names of gateways",
            new.named_gateways.len(),
            MAX_NAMED_GATEWAYS,
        ),
        (
            "private gateways",
            connectivity.map_or(0, |it| it.private_gateways.len()),
            MAX_GATEWAYS,
        ),
        (
            "relays",
            connectivity.map_or(0, |it| it.relays.len()),
            MAX_RELAYS,
        ),
        ("global hosts", new.ingress_hosts.len(), MAX_GLOBAL_HOSTS),
        (
            "addresses of a global host",
            most_addresses,
            MAX_HOST_ADDRESSES,
        ),
    ])
}

/// The cluster as `new` describes it, with the drains and grants of `present`.
fn registered_cluster(new: &Registration, present: Option<&Cluster>, until: UnixMillis) -> Cluster {
    Cluster {
        id: new.cluster.clone(),
        network: new.network.clone(),
        region: new.region.clone(),
        zone: new.zone.clone(),
        trust_domain: new.trust_domain.clone(),
        gateways: new.gateways.clone(),
        named_gateways: new.named_gateways.clone(),
        connectivity: new.connectivity.clone(),
        lease: Lease::Held {
            instance: new.instance.clone(),
            until,
        },
        traffic: present.map(|present| present.traffic).unwrap_or_default(),
        gateway_traffic: present
            .map(|present| present.gateway_traffic.clone())
            .unwrap_or_default(),
        partial_traffic: present
            .map(|present| present.partial_traffic.clone())
            .unwrap_or_default(),
        closing: present
            .map(|present| present.closing.clone())
            .unwrap_or_default(),
        drains: present
            .map(|present| present.drains.clone())
            .unwrap_or_default(),
        awaits_agent: present.is_some_and(|present| present.awaits_agent),
        ingress_hosts: new.ingress_hosts.clone(),
        grant: ClusterGrant::default(),
        host_grants: present
            .map(|present| present.host_grants.clone())
            .unwrap_or_default(),
    }
}
