//! Restarts the Deployment `coredns` if CoreDNS does not reload its configuration.

use kube::Client;
use serde_json::{Value, json};
use sha2::{Digest as _, Sha256};

use super::cluster::{CoreDnsError, CorefileChange, Restart, RestartPolicy, check_success, unreachable};
use crate::call;

const DEPLOYMENT: &str = "/apis/apps/v1/namespaces/kube-system/deployments/coredns";
/// The hash of the configuration with which the pods were started.
const ANNOTATION: &str = "isthmus.dev/corefile";

/// The configuration that CoreDNS has to load.
#[derive(Debug, Clone, Copy)]
pub(super) struct Configuration<'a> {
    pub(super) text: &'a str,
    pub(super) has_stub_zone: bool,
    /// Whether CoreDNS reloads a changed configuration.
    pub(super) has_reload: bool,
}

impl Configuration<'_> {
    /// Makes CoreDNS load the configuration after `change`.
    pub(super) async fn load(
        self,
        client: &Client,
        policy: RestartPolicy,
        change: CorefileChange,
    ) -> Result<Restart, CoreDnsError> {
        if policy == RestartPolicy::Always || !self.has_reload {
            self.restart_pods(client, change).await
        } else if change == CorefileChange::None {
            Ok(Restart::None)
        } else {
            Ok(Restart::Reload)
        }
    }

    /// Restarts the pods, unless they were started with this configuration or never had the stub zone.
    async fn restart_pods(self, client: &Client, change: CorefileChange) -> Result<Restart, CoreDnsError> {
        let what = "Deployment kube-system/coredns";
        let response = call::get(client, DEPLOYMENT).await.map_err(unreachable)?;
        check_success(&response, "read", what)?;
        let deployment: Value = response.object().map_err(unreachable)?;
        let hash: String =
            Sha256::digest(self.text).iter().take(8).map(|byte| format!("{byte:02x}")).collect();
        let annotations = deployment.pointer("/spec/template/metadata/annotations");
        let started_with = annotations.and_then(|annotations| annotations.get(ANNOTATION)?.as_str());
        let never_had_zone = !self.has_stub_zone && started_with.is_none() && change == CorefileChange::None;
        if never_had_zone || started_with.is_some_and(|started_with| started_with == hash) {
            return Ok(Restart::None);
        }
        let body = json!({"spec": {"template": {"metadata": {"annotations": {ANNOTATION: hash}}}}});
        let response = call::patch(client, DEPLOYMENT, call::MERGE, &body).await.map_err(unreachable)?;
        check_success(&response, "change", what)?;
        Ok(Restart::Rollout)
    }
}
