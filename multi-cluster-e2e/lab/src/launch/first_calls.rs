//! The last step of a start: the first calls of the sample services. A call that fails is a problem
//! in `isthmus check` for a minute, so they begin only when the gateways are configured.

use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use anyhow::{Context, ensure};
use serde_json::Value;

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
    exporter: &'a LabCluster,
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
                        exporter,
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

/// Waits until the importer's agent knows this export, and its gateway has a port for the service.
/// The port alone could be that of another exporter.
async fn wait_configured(lab: &Lab, import: &Import<'_>) -> anyhow::Result<()> {
    let importer = import.importer;
    let service = format!("{NAMESPACE}/{}", import.service);
    let exporter = import.exporter.id.as_str();

    let is_configured = async || {
        let agent = lab.observer().status(importer.agent_http).await?;
        let imported = entry(&agent, "imports", &service).context("the agent has no import")?;
        ensure!(
            elements(imported, "clusters").any(|cluster| cluster == exporter),
            "the agent has {imported}"
        );

        let gateway = lab.observer().status(importer.gateway_http).await?;
        entry(&gateway, "egress", &service).context("the gateway has no port")?;
        Ok(())
    };
    let poll = || async {
        lab.expect_running(&importer.agent_name())?;
        lab.expect_running(&importer.gateway_name())?;
        Ok(Condition::from_result(is_configured().await))
    };

    let what = format!("{} to import {service} from {exporter}", importer.id);
    let waited = wait_until(&what, CONVERGE_TIMEOUT, poll).await;
    waited.map_err(|error| lab.with_log(&error, &importer.agent_name()))?;
    Ok(())
}

fn elements<'a>(object: &'a Value, field: &str) -> std::slice::Iter<'a, Value> {
    let array = object.get(field).and_then(Value::as_array);
    array.map(|array| array.iter()).unwrap_or_default()
}

fn entry<'a>(status: &'a Value, list: &str, service: &str) -> Option<&'a Value> {
    elements(status, list).find(|entry| entry.get("service").is_some_and(|name| name == service))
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
