//! Reads measurements and drains.

use std::collections::BTreeMap;

use federation_api::convert::ConvertError;
use federation_api::convert::capacity::all_demand_from_wire;
use federation_api::convert::drain::ActiveDrain;
use federation_api::federation::{DemandRequest, Flow, TrafficRequest};
use federation_model::capacity::Demand;
use federation_model::{ClusterId, ServiceId};

use super::Client;
use crate::failure::{Failure, Kind};

impl Client {
    /// Reads the bytes per second from and to `cluster`, or between all clusters. Empty after an
    /// error, because no command depends on these figures.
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
        let response = self.call(self.admin.demand(request)).await?;
        all_demand_from_wire(response).map_err(invalid_response)
    }

    /// Reads the drains of clusters, services and zones.
    pub async fn drains(&self) -> Result<Vec<ActiveDrain>, Failure> {
        let response = self.call(self.admin.drains()).await?;
        let drains = response.drains.into_iter().map(ActiveDrain::try_from);
        drains.collect::<Result<_, _>>().map_err(invalid_response)
    }
}

pub(crate) fn invalid_response(error: ConvertError) -> Failure {
    Failure::new(
        Kind::Refused,
        format!("a server sent an invalid response: {error}"),
    )
    .hint("compare client and server versions: isthmus version")
}
