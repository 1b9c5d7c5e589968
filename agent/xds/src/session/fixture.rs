//! Snapshots for the protocol tests. `"a=1 b=2"` stands for the resources `a` and `b` with the
//! contents `1` and `2`.

#![allow(
    clippy::unwrap_used,
    clippy::indexing_slicing,
    reason = "a test fails by panicking"
)]

use std::sync::Arc;

use agent_envoy_api::envoy::config::cluster::v3::Cluster;
use agent_envoy_api::google::rpc::Status;

use crate::resource::{Resource, ResourceType, Resources, Snapshot};

pub(crate) fn snapshot(types: &[(ResourceType, &str)]) -> Arc<Snapshot> {
    let resources = types.iter().map(|(kind, all)| {
        let all = all.split_whitespace().map(|one| {
            let (name, content) = one.split_once('=').unwrap_or((one, ""));
            (name.to_owned(), resource(name, content))
        });
        (*kind, Resources::shared(all.collect()))
    });
    Arc::new(Snapshot::new(resources))
}

/// A resource. Sessions do not decode it, so that it can be a Cluster for every type.
pub(crate) fn resource(name: &str, content: &str) -> Resource {
    Resource::new(&Cluster {
        name: name.to_owned(),
        alt_stat_name: content.to_owned(),
        ..Cluster::default()
    })
}

/// Formats an encoded resource as `a=1`.
pub(crate) fn format_resource(body: &[u8]) -> String {
    let cluster: Cluster = prost::Message::decode(body).unwrap();
    format!("{}={}", cluster.name, cluster.alt_stat_name)
}

pub(crate) fn error_detail() -> Option<Status> {
    Some(Status {
        code: 3,
        message: "no".to_owned(),
        ..Status::default()
    })
}
