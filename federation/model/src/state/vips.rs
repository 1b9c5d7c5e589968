//! Assigns VIPs to services, and takes them back from services that are not exported any more.

use std::collections::BTreeSet;
use std::net::Ipv4Addr;

use super::State;
use super::apply::Outcome;
use crate::command::Registration;
use crate::ids::{ServiceId, UnixMillis};
use crate::item::ItemKey;
use crate::rejection::Rejection;
use crate::vip::Vip;

/// One in this many VIPs stays available for new services, if unused VIPs can be released for that.
const RESERVE_DIVISOR: usize = 16;

/// How far one claim can advance the next VIP. Limits the memory that a false claim takes.
const MAX_CLAIMED_RANGE: u32 = 65_536;

/// How many provisional VIPs are tried for one service. It then gets the next VIP of the range.
const MAX_CANDIDATES: usize = 16;

impl State {
    /// Assigns a VIP to a service that has none. Reuses one only when the range is exhausted,
    /// because clients may still know the address of its previous service.
    pub(super) fn assign_vip(&mut self, service: &ServiceId) -> Outcome {
        let mut index = self.next_vip;
        while self.adopted_vips.contains(&index) {
            index += 1;
        }

        let vip = match self.vip_ranges.nth(index) {
            Some(vip) => {
                self.next_vip = index + 1;
                self.adopted_vips.retain(|adopted| *adopted > index);
                vip
            }
            None => self.free_vips.pop_front().ok_or(Rejection::VipsExhausted)?,
        };

        self.vips.insert(service.clone(), vip);
        Ok(())
    }

    /// Lets the services that were exported without servers keep the VIPs that their clients know.
    pub(super) fn adopt_provisional_vips(
        &mut self,
        registration: &Registration,
        changed: &mut Vec<ItemKey>,
    ) {
        let grant = self.grant_of(&registration.cluster);

        for service in &registration.provisional_vips {
            if self.vips.contains_key(service) || !grant.allows(&service.namespace) {
                continue;
            }

            let mut candidates = self.vip_ranges.provisional(service).take(MAX_CANDIDATES);
            if let Some(vip) = candidates.find(|vip| self.is_adoptable(*vip)) {
                self.adopt_vip(service, vip, changed);
            }
        }
    }

    /// Whether a VIP is provisional, and was never assigned.
    fn is_adoptable(&self, vip: Vip) -> bool {
        let first = self.next_vip.max(self.vip_ranges.first_provisional());
        let index = self.vip_ranges.index_of(vip);

        self.supports_claims()
            && index.is_some_and(|index| index >= first && !self.adopted_vips.contains(&index))
    }

    fn adopt_vip(&mut self, service: &ServiceId, vip: Vip, changed: &mut Vec<ItemKey>) {
        self.adopted_vips.extend(self.vip_ranges.index_of(vip));
        self.vips.insert(service.clone(), vip);
        changed.push(ItemKey::Vip(service.clone()));
    }

    /// Gives services the VIPs that they had in an earlier incarnation, if these VIPs are free.
    pub(super) fn claim_vips(&mut self, claims: &[(ServiceId, Vip)], changed: &mut Vec<ItemKey>) {
        let mut free: BTreeSet<Ipv4Addr> = self.free_vips.iter().map(|vip| vip.v4).collect();
        let limit = self.next_vip.saturating_add(MAX_CLAIMED_RANGE);

        for (service, vip) in claims {
            let Some(index) = self.vip_ranges.index_of(*vip) else {
                continue;
            };
            if self.vips.contains_key(service) || self.adopted_vips.contains(&index) {
                continue;
            }
            if self.is_adoptable(*vip) {
                self.adopt_vip(service, *vip, changed);
                continue;
            }
            if index >= limit {
                continue;
            }

            // The VIPs in between may belong to services that this agent does not see.
            for skipped in (self.next_vip..=index).filter_map(|index| self.vip_ranges.nth(index)) {
                self.free_vips.push_back(skipped);
                free.insert(skipped.v4);
            }
            self.next_vip = self.next_vip.max(index + 1);

            if free.remove(&vip.v4) {
                self.vips.insert(service.clone(), *vip);
                changed.push(ItemKey::Vip(service.clone()));
            }
        }
        self.free_vips.retain(|vip| free.contains(&vip.v4));
    }

    /// Takes the VIPs back of services that were unused for `keep_ms`. The time starts when this is
    /// first called after the last export was withdrawn.
    pub(super) fn release_unused_vips(
        &mut self,
        at: UnixMillis,
        keep_ms: u64,
        changed: &mut Vec<ItemKey>,
    ) {
        for service in self
            .vips
            .keys()
            .filter(|service| !self.exports.contains_key(*service))
        {
            self.unused_vips.entry(service.clone()).or_insert(at);
        }

        let mut due: Vec<(UnixMillis, ServiceId)> = self
            .unused_vips
            .extract_if(.., |_, since| at.since(*since) >= keep_ms)
            .map(|(s, t)| (t, s))
            .collect();

        due.sort();
        for (_, service) in due {
            if let Some(vip) = self.vips.remove(&service) {
                let index = self.vip_ranges.index_of(vip);
                let was_adopted = index.is_some_and(|index| self.adopted_vips.remove(&index));
                if !was_adopted {
                    self.free_vips.push_back(vip);
                }
            }
            changed.push(ItemKey::Vip(service));
        }

        self.claims
            .retain(|service, _| self.vips.contains_key(service));
    }

    /// The `keep_ms` of a `ReleaseUnusedVips` command that is due because VIPs are scarce, at most
    /// the configured `keep_ms`. The command releases the VIPs that were unused for the longest
    /// time, until the reserve is available.
    pub fn early_vip_release(&self, now: UnixMillis, keep_ms: u64) -> Option<u64> {
        let capacity = self.vip_ranges.capacity() as usize;
        let available = capacity.saturating_sub(self.vips.len());
        if available > capacity / 2 {
            return None;
        }

        let missing = (capacity / RESERVE_DIVISOR)
            .max(1)
            .saturating_sub(available);
        let mut unused_since: Vec<_> = self.unused_vips.values().collect();
        unused_since.sort_unstable();

        if let Some(newest) = unused_since.into_iter().take(missing).next_back() {
            return Some(now.since(*newest).min(keep_ms));
        }

        // The command records since when a VIP is unused. VIPs with the same time can only be
        // released together.
        let lacks_time = |service| {
            !self.exports.contains_key(service) && !self.unused_vips.contains_key(service)
        };

        if self.vips.keys().any(lacks_time) {
            Some(keep_ms)
        } else {
            None
        }
    }

    /// Whether a VIP was ever assigned. The ranges are then fixed.
    pub fn has_assigned_vips(&self) -> bool {
        self.next_vip > 0 || !self.adopted_vips.is_empty()
    }

    /// Whether a service has a VIP and no export.
    pub fn has_unused_vips(&self) -> bool {
        self.vips
            .keys()
            .any(|service| !self.exports.contains_key(service))
    }
}
