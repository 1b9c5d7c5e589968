//! Stops an upgrade that would break clients or widen exports. Tools such as Argo CD cannot check
//! the cluster before they start a new agent. The earlier replicas keep serving meanwhile.

use agent_kubernetes::RequestError;
use agent_kubernetes::upgrade::{find_service_with_vips, find_unsupported_agent};
use federation_kit::exit::{Exit, Failure, chain};
use federation_model::release::UPGRADE_FIRST;

use crate::api_server::ApiServer;
use crate::config::KubernetesConfig;
use crate::config::imports::LEAVE_VIPS;
use crate::storage::DataDir;

/// Checks an installation of release 0.5 or earlier until it has passed once. Later starts check
/// nothing, so that no user can block them with a Service.
///
/// # Errors
/// With the cause and the next step. An API server that does not respond is no error.
pub(super) async fn check(
    config: &KubernetesConfig,
    api: &ApiServer,
    data: &DataDir,
) -> Result<(), Failure> {
    if !data.awaits_upgrade() {
        return Ok(());
    }

    if config.write && !config.is_export_by_label_set {
        return Err(Failure::new(
            Exit::Usage,
            "this upgrade would export each namespace with the label isthmus.dev/export, because \
             the default of source.kubernetes.export_by_label has changed: set that key to \"off\" \
             or \"namespaces\"",
        ));
    }

    match find_obstacle(config, api).await {
        Ok(Some(obstacle)) => return Err(Failure::new(Exit::Usage, obstacle)),
        Ok(None) => data.record_upgrade()?,
        Err(error) => {
            tracing::warn!(error = %chain(&error), "starting without the checks of the upgrade");
        }
    }
    Ok(())
}

async fn find_obstacle(
    config: &KubernetesConfig,
    api: &ApiServer,
) -> Result<Option<String>, RequestError> {
    // An agent that does not write leaves these Services as they are.
    if config.write
        && let Some(service) = find_service_with_vips(api.client()).await?
    {
        return Ok(Some(format!(
            "this upgrade would break the pods that use VIPs, such as those of the Service \
             {service}: {LEAVE_VIPS}"
        )));
    }

    let pod = find_unsupported_agent(api.client(), api.namespace()).await?;
    Ok(pod.map(|pod| format!("this agent cannot run beside the pod {pod}: {UPGRADE_FIRST}")))
}
