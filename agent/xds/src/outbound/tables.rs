//! The small parts of the IR that listeners and nearby endpoints depend on. They keep their
//! pointers while other parts change.

use std::net::IpAddr;
use std::sync::Arc;

use agent_data_plane::sidecars::range_of;
use agent_ir::memo::{Derived, KeySet, Memo};
use agent_ir::{Backend, BackendId, Backends, Ir, WorkloadsByAddress};
use agent_policy::TcpTimeouts;
use federation_model::SharedMap;

use super::pod_destinations::PodRanges;
use super::timeouts::{self, Timeouts};
use crate::upstream::has_affinity;

type RangeSet = KeySet<(IpAddr, u32)>;

/// Follows the workloads and the common backends.
#[derive(Debug, Default)]
pub(super) struct Tables {
    peer_ranges: Derived<WorkloadsByAddress, (IpAddr, u32)>,
    /// The pods of headless Services with rules.
    pod_ranges: Derived<Backends, (IpAddr, u32)>,
    ranges: Memo<[RangeSet; 2], PodRanges>,
    timeouts: Derived<Backends, BackendId, TcpTimeouts>,
    all_timeouts: Memo<SharedMap<BackendId, TcpTimeouts>, Timeouts>,
    hinted: Derived<Backends, BackendId, Arc<Backend>>,
    all_hinted: Memo<Backends, Vec<Arc<Backend>>>,
    sticky: Derived<Backends, BackendId, Arc<Backend>>,
}

impl Tables {
    pub(super) fn pod_ranges(&mut self, ir: &Ir, backends: &Backends) -> Arc<PodRanges> {
        let peers = self
            .peer_ranges
            .update(ir.workloads.by_address(), |address, pods| {
                let has_proxy = pods.last()?.mode.has_proxy();
                has_proxy.then(|| (range_of(*address), ()))
            });
        let with_rules = self.pod_ranges.update(backends, |_, backend| {
            let pod = backend.pod()?;
            Some(((pod, if pod.is_ipv4() { 32 } else { 128 }), ()))
        });

        self.ranges.get([peers, with_rules], |sets| {
            sets.iter().flat_map(SharedMap::keys).copied().collect()
        })
    }

    pub(super) fn timeouts(&mut self, backends: &Backends) -> Arc<Timeouts> {
        let timeouts = self
            .timeouts
            .update(backends, |_, backend| timeouts::common(backend));
        self.all_timeouts
            .get(timeouts, |timeouts| timeouts.clone().into_iter().collect())
    }

    pub(super) fn sticky(&mut self, backends: &Backends) -> Backends {
        self.sticky.update(backends, |id, backend| {
            has_affinity(backend).then(|| (id.clone(), Arc::clone(backend)))
        })
    }

    pub(super) fn hinted(&mut self, backends: &Backends) -> Arc<Vec<Arc<Backend>>> {
        let hinted = self.hinted.update(backends, |id, backend| {
            let is_hinted = !backend.hints.is_empty() || backend.locality.is_some();
            is_hinted.then(|| (id.clone(), Arc::clone(backend)))
        });
        self.all_hinted
            .get(hinted, |hinted| hinted.values().cloned().collect())
    }
}
