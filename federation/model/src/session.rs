//! Publish sessions: only the latest publish stream of a cluster may change its data.
//!
//! Commands can arrive late or repeatedly, from connections that are already closed. Each publish
//! stream therefore opens a session with a new number, and `State::apply` rejects commands of other
//! sessions (fencing). Within a session, generations order the changes of a service. [`Withdrawn`]
//! keeps them for withdrawn services.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

use crate::ids::{Generation, InstanceId, ServiceId, SessionNumber, StreamId};

/// Maximum number of withdrawn services with a generation of their own.
pub const MAX_WITHDRAWN: usize = 1_024;

/// The current publish session of a cluster.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Session {
    /// Its number. Each session has a higher one than the previous.
    pub number: SessionNumber,
    /// The stream that opened it.
    pub stream: StreamId,
    /// Counts the registrations sent by the stream. An older one is ignored.
    #[serde(rename = "hello")]
    pub registration_seq: u64,
    /// The agent that opened it. Only this agent can renew an expired lease.
    pub instance: InstanceId,
    /// Services withdrawn in this session.
    pub withdrawn: Withdrawn,
}

/// Generations of withdrawn services. An export with the same or a lower generation is a late
/// duplicate.
///
/// Holds at most [`MAX_WITHDRAWN`] services. For all others it keeps their highest generation,
/// which rejects no new export, because an exporter has one counter for all services.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Withdrawn {
    services: BTreeMap<ServiceId, Generation>,
    #[serde(rename = "forgotten")]
    shared: Option<Generation>,
}

impl Withdrawn {
    /// The highest generation at which a late export of the withdrawn `service` is rejected.
    pub fn until(&self, service: &ServiceId) -> Option<Generation> {
        self.services.get(service).copied().max(self.shared)
    }

    /// Number of services with a generation of their own.
    pub fn len(&self) -> usize {
        self.services.len()
    }

    /// Whether no service was withdrawn.
    pub fn is_empty(&self) -> bool {
        self.services.is_empty() && self.shared.is_none()
    }

    /// Services with a generation of their own.
    pub(crate) fn services(&self) -> impl Iterator<Item = &ServiceId> {
        self.services.keys()
    }

    /// Records that `service` was withdrawn at `generation`.
    pub(crate) fn record(&mut self, service: &ServiceId, generation: Generation) {
        let latest = self.services.entry(service.clone()).or_insert(generation);
        *latest = generation.max(*latest);

        if self.services.len() > MAX_WITHDRAWN {
            let oldest = self
                .services
                .iter()
                .min_by_key(|(_, generation)| **generation);
            if let Some((service, generation)) = oldest.map(|(s, g)| (s.clone(), *g)) {
                self.services.remove(&service);
                self.shared = self.shared.max(Some(generation));
            }
        }
    }

    /// Removes `service` after it was exported again.
    pub(crate) fn remove(&mut self, service: &ServiceId) {
        self.services.remove(service);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn service(number: usize) -> ServiceId {
        format!("demo/s{number}").parse().unwrap()
    }

    #[test]
    fn late_exports_are_rejected_with_bounded_memory() {
        let mut withdrawn = Withdrawn::default();
        assert_eq!(withdrawn.until(&service(0)), None);

        for number in 0..3 * MAX_WITHDRAWN {
            withdrawn.record(&service(number), Generation(number as u64));
        }

        assert_eq!(withdrawn.len(), MAX_WITHDRAWN);

        for number in 0..3 * MAX_WITHDRAWN {
            assert!(
                withdrawn.until(&service(number)) >= Some(Generation(number as u64)),
                "{number}"
            );
        }

        // A service that was never withdrawn needs a generation above the shared one.
        assert_eq!(
            withdrawn.until(&service(usize::MAX)),
            Some(Generation(2 * MAX_WITHDRAWN as u64 - 1))
        );
    }

    #[test]
    fn highest_generation_wins() {
        let mut withdrawn = Withdrawn::default();
        withdrawn.record(&service(0), Generation(5));
        withdrawn.record(&service(0), Generation(3));
        assert_eq!(withdrawn.until(&service(0)), Some(Generation(5)));
        withdrawn.remove(&service(0));
        assert!(withdrawn.is_empty());
    }
}
