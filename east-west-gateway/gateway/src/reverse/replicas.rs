//! The internal addresses of the gateways of this cluster.

use std::collections::{BTreeMap, BTreeSet};
use std::net::SocketAddr;
use std::sync::Mutex;
use std::time::Duration;

use tokio::time::Instant;

use super::registry::lock;
use super::wire::ReplicaId;

/// A terminating replica leaves the configuration at once, but a load balancer sends it clients for
/// some more time.
const RETENTION: Duration = Duration::from_secs(60);

/// The replicas to which the gateway hands over connections.
#[derive(Debug, Default)]
pub struct Replicas(Mutex<BTreeMap<ReplicaId, Replica>>);

#[derive(Debug)]
struct Replica {
    address: SocketAddr,
    removed_at: Option<Instant>,
}

impl Replica {
    fn is_known(&self) -> bool {
        self.removed_at.is_none_or(|at| at.elapsed() < RETENTION)
    }
}

impl Replicas {
    /// Applies the addresses of a new configuration.
    pub fn update(&self, ready: &BTreeSet<SocketAddr>) {
        let mut all = lock(&self.0);
        all.retain(|_, replica| {
            replica.removed_at.get_or_insert_with(Instant::now);
            replica.is_known()
        });

        all.extend(ready.iter().map(|&address| {
            (
                ReplicaId::of(address),
                Replica {
                    address,
                    removed_at: None,
                },
            )
        }));
    }

    /// The replicas of the current configuration.
    pub(super) fn ready(&self) -> Vec<(ReplicaId, SocketAddr)> {
        let all = lock(&self.0);
        all.iter()
            .filter(|(_, replica)| replica.removed_at.is_none())
            .map(|(id, replica)| (*id, replica.address))
            .collect()
    }

    /// The address of a ready or recently removed replica.
    pub(super) fn address(&self, id: ReplicaId) -> Option<SocketAddr> {
        lock(&self.0)
            .get(&id)
            .filter(|replica| replica.is_known())
            .map(|replica| replica.address)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test(start_paused = true)]
    async fn removed_replica_gets_callbacks_for_a_while() {
        let replicas = Replicas::default();
        let address = SocketAddr::from(([10, 0, 0, 1], 15_444));
        replicas.update(&[address].into());
        tokio::time::advance(RETENTION).await;
        replicas.update(&BTreeSet::new());
        assert_eq!(
            (replicas.ready(), replicas.address(ReplicaId::of(address))),
            (vec![], Some(address))
        );

        tokio::time::advance(RETENTION).await;
        assert_eq!(replicas.address(ReplicaId::of(address)), None);
    }
}
