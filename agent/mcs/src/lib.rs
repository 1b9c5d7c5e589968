//! The multi-cluster Services controller: which objects this cluster's API server should hold, and
//! the writes that are missing. The objects are those of KEP-1645 (ServiceImports and
//! EndpointSlices, conditions of ServiceExports) and KEP-2149 (ClusterProperties), and derived
//! Services, through which pods without a proxy reach an import. [`labeled`] Services of users get
//! a ServiceExport, and an EndpointSlice for their failover.
//!
//! Desired and observed objects are compared as the types in [`content`], which have only the
//! fields that this controller writes. Defaults and fields of other managers therefore cause no
//! write. Objects are written by server-side apply, which keeps what other field managers added.
//!
//! Reading order: [`content`], [`names`] and [`metadata`] → [`catalog`] and [`input`] → [`desired`]
//! → [`observed`] (parsed by [`crd`] and [`parse`]) → [`diff`] and [`action`] → [`Reconciler`] (only
//! what has changed) → [`render`] (request bodies) and [`events`].
//!
//! Tests: tables beside each module; golden files and invariants in `tests/`, with a fake API
//! server in memory.

mod absent_pods;
pub mod action;
pub mod catalog;
pub mod content;
pub mod crd;
pub mod desired;
pub mod diff;
pub mod egress_ports;
pub mod events;
pub mod input;
pub mod labeled;
pub mod metadata;
pub mod names;
pub mod observed;
pub mod parse;
mod postponed_writes;
mod pruned_imports;
mod reconciler;
pub mod render;
pub mod testing;

pub use absent_pods::AbsentPods;
pub use action::{Action, Object};
pub use catalog::{CatalogBuilder, ClustersetCatalog, Freshness};
pub use desired::{DesiredObjects, FailoverState, NamespacePattern, desired_objects};
pub use diff::{diff, unmanaged_objects};
pub use egress_ports::{EgressPorts, PortRange};
pub use events::{EventContent, export_events};
pub use input::Input;
pub use observed::ObservedObjects;
pub use postponed_writes::PostponedWrites;
pub use pruned_imports::PrunedImports;
pub use reconciler::{Compared, Reconciler, Rejections};

#[cfg(test)]
pub(crate) mod tests;
