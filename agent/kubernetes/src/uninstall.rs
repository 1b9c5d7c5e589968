//! The requests of the hook of `helm uninstall`.

use agent_mcs::names::{FAILOVER_ENDPOINTS, SLICE_MANAGED_BY, SLICE_MANAGED_BY_VALUE};
use k8s_openapi::api::apps::v1::Deployment;
use k8s_openapi::api::discovery::v1::EndpointSlice;
use kube::api::{DeleteParams, ListParams};
use kube::{Api, Client};

use crate::connect::ApiServerError;

/// Whether the namespace of the client has a Deployment of agents that is not being deleted.
///
/// # Errors
/// If the request fails.
pub async fn is_agent_installed(client: &Client) -> Result<bool, ApiServerError> {
    let deployments: Api<Deployment> = Api::default_namespaced(client.clone());
    let found = deployments.get_metadata_opt("isthmus-agent").await;
    let found = found.map_err(|error| ApiServerError::from_kube(&error))?;

    Ok(found.is_some_and(|it| it.metadata.deletion_timestamp.is_none()))
}

/// Deletes the EndpointSlices that add the gateways to the Services of users, and returns their
/// number. These addresses would take a share of each Service's connections.
///
/// # Errors
/// If a request fails.
pub async fn remove_failover_slices(client: &Client) -> Result<usize, ApiServerError> {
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
