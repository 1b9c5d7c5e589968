//! The current DNS table, shared by the planner and the server.

use std::sync::Arc;

use agent_ir::dns::DnsTable;
use arc_swap::ArcSwapOption;

/// The current table. Clones share it.
#[derive(Debug, Clone, Default)]
pub struct SharedTable(Arc<ArcSwapOption<DnsTable>>);

impl SharedTable {
    /// No table yet: names under `clusterset.local` are answered with SERVFAIL.
    pub fn not_loaded() -> Self {
        Self::default()
    }

    /// Replaces the table. Queries in progress finish with the old one.
    pub fn set(&self, table: impl Into<Arc<DnsTable>>) {
        self.0.store(Some(table.into()));
    }

    /// The current table; `None` before the first [`SharedTable::set`].
    pub fn load(&self) -> Option<Arc<DnsTable>> {
        self.0.load_full()
    }

    /// Whether this is the current table.
    pub fn is_current(&self, table: Option<&Arc<DnsTable>>) -> bool {
        self.0.load().as_ref().map(Arc::as_ptr) == table.map(Arc::as_ptr)
    }
}
