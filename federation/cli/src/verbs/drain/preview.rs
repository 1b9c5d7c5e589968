//! `drain --dry-run`: the simulation of a drain, and whether the servers would accept it.

use federation_health::diagnostics::LocalName;
use federation_model::DrainScope;
use federation_model::drain::MAX_OVER_MILLIS;
use federation_model::failover::scenario::Event;
use serde::Serialize;

use super::Request;
use crate::catalog::CatalogView;
use crate::failure::{Failure, Kind};
use crate::output::Report;
use crate::setup::abbreviate;
use crate::verbs::simulate::{self, Simulation};

/// What a drain would do.
#[derive(Debug, Clone, PartialEq, Eq, Serialize)]
pub struct Preview {
    /// The routing and the load when the drain is complete.
    #[serde(flatten)]
    pub simulation: Simulation,
    /// Whether the servers would accept the drain.
    pub accepted: bool,
    /// The Services of the drained cluster that fail over under their own name, and have ready pods.
    /// Their clients without a proxy stay.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub staying_local: Vec<String>,
}

impl Preview {
    /// Simulates the drain.
    ///
    /// # Errors
    /// When the servers would reject the request itself, whatever it does to the clients.
    pub fn new(catalog: &CatalogView, request: &Request) -> Result<Self, Failure> {
        let Request { cluster, scope, .. } = request;

        if request.over_seconds > MAX_OVER_MILLIS / 1_000 {
            let cause = format!("a drain takes at most {} seconds", MAX_OVER_MILLIS / 1_000);
            return Err(Failure::new(Kind::Refused, cause));
        }

        let scenario = Event::Drained(cluster.clone(), scope.clone()).into();

        // The servers reject an unknown cluster, service or zone with this exit code.
        let simulation = simulate::report_with(catalog, &scenario, None, request.is_fence)
            .map_err(|it| it.with_kind(Kind::Refused))?;

        Ok(Self {
            accepted: request.force || simulation.stranded.is_empty(),
            simulation,
            staying_local: staying_local(catalog, request),
        })
    }

    /// Returns a failure if the servers would reject the drain.
    pub fn to_result(&self) -> Result<(), Failure> {
        if self.accepted {
            return Ok(());
        }
        self.simulation
            .to_result()
            .map_err(|failure| failure.hint("to drain anyway, use --force"))
    }
}

fn staying_local(catalog: &CatalogView, request: &Request) -> Vec<String> {
    let reported = catalog.diagnostics.get(&request.cluster);
    let names = reported.into_iter().flat_map(|it| &it.local_names);

    names
        .filter(|(_, name)| **name == LocalName::LocalPods)
        .filter(|(id, _)| match &request.scope {
            DrainScope::Service(drained) => drained == *id,
            DrainScope::Cluster | DrainScope::Zone(_) => true,
        })
        .map(|(id, _)| id.to_string())
        .collect()
}

impl Report for Preview {
    fn to_text(&self) -> String {
        let verdict = match (self.accepted, self.simulation.stranded.is_empty()) {
            (true, true) => "accept this drain",
            (true, false) => "accept this drain only because of --force",
            (false, _) => "reject this drain",
        };

        let mut text = self.simulation.to_text();
        if !self.staying_local.is_empty() {
            text.push_str(&format!(
                "\nWarning: clients without a proxy keep using the ready local pods under the cluster.local names of {}. \
                 To move them, scale these pods to zero.\n",
                abbreviate(&self.staying_local)
            ));
        }

        format!("{text}\nThe servers would {verdict}. Nothing has changed.\n")
    }
}
