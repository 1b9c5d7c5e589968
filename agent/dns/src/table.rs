//! The current DNS table, shared by the planner and the server.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use agent_ir::dns::DnsTable;
use arc_swap::ArcSwapOption;
use federation_model::ServiceId;

/// Maximum number of removed services whose queries are counted.
const MAX_REMOVED: usize = 1_024;

/// The current table. Clones share it.
#[derive(Debug, Clone, Default)]
pub struct SharedTable {
    current: Arc<ArcSwapOption<DnsTable>>,
    /// The services of earlier tables, with the number of queries that are not reported yet.
    removed: Arc<Mutex<BTreeMap<ServiceId, u32>>>,
}

impl SharedTable {
    /// No table yet: names under `clusterset.local` are answered with SERVFAIL.
    pub fn not_loaded() -> Self {
        Self::default()
    }

    /// Replaces the table. Queries in progress finish with the old one.
    pub fn set(&self, table: impl Into<Arc<DnsTable>>) {
        let table = table.into();
        let Some(before) = self.current.swap(Some(Arc::clone(&table))) else {
            return;
        };

        let mut removed = self.removed();
        for service in table.services.changed_keys(&before.services) {
            if table.services.contains_key(service) {
                removed.remove(service);
                continue;
            }

            if removed.len() >= MAX_REMOVED {
                removed.pop_first();
            }
            removed.insert(service.clone(), 0);
        }
    }

    /// Counts a query for a missing service. Returns `false` unless an earlier table had it.
    pub(crate) fn count_query_for_removed(&self, service: &ServiceId) -> bool {
        let mut removed = self.removed();
        let Some(queries) = removed.get_mut(service) else {
            return false;
        };

        *queries = queries.saturating_add(1);
        true
    }

    /// The queries for removed services since the last call. They show that clients still use them.
    pub fn take_queries_for_removed(&self) -> Vec<(ServiceId, u32)> {
        let mut removed = self.removed();
        let queried = removed.iter_mut().filter(|(_, queries)| **queries > 0);
        queried
            .map(|(service, queries)| (service.clone(), std::mem::take(queries)))
            .collect()
    }

    fn removed(&self) -> MutexGuard<'_, BTreeMap<ServiceId, u32>> {
        self.removed.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// The current table; `None` before the first [`SharedTable::set`].
    pub fn load(&self) -> Option<Arc<DnsTable>> {
        self.current.load_full()
    }

    /// Whether this is the current table.
    pub fn is_current(&self, table: Option<&Arc<DnsTable>>) -> bool {
        self.current.load().as_ref().map(Arc::as_ptr) == table.map(Arc::as_ptr)
    }
}
