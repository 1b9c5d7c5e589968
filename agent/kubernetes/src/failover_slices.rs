//! Removes the EndpointSlices that the controller has added to the Services of users. Without the
//! gateways, their addresses would take a share of each Service's connections.

use agent_mcs::names::{FAILOVER_ENDPOINTS, SLICE_MANAGED_BY, SLICE_MANAGED_BY_VALUE};
use k8s_openapi::api::discovery::v1::EndpointSlice;
use kube::api::{DeleteParams, ListParams};
use kube::{Api, Client};

use crate::connect::ApiServerError;

/// Deletes the slices that list gateways, and returns their number. The others have no effect.
///
/// # Errors
/// If a request fails.
pub async fn remove(client: &Client) -> Result<usize, ApiServerError> {
    let selector = format!("{SLICE_MANAGED_BY}={SLICE_MANAGED_BY_VALUE},{FAILOVER_ENDPOINTS}");
    let all: Api<EndpointSlice> = Api::all(client.clone());
    let slices = all.list(&ListParams::default().labels(&selector)).await;
    let slices = slices.map_err(|error| ApiServerError::from_kube(&error))?;

    let mut removed = 0;
    for slice in slices {
        let has_gateways = slice.endpoints.is_some_and(|it| !it.is_empty());
        if has_gateways
            && let (Some(namespace), Some(name)) = (slice.metadata.namespace, slice.metadata.name)
        {
            let api: Api<EndpointSlice> = Api::namespaced(client.clone(), &namespace);
            let deleted = api.delete(&name, &DeleteParams::default()).await;
            deleted.map_err(|error| ApiServerError::from_kube(&error))?;
            removed += 1;
        }
    }

    Ok(removed)
}
