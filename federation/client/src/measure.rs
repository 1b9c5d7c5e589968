//! Sends the cluster's measurements to a federation server, and receives its rooms for spill-over.

use std::sync::Arc;

use federation_api::convert::capacity::{Rooms, rooms_from_wire};
use federation_api::federation as wire;
use federation_health::diagnostics::MAX_FAILING_EXPORTS;
use federation_health::measurements::Measurements;
use federation_kit::long_link::{MAX_ROUND_TRIP, transfer_time};
use federation_model::ServiceId;
use prost::Message;
use tokio::sync::{mpsc, watch};
use tokio::time::Instant;

use crate::connect::{Connection, Connector, call};
use crate::publish::Publication;

/// What the other clusters leave to this cluster, from the response to its last measurements.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ReceivedRooms {
    pub rooms: Rooms,
    /// When the response arrived.
    pub received_at: Instant,
}

#[derive(Debug)]
pub(crate) struct Measurer {
    pub(crate) connector: Connector,
    pub(crate) publication: watch::Receiver<Arc<Publication>>,
    pub(crate) measurements: mpsc::Receiver<Measurements>,
    pub(crate) rooms: watch::Sender<Option<Arc<ReceivedRooms>>>,
    pub(crate) failing_exports: watch::Sender<Vec<ServiceId>>,
}

impl Measurer {
    /// Sends each report once. A report that no server accepted is lost; the next one contains
    /// newer measurements.
    pub(crate) async fn run(&mut self) {
        let mut connections = self.connector.connections();

        let mut succeeded = false;
        loop {
            let connection = connections.next(std::mem::take(&mut succeeded)).await;
            let Connection {
                server,
                mut stub,
                activity,
            } = connection;

            loop {
                // The sender is dropped when the agent stops.
                let Some(measurements) = self.measurements.recv().await else {
                    return;
                };

                let request = wire::MeasureRequest {
                    instance: self.publication.borrow().registration.instance.to_string(),
                    measurements: Some((&measurements).into()),
                };

                let limit = self.connector.timing.response_timeout
                    + transfer_time(MAX_ROUND_TRIP, request.encoded_len());
                let response = match call(&server, &activity, limit, stub.measure(request)).await {
                    Ok(response) => response,
                    Err(error) => {
                        let error = error.chain();
                        tracing::debug!(error, "measurements not accepted, trying the next server");
                        break;
                    }
                };

                let failing = response
                    .failing_exports
                    .into_iter()
                    .take(MAX_FAILING_EXPORTS);
                self.failing_exports
                    .send_replace(failing.filter_map(|it| it.try_into().ok()).collect());

                match rooms_from_wire(response.rooms) {
                    Ok(rooms) => {
                        let received = ReceivedRooms {
                            rooms,
                            received_at: Instant::now(),
                        };
                        self.rooms.send_replace(Some(Arc::new(received)));
                    }
                    Err(error) => tracing::debug!(server, %error, "ignoring invalid rooms"),
                }

                succeeded = true;
            }
        }
    }
}
