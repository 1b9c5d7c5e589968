//! Which kinds the API server serves, and in which version.

use std::collections::BTreeMap;
use std::collections::btree_map::Entry;

use agent_objects::Resource;
use kube::Client;
use serde::Deserialize;

use crate::connect::ApiServerError;
use crate::source::kinds::kinds;
use crate::source::watch::get;

/// The version in which each kind is served.
pub(super) type Served = BTreeMap<&'static Resource, &'static str>;

/// The kinds that come with CRDs.
pub(super) fn custom_kinds() -> impl Iterator<Item = &'static Resource> {
    kinds()
        .map(|kind| kind.resource())
        .filter(|resource| !resource.is_built_in())
}

/// Requests the resources of every group, and of its older versions while a kind is missing.
pub(super) async fn discover(client: &Client) -> Result<Served, ApiServerError> {
    let mut lists: BTreeMap<(&str, &str), Vec<String>> = BTreeMap::new();

    let mut served = Served::new();
    for resource in custom_kinds() {
        for version in resource.versions {
            let names = match lists.entry((resource.group, *version)) {
                Entry::Occupied(list) => list.into_mut(),
                Entry::Vacant(free) => {
                    free.insert(resources(client, resource.group, version).await?)
                }
            };
            if names.contains(&resource.name()) {
                served.insert(resource, version);
                break;
            }
        }
    }

    Ok(served)
}

#[derive(Deserialize)]
struct ResourceList {
    #[serde(default)]
    resources: Vec<ResourceName>,
}

#[derive(Deserialize)]
struct ResourceName {
    name: String,
}

/// The resources of a version of a group; none if the version is not served.
async fn resources(
    client: &Client,
    group: &str,
    version: &str,
) -> Result<Vec<String>, ApiServerError> {
    match get(client, &format!("/apis/{group}/{version}")).await {
        Ok(body) => {
            let list: ResourceList =
                serde_json::from_slice(&body).map_err(|error| ApiServerError::InvalidResponse {
                    detail: format!("the resources of {group}: {error}"),
                })?;

            Ok(list
                .resources
                .into_iter()
                .map(|resource| resource.name)
                .collect())
        }
        Err(ApiServerError::NotFound { .. }) => Ok(Vec::new()),
        Err(error) => Err(error),
    }
}
