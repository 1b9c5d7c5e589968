//! What all user resources say, by service.

use std::collections::BTreeMap;
use std::sync::Arc;

use federation_model::ServiceId;

use crate::{DestinationRules, Domain, ExternalHost, ServiceRoutes, Sidecars, StreamRule};

/// What user resources say about services.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Routing {
    /// HTTP routes.
    pub http: BTreeMap<(Domain, ServiceId), Vec<ServiceRoutes>>,
    /// The HTTP routes of ExternalName Services, by their targets.
    pub aliases: BTreeMap<(Domain, ServiceId), BTreeMap<ServiceId, Vec<ServiceRoutes>>>,
    /// Rules for TCP connections. The first one for a port applies.
    pub tcp: BTreeMap<(Domain, ServiceId), Vec<StreamRule>>,
    /// How clients use services.
    pub destination_rules: Arc<DestinationRules>,
    /// External services, by their ids in [`Domain::External`]. Several resources can declare a
    /// host: the oldest is the first.
    pub external: BTreeMap<ServiceId, Vec<Arc<ExternalHost>>>,
    /// What sidecars may connect to.
    pub sidecars: Sidecars,
}
