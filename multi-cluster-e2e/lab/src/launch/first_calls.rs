//! The last step of a start: the first calls of the sample services. A call that fails is a problem
//! in `isthmus check` for a minute, so they begin only when the gateways are configured.

use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use anyhow::{Context, ensure};

use crate::client::{dns, http};
use crate::lab::Lab;
use crate::samples::{ExportTo, NAMESPACE, samples};
use crate::topology::{LabCluster, SERVICE_PORT};
use crate::wait::{Condition, wait_until};

/// How long a sample service may take to become callable after all processes are ready.
const CONVERGE_TIMEOUT: Duration = Duration::from_secs(30);
/// After this time, an agent has reported its earlier calls.
const CALLS_REPORTED: Duration = Duration::from_secs(6);

/// A sample service, and a cluster that can call it.
struct Import<'a> {
    importer: &'a LabCluster,
    service: &'static str,
    is_headless: bool,
}

/// Waits until every sample service can be called from every cluster that it is exported to.
pub(super) async fn wait_samples_callable(lab: &Lab) -> anyhow::Result<()> {
    let imports = imports(lab);

    // Before that, an exporter can refuse a cluster that it does not know yet. A client would not
    // notice it if another exporter answers.
    for import in imports.iter().filter(|import| !import.is_headless) {
        wait_configured(lab, import).await?;
    }

    if call_all(lab, &imports).await? {
        return Ok(());
    }

    // The services count as down if the last report about their calls contains these failures.
    tokio::time::sleep(CALLS_REPORTED).await;
    call_all(lab, &imports).await.map(drop)
}

fn imports(lab: &Lab) -> Vec<Import<'_>> {
    let ids = lab.cluster_ids();
    let clusters = &lab.topology().clusters;

    let mut imports = Vec::new();
    for (index, exporter) in clusters.iter().enumerate() {
        for sample in samples(index, &ids) {
            if edited_by_user(lab, exporter, sample.name) {
                continue;
            }

            for importer in clusters {
                let is_exported = match &sample.export_to {
                    ExportTo::NoCluster => false,
                    ExportTo::AllClusters => true,
                    ExportTo::Cluster(cluster) => cluster == &importer.id,
                };
                if is_exported && importer.has_path_to(exporter) {
                    imports.push(Import {
                        importer,
                        service: sample.name,
                        is_headless: sample.headless,
                    });
                }
            }
        }
    }

    imports
}

/// Whether the user of an earlier lab in this directory has changed a sample's manifest.
fn edited_by_user(lab: &Lab, exporter: &LabCluster, service: &str) -> bool {
    let Ok(sample) = lab.sample_manifest(exporter.id.as_str(), service) else {
        return true;
    };
    let text =
        std::fs::read_to_string(exporter.manifests.join(sample.file_name())).unwrap_or_default();
    text != sample.to_yaml()
}

/// Waits until the importer's gateway has a port for the service.
async fn wait_configured(lab: &Lab, import: &Import<'_>) -> anyhow::Result<()> {
    let importer = import.importer;
    let service = format!("{NAMESPACE}/{}", import.service);

    let has_port = async || {
        let status = lab.observer().status(importer.gateway_http).await?;
        let egress = status.get("egress").context("its status has no ports")?;
        let mut ports = egress.as_array().into_iter().flatten();
        ensure!(
            ports.any(|port| port.get("service").is_some_and(|name| *name == service)),
            "its ports are {egress}"
        );
        Ok(())
    };
    let poll = || async {
        lab.expect_running(&importer.agent_name())?;
        lab.expect_running(&importer.gateway_name())?;
        Ok(Condition::from_result(has_port().await))
    };

    let what = format!("the gateway of {} to import {service}", importer.id);
    let waited = wait_until(&what, CONVERGE_TIMEOUT, poll).await;
    waited.map_err(|error| lab.with_log(&error, &importer.agent_name()))?;
    Ok(())
}

/// Calls the services until each has answered. Returns whether the first calls succeeded.
async fn call_all(lab: &Lab, imports: &[Import<'_>]) -> anyhow::Result<bool> {
    let mut at_once = true;
    for import in imports {
        at_once &= wait_callable(lab, import).await?;
    }

    Ok(at_once)
}

/// Returns whether the first call succeeded. A headless service is not called, but its name must be
/// resolved.
async fn wait_callable(lab: &Lab, import: &Import<'_>) -> anyhow::Result<bool> {
    let importer = import.importer;
    let service = import.service;
    let host = format!("{service}.{NAMESPACE}.svc.clusterset.local");
    let url = format!("http://{host}:{SERVICE_PORT}/");
    let failed = AtomicBool::new(false);

    let poll = || async {
        lab.expect_running(&importer.agent_name())?;
        lab.expect_running(&importer.gateway_name())?;

        let answer = match dns::query(importer.dns, &host, "A").await {
            Ok(answer) => answer,
            Err(error) => return Ok(Condition::NotMet(format!("{error:#}"))),
        };
        if answer.addresses().is_empty() {
            return Ok(Condition::NotMet(answer.brief()));
        }

        if import.is_headless {
            return Ok(Condition::Met(()));
        }

        let called = http::get(importer, &url)
            .await
            .and_then(|response| response.backend());
        failed.fetch_or(called.is_err(), Ordering::Relaxed);
        Ok(Condition::from_result(called.map(drop)))
    };

    let what = format!("{service} to be callable from {}", importer.id);
    let waited = wait_until(&what, CONVERGE_TIMEOUT, poll).await;
    waited.map_err(|error| lab.with_log(&error, &importer.agent_name()))?;
    Ok(!failed.into_inner())
}
