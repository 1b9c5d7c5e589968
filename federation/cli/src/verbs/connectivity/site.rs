//! What Isthmus runs in a cluster, and so which experiments apply to it.

use federation_model::ClusterId;
use serde_json::Value;

use super::{Experiment, Verdict};
use crate::failure::Failure;
use crate::kubectl::{AGENT_PORT, Pages};
use crate::kubernetes::{ConfigMap, Object, Service, Workload, of_kind};
use crate::setup::agent::setting;
use crate::setup::checks::Check;
use crate::setup::probes::Probe;
use crate::setup::{AGENT, GATEWAY, Progress, problem};

/// On the ConfigMap of the agent, if only ambient mode or ingress gateways enable the webhook.
const SIDECARS_IMPLIED: &str = "isthmus.dev/sidecars-implied";

/// A cluster with its probe.
#[derive(Debug)]
pub(super) struct Site<'a> {
    pub(super) name: ClusterId,
    pub(super) probe: &'a Probe,
    /// The Deployment of the agent.
    pub(super) agent: Workload,
    /// The ClusterIP of the agent's Service.
    pub(super) agent_address: String,
    config_map: ConfigMap,
    has_gateways: bool,
    skipped: &'a [Check],
}

impl<'a> Site<'a> {
    pub(super) async fn read(probe: &'a Probe, skipped: &'a [Check]) -> Result<Self, Failure> {
        let cluster = &probe.cluster;
        let found = cluster
            .get(&["deployment,configmap,service", AGENT, GATEWAY])
            .await?;

        let deployments: Vec<Workload> = of_kind(&found, "Deployment")?;
        let services: Vec<Service> = of_kind(&found, "Service")?;
        let config_map = of_kind::<ConfigMap>(&found, "ConfigMap")?
            .into_iter()
            .find(|it| it.metadata.name == AGENT)
            .unwrap_or_default();

        let agent = deployments.iter().find(|it| it.name() == AGENT);
        let name = setting(&config_map, "cluster").and_then(|name| name.parse().ok());
        let (Some(agent), Some(name)) = (agent.cloned(), name) else {
            let cause = format!(
                "no agent runs in the namespace {} of {}",
                cluster.namespace, cluster.context
            );
            return Err(problem(
                cause,
                format!("isthmus join --context {}", cluster.context),
            ));
        };

        let agent_address = services
            .into_iter()
            .find(|it| it.name() == AGENT)
            .map(|it| it.spec.cluster_ip)
            .unwrap_or_default();

        let has_gateways = deployments.iter().any(|it| it.name() == GATEWAY);
        Ok(Self {
            name,
            probe,
            agent,
            agent_address,
            config_map,
            has_gateways,
            skipped,
        })
    }

    /// A value of the agent's configuration, without quotes.
    pub(super) fn setting(&self, key: &str) -> Option<&str> {
        setting(&self.config_map, key)
    }

    /// Whether the cluster has the feature that a check tests.
    pub(super) fn has(&self, check: Check) -> bool {
        match check {
            Check::Import => self.has_gateways && self.setting("write") != Some("false"),
            Check::Dns => self.has(Check::Import) && self.setting("check_dns") != Some("false"),
            Check::Webhook => self.setting("webhook").is_some(),
            Check::Sidecar => {
                self.has(Check::Webhook)
                    && self
                        .config_map
                        .metadata
                        .annotation(SIDECARS_IMPLIED)
                        .is_empty()
            }
            Check::Ambient => self.setting("ambient").is_some(),
            Check::SocketLb => self.has(Check::Sidecar) || self.has(Check::Ambient),
            _ => false,
        }
    }

    pub(super) fn runs(&self, check: Check) -> bool {
        self.has(check) && !self.skipped.contains(&check)
    }

    pub(super) fn needs_probe(&self) -> bool {
        [
            Check::Import,
            Check::Sidecar,
            Check::Ambient,
            Check::SocketLb,
        ]
        .into_iter()
        .any(|it| self.runs(it))
    }

    pub(super) async fn start(&self, progress: &Progress) -> Result<(), Failure> {
        self.probe.start(&self.agent, progress).await?;
        self.probe.export().await
    }

    /// No result if the check does not apply to the cluster.
    pub(super) fn result(&self, check: Check, verdict: Verdict) -> Option<Experiment> {
        if self.has(check) {
            Some(Experiment {
                cluster: self.name.clone(),
                check,
                verdict,
            })
        } else {
            None
        }
    }

    /// A page of each agent that responds. The pages only improve a message, so errors are ignored.
    pub(super) async fn agent_pages(&self, path: &str) -> Vec<Value> {
        let cluster = &self.probe.cluster;
        let selector = format!("--selector=app.kubernetes.io/name={AGENT}");
        let pods: Vec<Object> = cluster.list(&["pods", &selector]).await.unwrap_or_default();

        let pages = pods.iter().map(async |pod| {
            let pages = Pages::open(pod.name(), cluster.forward(pod.name(), AGENT_PORT))
                .await
                .ok()?;
            serde_json::from_str(&pages.get(path).await.ok()?).ok()
        });

        futures::future::join_all(pages)
            .await
            .into_iter()
            .flatten()
            .collect()
    }
}
