//! The configured source of the cluster's objects: a directory or the API server.

use std::sync::Arc;

use agent_kubernetes::source::{
    Feeds, KubernetesSource, LocalGateways, SourceOptions, SourceStatus,
};
use agent_mcs::ObservedObjects;
use agent_objects::service_labels::{LabelInventory, LabelSettings};
use agent_translate::cluster::MeshObjects;
use federation_kit::drain::DrainWatcher;
use federation_kit::exit::{Exit, Failure, OrExit};
use prometheus_client::registry::Registry;
use tokio::sync::watch;

use crate::api_server::ApiServer;
use crate::config::{Config, SourceConfig};
use crate::source::SourceState;
use crate::source::files::FilesSource;
use crate::storage::DataDir;

/// A source that is not running yet.
#[derive(Debug)]
pub(super) enum Source {
    /// A directory of YAML files.
    Files(Box<FilesSource>),
    /// The API server.
    Kubernetes(Box<KubernetesSource>),
}

/// What a source publishes.
#[derive(Debug)]
pub(super) struct SourceFeeds {
    pub(super) state: watch::Receiver<Arc<SourceState>>,
    /// Set if the source is the API server.
    pub(super) kubernetes: Option<KubernetesFeeds>,
}

/// What only the API server provides.
#[derive(Debug, Clone)]
pub(super) struct KubernetesFeeds {
    pub(super) observed: watch::Receiver<Arc<ObservedObjects>>,
    pub(super) gateways: watch::Receiver<Arc<LocalGateways>>,
    pub(super) mesh: watch::Receiver<Option<Arc<MeshObjects>>>,
    pub(super) labels: watch::Receiver<Option<Arc<LabelInventory>>>,
    pub(super) status: SourceStatus,
}

impl Source {
    /// Opens the configured source. `api` must be set if it is the API server.
    pub(super) fn open(
        config: &Config,
        api: Option<&ApiServer>,
        data: &DataDir,
        registry: &mut Registry,
    ) -> Result<(Self, SourceFeeds), Failure> {
        match (&config.source, api) {
            (SourceConfig::Kubernetes(kubernetes), Some(api)) => {
                let options = SourceOptions {
                    gateway_service: Some(kubernetes.gateway_service.clone()),
                    sidecars: kubernetes.sidecars.is_some(),
                    root: kubernetes.mesh_settings().root,
                    cluster_domain: config.cluster_domain.clone(),
                    labels: LabelSettings {
                        export_by_label: kubernetes.export_by_label,
                        system_namespace: Some(kubernetes.namespace.clone()),
                    },
                    snapshot: data.file("objects.snapshot"),
                };

                let (source, feeds) =
                    KubernetesSource::open(api.client(), options, registry).or_exit(Exit::Io)?;
                let Feeds {
                    state,
                    observed,
                    gateways,
                    mesh,
                    labels,
                } = feeds;

                let kubernetes = Some(KubernetesFeeds {
                    observed,
                    gateways,
                    mesh,
                    labels,
                    status: source.status(),
                });

                Ok((
                    Self::Kubernetes(Box::new(source)),
                    SourceFeeds { state, kubernetes },
                ))
            }
            (SourceConfig::Files(directory), _) => {
                let (source, state) =
                    FilesSource::open(directory, Some(data.file("manifests"))).or_exit(Exit::Io)?;
                Ok((
                    Self::Files(Box::new(source.with_cluster_domain(&config.cluster_domain))),
                    SourceFeeds {
                        state,
                        kubernetes: None,
                    },
                ))
            }
            (SourceConfig::Kubernetes(_), None) => Err(Failure::new(
                Exit::Internal,
                "there is no connection to the API server",
            )),
        }
    }

    /// Publishes every change until the drain.
    pub(super) async fn run(self, drain: DrainWatcher) {
        match self {
            Self::Files(source) => source.run(drain).await,
            Self::Kubernetes(source) => source.run(drain).await,
        }
    }
}
