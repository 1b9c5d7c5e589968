//! A Service in `east` that fails over to `west` under its own name.

use std::time::{Duration, Instant};

use anyhow::Context;
use futures::stream::BoxStream;
use futures::{StreamExt, TryStreamExt};
use kube::Api;
use kube::api::{ApiResource, DynamicObject};
use kube::core::GroupVersionKind;
use kube::runtime::WatchStreamExt;
use kube::runtime::watcher::{self, watcher};
use multi_cluster_e2e_kube::{Kind, Objects};
use serde_json::{Value, json};
use tokio::time::{sleep, timeout};

use super::TIMEOUT;
use super::clusterset::Clusterset;
use super::services::{Service, single_endpoint_services};
use crate::samples::Samples;

/// Labels have no effect in the system namespace, which has the other Services.
const NAMESPACE: &str = "labeled";
/// The label of the EndpointSlice that the agent adds to the Service.
const FAILOVER_SLICE: &str = "isthmus.dev/failover-endpoints";
/// The pause before each failover.
const PAUSE: Duration = Duration::from_millis(500);

/// The times of failovers.
#[derive(Default)]
pub(super) struct Times {
    /// Until the Service has the gateway as an endpoint.
    pub(super) failover: Samples,
    /// Until the API server has confirmed the unready endpoint. Isthmus takes no part in that.
    pub(super) write: Samples,
}

pub(super) struct LabeledService {
    east: Objects,
    service: Service,
    /// The versions of the agent's EndpointSlice.
    slice: BoxStream<'static, Result<DynamicObject, watcher::Error>>,
}

impl LabeledService {
    pub(super) async fn create(clusterset: &Clusterset) -> anyhow::Result<Self> {
        let services = single_endpoint_services("labeled", 1);
        let service = services.into_iter().next().context("there is no Service")?;
        let east = clusterset.east.objects().await?;
        create_objects(&east, [service.service(), service.slice()]).await?;
        let exported = [service.service(), service.slice(), service.export()];
        create_objects(&clusterset.west_objects, exported).await?;

        let label = json!({"metadata": {"labels": {"isthmus.dev/cluster-local": "failover"}}});
        east.merge(Kind::SERVICE, NAMESPACE, &service.name, label)
            .await?;

        let kind = GroupVersionKind::gvk("discovery.k8s.io", "v1", "EndpointSlice");
        let client = clusterset.east.client("admin").await?;
        let api = Api::namespaced_with(client, NAMESPACE, &ApiResource::from_gvk(&kind));
        let slice = watcher(api, watcher::Config::default().labels(FAILOVER_SLICE));

        let mut labeled = Self {
            east,
            service,
            slice: slice.applied_objects().boxed(),
        };
        labeled.wait_for_slice().await?;
        Ok(labeled)
    }

    /// Makes the only local endpoint unready, and then ready again.
    pub(super) async fn fail_over(&mut self, times: &mut Times) -> anyhow::Result<()> {
        sleep(PAUSE).await;
        let start = Instant::now();
        self.toggle_endpoint().await?;
        times.write.add(start.elapsed());
        self.wait_for_slice().await?;
        times.failover.add(start.elapsed());

        self.toggle_endpoint().await?;
        self.wait_for_slice().await
    }

    async fn toggle_endpoint(&mut self) -> anyhow::Result<()> {
        self.service.toggle_endpoint();
        let name = self.service.slice_name();
        let patch = json!({"endpoints": self.service.endpoints()});
        self.east
            .merge(Kind::ENDPOINT_SLICE, NAMESPACE, &name, patch)
            .await
            .map(drop)
    }

    /// Waits until the agent's EndpointSlice matches the readiness of the local endpoint.
    async fn wait_for_slice(&mut self) -> anyhow::Result<()> {
        let needs_gateway = self.service.ready() == 0;
        loop {
            let slice = timeout(TIMEOUT, self.slice.try_next())
                .await
                .context("the labeled Service does not follow its endpoint")??
                .context("the watch has ended")?;

            if slice.data.pointer("/endpoints/0").is_some() == needs_gateway {
                return Ok(());
            }
        }
    }
}

/// Creates [`NAMESPACE`], and the objects in it.
async fn create_objects(
    cluster: &Objects,
    objects: impl IntoIterator<Item = Value>,
) -> anyhow::Result<()> {
    cluster.create_namespace(NAMESPACE).await?;

    for mut object in objects {
        if let Some(namespace) = object.pointer_mut("/metadata/namespace") {
            *namespace = json!(NAMESPACE);
        }
        cluster.apply(object).await?;
    }
    Ok(())
}
