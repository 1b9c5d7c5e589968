//! Reads measurements and drains, which servers of earlier releases provide in part or not at all.

use std::collections::BTreeMap;

use federation_api::convert::ConvertError;
use federation_api::convert::capacity::all_demand_from_wire;
use federation_api::convert::drain::ActiveDrain;
use federation_api::convert::traffic::import_from_wire;
use federation_api::federation::{DemandRequest, Flow, TrafficRequest, TrafficResponse};
use federation_client::ClientError;
use federation_model::capacity::Demand;
use federation_model::{ClusterId, Rate, ServiceId};

use super::Client;
use crate::failure::{Failure, Kind};

impl Client {
    /// Reads the bytes per second from and to `cluster`, or between all clusters. Empty after an
    /// error, because early builds of release 0.1 lack the method.
    pub async fn throughput(
        &self,
        cluster: Option<&ClusterId>,
    ) -> BTreeMap<(ClusterId, ClusterId), u64> {
        let request = TrafficRequest {
            service: None,
            caller: cluster.map(ToString::to_string).unwrap_or_default(),
        };
        let flows = self.admin.traffic(request).await.unwrap_or_default().flows;

        let entry = |flow: Flow| {
            Some((
                (flow.from.parse().ok()?, flow.to.parse().ok()?),
                flow.bytes_per_second,
            ))
        };
        flows.into_iter().filter_map(entry).collect()
    }

    /// Reads the calls of each cluster's clients to `service`, or to all services.
    pub async fn demand(&self, service: Option<&ServiceId>) -> Result<Demand, Failure> {
        let request = DemandRequest {
            service: service.map(Into::into),
        };
        if let Some(response) = self.call_if_supported(self.admin.demand(request)).await? {
            return all_demand_from_wire(response).map_err(invalid_response);
        }

        let request = TrafficRequest {
            service: service.map(Into::into),
            caller: String::new(),
        };

        demand_from_traffic(
            self.call_if_supported(self.admin.traffic(request))
                .await?
                .unwrap_or_default(),
        )
    }

    /// Reads the drains of clusters, services and zones. `None` if the servers have an earlier
    /// release.
    pub async fn drains(&self) -> Result<Option<Vec<ActiveDrain>>, Failure> {
        let Some(response) = self.call_if_supported(self.admin.drains()).await? else {
            return Ok(None);
        };
        let drains = response.drains.into_iter().map(ActiveDrain::try_from);
        drains
            .collect::<Result<_, _>>()
            .map(Some)
            .map_err(invalid_response)
    }

    /// Whether a drain is no fence by default.
    pub async fn drains_are_last_resort(&self) -> Result<bool, Failure> {
        Ok(self.call(self.admin.status()).await?.drains_are_last_resort)
    }

    /// `None` if the server is of a release without this call.
    pub async fn call_if_supported<T>(
        &self,
        call: impl Future<Output = Result<T, ClientError>>,
    ) -> Result<Option<T>, Failure> {
        match call.await {
            Ok(response) => Ok(Some(response)),
            Err(error) if error.is_unimplemented() => Ok(None),
            Err(error) => Err(self.explain(&error).await),
        }
    }
}

/// Adds up the calls of each cluster to each service, wherever they were served.
pub fn demand_from_traffic(traffic: TrafficResponse) -> Result<Demand, Failure> {
    let mut demand = Demand::new();
    for caller in traffic.callers {
        let Ok(cluster) = caller.caller.parse::<ClusterId>() else {
            continue;
        };

        for import in caller.calls {
            let ((service, _), stats) = import_from_wire(import).map_err(invalid_response)?;
            let sum = demand
                .entry(service)
                .or_default()
                .entry(cluster.clone())
                .or_default();

            *sum = [
                *sum,
                Rate::of(stats.calls().into(), caller.interval_millis.into()),
            ]
            .into_iter()
            .sum();
        }
    }

    Ok(demand)
}

pub(crate) fn invalid_response(error: ConvertError) -> Failure {
    Failure::new(
        Kind::Refused,
        format!("a server sent an invalid response: {error}"),
    )
    .hint("compare client and server versions: isthmus version")
}
