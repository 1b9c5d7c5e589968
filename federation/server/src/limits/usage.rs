//! Counts the exports of one cluster against its limits.
//!
//! Only the publish stream with the current session changes a cluster's exports. Usage that is read
//! when the session opens and updated with each commit is therefore exact.

use std::collections::BTreeMap;

use federation_model::{Export, ServiceId};

use super::{LimitExceeded, Limits, Quota};

/// The size of one export.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct ExportSize {
    /// Number of endpoints.
    pub endpoints: usize,
    /// Size in bytes.
    pub bytes: usize,
}

impl ExportSize {
    /// The size of `export`.
    #[must_use]
    pub fn of(export: &Export) -> Self {
        Self {
            endpoints: export.endpoints.len(),
            bytes: export.estimated_bytes(),
        }
    }
}

/// The exports of one cluster and their total size.
#[derive(Debug, Clone)]
pub struct ExportUsage {
    limits: Limits,
    exports: BTreeMap<ServiceId, ExportSize>,
    total: ExportSize,
    /// Sizes before the proposed changes, to undo those that are not committed.
    rollback: BTreeMap<ServiceId, Option<ExportSize>>,
}

/// A change of the exports.
#[derive(Debug, Clone)]
pub enum Change {
    /// An export of this size is added or replaced.
    Put(ServiceId, ExportSize),
    /// An export is removed.
    Remove(ServiceId),
}

impl ExportUsage {
    /// The usage of a cluster that has `exports`.
    #[must_use]
    pub fn open(
        limits: Limits,
        exports: impl IntoIterator<Item = (ServiceId, ExportSize)>,
    ) -> Self {
        let mut usage = Self {
            limits,
            exports: BTreeMap::new(),
            total: ExportSize::default(),
            rollback: BTreeMap::new(),
        };

        for (service, size) in exports {
            usage.set(&service, Some(size));
        }

        usage
    }

    /// Whether the cluster has an export of `service`.
    #[must_use]
    pub fn contains(&self, service: &ServiceId) -> bool {
        self.exports.contains_key(service)
    }

    /// The services exported.
    pub fn services(&self) -> impl Iterator<Item = &ServiceId> {
        self.exports.keys()
    }

    /// Adds a proposed change, until [`Self::settle`] is called.
    ///
    /// # Errors
    /// If the change would exceed a limit. A change that reduces usage always succeeds, even above
    /// a lowered limit.
    pub fn propose(&mut self, change: &Change) -> Result<(), LimitExceeded> {
        let (service, new) = match change {
            Change::Put(service, size) => (service, Some(*size)),
            Change::Remove(service) => (service, None),
        };
        let old = self.exports.get(service).copied();

        if let Some(new) = new {
            self.check(old, new)?;
        }

        self.rollback.entry(service.clone()).or_insert(old);
        self.set(service, new);
        Ok(())
    }

    /// Ends the proposals since the last call: `committed` are the committed changes, in order. The
    /// others are undone.
    pub fn settle(&mut self, committed: impl IntoIterator<Item = Change>) {
        for (service, size) in std::mem::take(&mut self.rollback) {
            self.set(&service, size);
        }

        for change in committed {
            match change {
                Change::Put(service, size) => self.set(&service, Some(size)),
                Change::Remove(service) => self.set(&service, None),
            }
        }
    }

    fn check(&self, old: Option<ExportSize>, new: ExportSize) -> Result<(), LimitExceeded> {
        let limit = |limit: u64| usize::try_from(limit).unwrap_or(usize::MAX);
        let old_count = usize::from(old.is_some());
        let count = self.exports.len();
        let old = old.unwrap_or_default();

        let checks = [
            (
                Quota::Exports,
                limit(self.limits.exports.into()),
                count,
                old_count,
                1,
            ),
            (
                Quota::Endpoints,
                limit(self.limits.endpoints.into()),
                self.total.endpoints,
                old.endpoints,
                new.endpoints,
            ),
            (
                Quota::Bytes,
                limit(self.limits.bytes),
                self.total.bytes,
                old.bytes,
                new.bytes,
            ),
        ];

        for (quota, limit, present, old, new) in checks {
            if new > old && present.saturating_sub(old).saturating_add(new) > limit {
                return Err(LimitExceeded::of(quota, limit, present));
            }
        }

        Ok(())
    }

    fn set(&mut self, service: &ServiceId, size: Option<ExportSize>) {
        let old = match size {
            Some(size) => self.exports.insert(service.clone(), size),
            None => self.exports.remove(service),
        };
        let old = old.unwrap_or_default();
        let new = size.unwrap_or_default();

        self.total = ExportSize {
            endpoints: self
                .total
                .endpoints
                .saturating_sub(old.endpoints)
                .saturating_add(new.endpoints),
            bytes: self
                .total
                .bytes
                .saturating_sub(old.bytes)
                .saturating_add(new.bytes),
        };
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn service(name: &str) -> ServiceId {
        format!("demo/{name}").parse().unwrap()
    }

    fn put(name: &str, endpoints: usize, bytes: usize) -> Change {
        Change::Put(service(name), ExportSize { endpoints, bytes })
    }

    fn usage(exports: u32, endpoints: u32, bytes: u64) -> ExportUsage {
        ExportUsage::open(
            Limits {
                exports,
                endpoints,
                bytes,
                ..Limits::default()
            },
            [],
        )
    }

    fn exceeded(quota: Quota, limit: u64, present: u64) -> Result<(), LimitExceeded> {
        Err(LimitExceeded {
            quota,
            limit,
            present,
        })
    }

    #[test]
    fn each_limit_rejects_only_what_exceeds_it() {
        let mut usage = usage(2, 10, 100);
        assert_eq!(usage.propose(&put("a", 4, 40)), Ok(()));
        assert_eq!(
            usage.propose(&put("b", 7, 10)),
            exceeded(Quota::Endpoints, 10, 4)
        );

        assert_eq!(
            usage.propose(&put("b", 6, 61)),
            exceeded(Quota::Bytes, 100, 40)
        );
        assert_eq!(usage.propose(&put("b", 6, 60)), Ok(()));
        assert_eq!(
            usage.propose(&put("c", 0, 0)),
            exceeded(Quota::Exports, 2, 2)
        );

        assert_eq!(
            usage.propose(&put("a", 5, 40)),
            exceeded(Quota::Endpoints, 10, 10)
        );
        assert_eq!(usage.propose(&Change::Remove(service("b"))), Ok(()));
        assert_eq!(usage.propose(&put("c", 6, 60)), Ok(()));
        assert!(usage.contains(&service("c")) && !usage.contains(&service("b")));
    }

    #[test]
    fn uncommitted_changes_are_undone() {
        let mut usage = usage(1, 10, 100);
        usage.propose(&put("a", 1, 1)).unwrap();
        usage.settle([]);
        assert!(!usage.contains(&service("a")));

        usage.propose(&put("b", 1, 1)).unwrap();
        usage.propose(&put("b", 9, 9)).unwrap();
        usage.settle([put("b", 1, 1)]);
        assert_eq!(
            usage.total,
            ExportSize {
                endpoints: 1,
                bytes: 1
            }
        );

        usage.propose(&Change::Remove(service("b"))).unwrap();
        usage.settle([]);
        assert_eq!(
            usage.propose(&put("c", 0, 0)),
            exceeded(Quota::Exports, 1, 1)
        );
    }

    #[test]
    fn lowered_limit_allows_reductions() {
        let limits = Limits {
            exports: 1,
            endpoints: 5,
            bytes: 5,
            ..Limits::default()
        };

        let size = ExportSize {
            endpoints: 6,
            bytes: 6,
        };

        let mut usage = ExportUsage::open(limits, ["a", "b"].map(|name| (service(name), size)));
        assert_eq!(usage.propose(&put("a", 6, 5)), Ok(()));
        assert_eq!(
            usage.propose(&put("a", 7, 5)),
            exceeded(Quota::Endpoints, 5, 12)
        );
    }
}
