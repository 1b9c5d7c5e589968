//! `drain --dry-run`: the simulation of a drain, and whether the servers would accept it.

use federation_model::DrainScope;
use federation_model::drain::MAX_OVER_MILLIS;
use federation_model::failover::scenario::Event;
use serde::Serialize;

use super::Request;
use crate::catalog::CatalogView;
use crate::failure::{Failure, Kind};
use crate::output::Report;
use crate::verbs::simulate::{self, Simulation};

/// What a drain would do.
#[derive(Debug, Clone, PartialEq, Eq, Serialize)]
pub struct Preview {
    /// The routing and the load when the drain is complete.
    #[serde(flatten)]
    pub simulation: Simulation,
    /// Whether the servers would accept the drain.
    pub accepted: bool,
}

impl Preview {
    /// Simulates the drain.
    ///
    /// # Errors
    /// When the servers would reject the request itself, whatever it does to the clients.
    pub fn new(catalog: &CatalogView, request: &Request) -> Result<Self, Failure> {
        let Request {
            cluster,
            scope,
            options,
            ..
        } = request;

        if request.over_seconds > MAX_OVER_MILLIS / 1_000 {
            let cause = format!("a drain takes at most {} seconds", MAX_OVER_MILLIS / 1_000);
            return Err(Failure::new(Kind::Refused, cause));
        }

        let scenario = Event::Drained(cluster.clone(), scope.clone()).into();

        // The servers reject an unknown cluster, service or zone with this exit code.
        let simulation =
            simulate::report(catalog, &scenario, None).map_err(|it| it.with_kind(Kind::Refused))?;

        let needs_agent = matches!(scope, DrainScope::Zone(_)) || options.close_after_ms.is_some();
        if needs_agent
            && catalog
                .view
                .clusters
                .get(cluster)
                .is_some_and(|it| it.connectivity.is_none())
        {
            let cause = format!(
                "the agent of {cluster} has an earlier release, which lacks --zone and --close-after"
            );
            return Err(
                Failure::new(Kind::Refused, cause).hint("upgrade the cluster: isthmus upgrade")
            );
        }

        Ok(Self {
            accepted: request.force || simulation.stranded.is_empty(),
            simulation,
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

impl Report for Preview {
    fn to_text(&self) -> String {
        let verdict = match (self.accepted, self.simulation.stranded.is_empty()) {
            (true, true) => "accept this drain",
            (true, false) => "accept this drain only because of --force",
            (false, _) => "reject this drain",
        };

        format!(
            "{}\nThe servers would {verdict}. Nothing has changed.\n",
            self.simulation.to_text()
        )
    }
}
