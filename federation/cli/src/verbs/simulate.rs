//! `failover simulate`: how traffic and load would shift in a scenario.

mod load;
mod routes;

use std::collections::BTreeSet;

use federation_model::ServiceId;
use federation_model::failover::scenario::{Event, Scenario, UnknownTarget};
use serde::Serialize;

pub use self::load::{CapacityChange, Load, LoadChange};
use self::routes::Route;
pub use self::routes::{ActivePath, RouteChange};
use super::risks::{self, Risk};
use crate::catalog::CatalogView;
use crate::client::Client;
use crate::failure::{Failure, Kind};
use crate::output::{Report, counted};

/// Result of a simulation.
#[derive(Debug, Clone, PartialEq, Eq, Serialize)]
pub struct Simulation {
    /// The simulated events.
    pub scenario: String,
    /// Revision of the catalog.
    pub revision: u64,
    /// Routes that would change, by service and client cluster.
    pub moves: Vec<RouteChange>,
    /// The load of the clusters.
    #[serde(flatten)]
    pub load: Load,
    /// The clients that the drains of the scenario would leave without a target, for any port and
    /// also of headless services. The servers reject such a drain.
    pub stranded: Vec<StrandedClient>,
    /// What else the loss of the clusters that are down would do.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub risks: Vec<Risk>,
    /// Whether all events are drains. The check of the servers then decides the result alone.
    #[serde(skip)]
    has_only_drains: bool,
}

/// A client cluster that would lose its last target.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Serialize)]
pub struct StrandedClient {
    pub service: String,
    /// The client cluster.
    pub from: String,
}

/// Reads the catalog and simulates the scenario.
pub async fn fetch(
    client: &Client,
    scenario: &Scenario,
    service: Option<&ServiceId>,
) -> Result<Simulation, Failure> {
    let catalog = inputs(client, service).await?;
    let simulation = report(&catalog, scenario, service)?;

    let mut lost = BTreeSet::new();
    for event in scenario.events() {
        if let Event::Down(cluster) = event {
            lost.insert(cluster.clone());
        }
    }
    let servers = risks::locate_servers(client, &catalog.view).await?;

    Ok(Simulation {
        risks: risks::of_loss(&catalog.view, &servers, &lost),
        ..simulation
    })
}

/// Reads the whole catalog with everything that a simulation of one service or of all uses.
pub(super) async fn inputs(
    client: &Client,
    service: Option<&ServiceId>,
) -> Result<CatalogView, Failure> {
    let (catalog, throughput, demand, drains) = tokio::join!(
        client.catalog(None),
        client.throughput(None),
        client.demand(service),
        client.drains()
    );

    let catalog = catalog?;
    Ok(CatalogView {
        throughput,
        demand: demand?,
        drains: drains?,
        ..catalog
    })
}

/// Simulates a scenario for one service or for all. If it has a drain, the drains that are under
/// way complete too.
///
/// # Errors
/// When the scenario or `service` names an object that does not exist.
pub fn report(
    catalog: &CatalogView,
    scenario: &Scenario,
    service: Option<&ServiceId>,
) -> Result<Simulation, Failure> {
    report_with(catalog, scenario, service, false)
}

/// Same as [`report`]. With `is_fence`, the drains of the scenario are no last resort.
pub(super) fn report_with(
    catalog: &CatalogView,
    scenario: &Scenario,
    service: Option<&ServiceId>,
    is_fence: bool,
) -> Result<Simulation, Failure> {
    if let Some(service) = service.filter(|service| !catalog.view.exports.contains_key(service)) {
        return Err(
            Failure::new(Kind::NotFound, format!("no cluster exports {service}"))
                .hint("list services: isthmus services"),
        );
    }

    let not_found = |unknown: UnknownTarget| {
        Failure::new(Kind::NotFound, unknown.to_string())
            .hint("list existing objects: isthmus clusters, isthmus services")
    };

    let is_selected = |id: &ServiceId| service.is_none_or(|service| service == id);
    let (drains, others): (Vec<&Event>, Vec<&Event>) = scenario
        .events()
        .iter()
        .partition(|event| matches!(event, Event::Drained(..)));
    let before = catalog.routing();
    let mut routing = before.clone();
    let mut stranded = BTreeSet::new();

    if !drains.is_empty() {
        // A new drain replaces one of the same scope, so that one does not count as complete.
        let existing = catalog.drains.iter();
        let kept = existing
            .filter(|it| !drains.contains(&&Event::Drained(it.cluster.clone(), it.scope.clone())));
        routing.complete_drains(kept.map(|it| (&it.cluster, &it.scope, &it.drain)));
    }

    let after = routing.after(scenario).map_err(not_found)?;

    // The servers check each drain in the state that all earlier events have left.
    for event in others.iter().chain(&drains).copied() {
        if let Event::Drained(cluster, scope) = event {
            let clients = routing
                .stranded_by(cluster, scope)
                .into_iter()
                .filter(|it| is_selected(&it.service) && !scope.spares(&it.service, is_fence));
            stranded.extend(clients.map(|it| StrandedClient {
                service: it.service.to_string(),
                from: it.client.to_string(),
            }));
        }

        routing = routing.after(&event.clone().into()).map_err(not_found)?;
    }

    // A scenario treats each drain as a fence.
    let is_spared = |id: &ServiceId| {
        let spares =
            |event: &Event| matches!(event, Event::Drained(_, scope) if scope.spares(id, is_fence));
        !drains.is_empty() && scenario.events().iter().all(spares)
    };
    let services: Vec<&ServiceId> = catalog
        .view
        .exports
        .keys()
        .filter(|id| is_selected(id) && !is_spared(id))
        .collect();

    let routes: Vec<Route<'_>> = services
        .iter()
        .flat_map(|id| Route::all(&before, &after, id))
        .collect();

    Ok(Simulation {
        scenario: scenario.to_string(),
        revision: catalog.view.revision.0,
        moves: routes
            .iter()
            .filter_map(|route| route.change(catalog))
            .collect(),
        load: Load::new(&before, &after, &services, &routes),
        stranded: stranded.into_iter().collect(),
        risks: Vec::new(),
        has_only_drains: others.is_empty(),
    })
}

impl Simulation {
    /// Returns a failure if a service would have no healthy endpoints for a client cluster.
    pub fn to_result(&self) -> Result<(), Failure> {
        let mut lost: BTreeSet<_> = self
            .stranded
            .iter()
            .map(|it| (&it.service, &it.from))
            .collect();

        if !self.has_only_drains {
            lost.extend(
                self.moves
                    .iter()
                    .filter(|it| it.after.is_empty())
                    .map(|it| (&it.service, &it.from)),
            );
        }

        match lost.len() {
            0 => Ok(()),
            lost => Err(Failure::new(
                Kind::Refused,
                counted(lost, "route") + " would have no healthy endpoints",
            )),
        }
    }
}

impl Report for Simulation {
    fn to_text(&self) -> String {
        let mut text = format!(
            "Scenario: {} (revision {})\n\n",
            self.scenario, self.revision
        );
        text.push_str(&routes::to_text(&self.moves));
        text.push_str(&self.load.to_text());

        if !self.stranded.is_empty() {
            text.push_str("\nClients that would lose their last reliable target for a port:\n");
        }

        for clients in self.stranded.chunk_by(|a, b| a.service == b.service) {
            let Some(first) = clients.first() else {
                continue;
            };
            let names: Vec<&str> = clients.iter().map(|client| client.from.as_str()).collect();
            text.push_str(&format!("  {} from {}\n", first.service, names.join(", ")));
        }

        if !self.risks.is_empty() {
            text.push('\n');
        }
        text.extend(self.risks.iter().map(Risk::to_text));

        text
    }
}
