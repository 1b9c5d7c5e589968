//! Assigns VIPs to services, and takes them back from services that are not exported any more.

use std::collections::BTreeSet;
use std::net::Ipv4Addr;

use super::State;
use super::apply::Outcome;
use crate::ids::{ServiceId, UnixMillis};
use crate::item::ItemKey;
use crate::rejection::Rejection;
use crate::vip::Vip;

/// One in this many VIPs stays available for new services, if unused VIPs can be released for that.
const RESERVE_DIVISOR: usize = 16;

/// How far one claim can advance the next VIP. Limits the memory that a false claim takes.
const MAX_CLAIMED_RANGE: u32 = 65_536;

impl State {
    /// Assigns a VIP to a service that has none. Reuses one only when the range is exhausted,
    /// because clients may still know the address of its previous service.
    pub(super) fn assign_vip(&mut self, service: &ServiceId) -> Outcome {
        let vip = match self.vip_ranges.nth(self.next_vip) {
            Some(vip) => {
                self.next_vip += 1;
                vip
            }
            None => self.free_vips.pop_front().ok_or(Rejection::VipsExhausted)?,
        };

        self.vips.insert(service.clone(), vip);
        Ok(())
    }

    /// Gives services the VIPs that they had in an earlier incarnation, if these VIPs are free.
    pub(super) fn claim_vips(&mut self, claims: &[(ServiceId, Vip)], changed: &mut Vec<ItemKey>) {
        let mut free: BTreeSet<Ipv4Addr> = self.free_vips.iter().map(|vip| vip.v4).collect();
        let limit = self.next_vip.saturating_add(MAX_CLAIMED_RANGE);

        for (service, vip) in claims {
            let Some(index) = self.vip_ranges.index_of(*vip) else {
                continue;
            };
            if index >= limit || self.vips.contains_key(service) {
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
            self.free_vips.extend(self.vips.remove(&service));
            changed.push(ItemKey::Vip(service));
        }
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
        self.next_vip > 0
    }

    /// Whether a service has a VIP and no export.
    pub fn has_unused_vips(&self) -> bool {
        self.vips
            .keys()
            .any(|service| !self.exports.contains_key(service))
    }
}
