//! `Incidents` and `Transfers`: the history of this server, for the CLI.

use federation_api::federation as wire;
use federation_model::{State, UnixMillis};
use tonic::Status;

use super::Context;
use super::audit::wire_record;
use crate::history::History;
use crate::history::incident_details::{DetailSources, TimedImpact};
use crate::history::incidents::Incident;
use crate::history::transfers::report::{self, Transfer};

/// Maximum number of incidents in a response, which must fit into a message.
const MAX_INCIDENTS: usize = 300;

/// The input of a response.
struct Query {
    history: History,
    state: State,
    since: UnixMillis,
    until: UnixMillis,
    now: UnixMillis,
}

pub(super) async fn incidents(
    context: &Context,
    period: wire::Period,
) -> Result<wire::IncidentsResponse, Status> {
    respond(context, period, list_incidents).await
}

pub(super) async fn transfers(
    context: &Context,
    period: wire::Period,
) -> Result<wire::TransfersResponse, Status> {
    respond(context, period, list_transfers).await
}

/// A week of history takes too long for the runtime's threads.
async fn respond<T: Send + 'static>(
    context: &Context,
    period: wire::Period,
    list: fn(&Query) -> T,
) -> Result<T, Status> {
    let now = context.node.now();
    let query = Query {
        history: context.health.history.clone(),
        state: context.node.read(|state, _| state.clone()),
        since: UnixMillis(now.0.saturating_sub(period.since_millis_ago)),
        until: UnixMillis(now.0.saturating_sub(period.until_millis_ago)),
        now,
    };

    let response = tokio::task::spawn_blocking(move || list(&query)).await;
    response.map_err(|_| Status::internal("cannot read the history"))
}

fn list_incidents(query: &Query) -> wire::IncidentsResponse {
    let Query { history, .. } = query;
    let overlaps = |incident: &&Incident| incident.overlaps(query.since.0, query.until.0);

    let mut found: Vec<Incident> = history
        .incidents()
        .iter()
        .filter(overlaps)
        .cloned()
        .collect();
    found.sort_by_key(|incident| std::cmp::Reverse(incident.from));
    let omitted = found.len().saturating_sub(MAX_INCIDENTS);
    found.truncate(MAX_INCIDENTS);

    let sources = DetailSources::new(history, &query.state, query.now);
    let incidents = found.into_iter().map(|it| incident_to_wire(it, &sources));
    let incidents = incidents.collect();

    let gaps = history.transfers().gaps(query.since, query.until);
    let gaps = gaps.into_iter().map(|[start, end]| wire::Gap {
        start_unix_millis: start.0,
        end_unix_millis: end.0,
    });

    wire::IncidentsResponse {
        incidents,
        omitted: u32::try_from(omitted).unwrap_or(u32::MAX),
        now_unix_millis: query.now.0,
        gaps: gaps.collect(),
    }
}

fn incident_to_wire(incident: Incident, sources: &DetailSources<'_>) -> wire::Incident {
    let details = sources.details(&incident);
    wire::Incident {
        problem: incident.problem,
        is_critical: incident.critical,
        text: incident.text,
        clusters: incident.clusters,
        start_unix_millis: incident.from,
        end_unix_millis: incident.to,
        impacts: details.impacts.into_iter().map(impact_to_wire).collect(),
        has_more_impacts: incident.impacts.has_more,
        changes: details.changes.into_iter().map(wire_record).collect(),
        page: details.page,
    }
}

fn impact_to_wire(timed: TimedImpact) -> wire::Impact {
    let impact = timed.impact;
    wire::Impact {
        service: impact.import.service.to_string(),
        client_cluster: impact.import.client.to_string(),
        workloads: impact.workloads.into_iter().collect(),
        served_by: impact.served_by.iter().map(ToString::to_string).collect(),
        unavailable_millis: timed.unavailable_millis,
    }
}

fn list_transfers(query: &Query) -> wire::TransfersResponse {
    let sum = query
        .history
        .transfers()
        .sum(query.since, query.until, query.now);
    let report = report::report(sum, &query.state);

    let to_wire = |transfer: Transfer| wire::Transfer {
        service: transfer.service,
        client_cluster: transfer.client_cluster,
        client_region: transfer.client_region,
        server_cluster: transfer.server_cluster,
        server_region: transfer.server_region,
        connections: transfer.counts.connections,
        requests: transfer.counts.requests,
        sent_bytes: transfer.counts.sent_bytes,
        received_bytes: transfer.counts.received_bytes,
    };

    wire::TransfersResponse {
        start_unix_millis: report.from.0,
        end_unix_millis: report.to.0,
        transfers: report.transfers.into_iter().map(to_wire).collect(),
        unrecorded_millis: report.unrecorded_millis,
    }
}
