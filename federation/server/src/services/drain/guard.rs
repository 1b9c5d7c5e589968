//! Checks a drain against the catalog and the current measurements.

use std::collections::BTreeSet;

use federation_model::capacity::Demand;
use federation_model::failover::Stranded;
use federation_model::failover::scenario::check_scope;
use federation_model::{Rejection, State, Traffic, UnixMillis};

use super::request::{DrainRequest, Problem};
use crate::health::LiveMeasurements;

/// Ranks each export of the cluster for each client, which takes long in a large clusterset.
pub(super) fn check(
    request: &DrainRequest,
    state: &State,
    live: &LiveMeasurements,
    now: UnixMillis,
) -> Result<(), Problem> {
    let DrainRequest { cluster, scope, .. } = request;

    // The service or zone of a drain may be gone by the time of the undrain.
    if request.to == Traffic::ALL {
        return Ok(());
    }

    if state.cluster(cluster).is_none() {
        // A cluster that is about to join has no clients yet.
        if state.may_be_drained(cluster) {
            return Ok(());
        }

        let rejection = Rejection::UnknownCluster {
            cluster: cluster.clone(),
        };
        return Err((rejection.reason(), rejection.to_string()));
    }

    let affected = state
        .exports()
        .filter(|export| export.cluster == *cluster && scope.affects(export));

    let mut routing = live.routing(
        state,
        affected.map(|export| &export.service),
        Demand::new(),
        now,
    );

    check_scope(&routing.view, cluster, scope)
        .map_err(|error| ("unknown_scope", error.to_string()))?;

    if !request.is_guarded() {
        return Ok(());
    }

    // The request replaces a drain of the same scope. If that drain counted as complete, the
    // request would always pass.
    routing.complete_drains(
        state
            .all_drains()
            .filter(|(id, part, _)| *id != cluster || *part != scope),
    );

    let mut stranded = routing.stranded_by(cluster, scope);
    stranded.retain(|it| !scope.spares(&it.service, !request.options.is_last_resort));
    let Some(Stranded { service, client }) = stranded.first() else {
        return Ok(());
    };

    let count = BTreeSet::from_iter(stranded.iter().map(|stranded| &stranded.service)).len();
    let message = format!(
        "no other cluster serves {count} of the services of {cluster}, for example {service} to the clients in {client}; to drain {} \
         anyway, use --force",
        scope.describe(cluster)
    );
    Err(("last_place", message))
}
