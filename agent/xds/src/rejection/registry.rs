//! The Kubernetes resources that the Envoys of a cluster reject, for their statuses.

use std::collections::BTreeMap;
use std::sync::Arc;

use tokio::sync::watch;

/// Maximum number of resources in one report. With errors of 1 KiB, the report of a replica fits
/// into a gRPC message.
const MAX_RESOURCES: usize = 1_024;

/// Messages by resource, such as `HTTPRoute shop/web`.
pub type ByResource = BTreeMap<String, String>;

/// The reports of all Envoys, and of other replicas of the agent. Clones share them.
#[derive(Debug, Clone, Default)]
pub struct RejectedResources(Arc<watch::Sender<Reports>>);

#[derive(Debug, Default)]
struct Reports {
    by_reporter: BTreeMap<u64, ByResource>,
    last_reporter: u64,
}

/// The report of one Envoy or replica. Dropping it withdraws the report.
#[derive(Debug)]
pub struct Reporter {
    all: RejectedResources,
    id: u64,
}

impl RejectedResources {
    /// Adds an empty report.
    pub fn reporter(&self) -> Reporter {
        let mut id = 0;
        self.0.send_if_modified(|reports| {
            reports.last_reporter += 1;
            id = reports.last_reporter;
            false
        });

        Reporter {
            all: self.clone(),
            id,
        }
    }

    /// Each resource with the message of the oldest reporter.
    pub fn all(&self) -> ByResource {
        merge(&self.0.borrow())
    }

    /// Waits until [`Self::all`] differs from `known`. Cancel-safe.
    pub async fn changed_from(&self, known: &ByResource) {
        // It cannot fail, because `self` holds the sender.
        let _ = self
            .0
            .subscribe()
            .wait_for(|reports| merge(reports) != *known)
            .await;
    }
}

fn merge(reports: &Reports) -> ByResource {
    let mut all = ByResource::new();
    for (resource, message) in reports.by_reporter.values().flatten() {
        if all.len() < MAX_RESOURCES && !all.contains_key(resource) {
            all.insert(resource.clone(), message.clone());
        }
    }
    all
}

impl Reporter {
    /// Replaces the report.
    pub fn set(&self, resources: impl IntoIterator<Item = (String, String)>) {
        let resources: ByResource = resources.into_iter().take(MAX_RESOURCES).collect();
        self.all.0.send_if_modified(|reports| {
            if resources.is_empty() {
                return reports.by_reporter.remove(&self.id).is_some();
            }
            reports.by_reporter.insert(self.id, resources.clone()) != Some(resources)
        });
    }
}

impl Drop for Reporter {
    fn drop(&mut self) {
        self.set([]);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn resource_is_listed_until_its_last_reporter_ends() {
        let rejected = RejectedResources::default();
        let report =
            |message: &str| ByResource::from([("HTTPRoute a/b".to_owned(), message.to_owned())]);
        let first = rejected.reporter();
        let second = rejected.reporter();
        second.set(report("second"));
        first.set(report("first"));
        assert_eq!(rejected.all(), report("first"));

        drop(first);
        assert_eq!(rejected.all(), report("second"));

        second.set([]);
        assert!(rejected.all().is_empty());
    }
}
