//! Publishes the cluster's registration, trust bundle and exports.
//!
//! The tracker compares the current [`Publication`] with what the servers have, and decides which
//! message comes next. The publisher sends the messages and switches servers when one fails.

mod generations;
mod offers;
mod publisher;
mod queue;
mod status;
mod tracker;

use std::collections::BTreeMap;
use std::sync::Arc;

use federation_model::command::Registration;
use federation_model::{Bundle, Export, ServiceId};

pub(crate) use publisher::Publisher;
pub use status::{ItemState, PublishStatus};

/// Everything that a cluster publishes.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Publication {
    /// Name, location and gateways of the cluster.
    pub registration: Registration,
    /// Trust bundle of the cluster's trust domain; absent until it has a CA.
    pub bundle: Option<Bundle>,
    /// The exported services. The publisher sets the generations. Share unchanged exports with the
    /// previous value: they are then not compared.
    pub exports: BTreeMap<ServiceId, Arc<Export>>,
}
