//! Checks the cluster's objects by running the source of the agent.

use std::sync::Arc;
use std::time::Duration;

use agent_kubernetes::Client;
use agent_kubernetes::source::{
    Feeds, KubernetesSource, LocalGateways, SourceOptions, SourceStatus,
};
use agent_mcs::observed::{Capabilities, McsVersion};
use agent_objects::source_state::{Problem, Severity, SourceState};
use agent_policy::ClusterDomain;
use agent_translate::analysis;
use agent_translate::analysis::Inventory;
use federation_kit::drain;
use federation_kit::exit::chain;
use prometheus_client::registry::Registry;
use tokio::sync::watch;

use super::report::Report;
use crate::config::{Config, KubernetesConfig, SourceConfig};
use crate::source::files::FilesSource;

/// Timeout for listing all objects.
const LIST_TIMEOUT: Duration = Duration::from_secs(20);

/// Runs the source until all objects are listed, and reports them.
pub(super) async fn kubernetes(
    client: &Client,
    config: &KubernetesConfig,
    cluster_domain: &ClusterDomain,
    report: &mut Report,
) {
    // A temporary directory, because the check must not write the snapshot of an agent.
    let directory =
        std::env::temp_dir().join(format!("isthmus-check-{:016x}", rand::random::<u64>()));
    if let Err(error) = federation_kit::files::create_private_dir(&directory) {
        return report.step("objects", false, chain(&error).to_string());
    }

    let options = SourceOptions {
        gateway_service: Some(config.gateway_service.clone()),
        sidecars: config.sidecars.is_some(),
        root: config.mesh_settings().root,
        cluster_domain: cluster_domain.clone(),
        snapshot: directory.join("objects.snapshot"),
        ..SourceOptions::default()
    };

    match KubernetesSource::open(client.clone(), options, &mut Registry::default()) {
        Ok((source, feeds)) => {
            watch_kubernetes(source, feeds, config, cluster_domain, report).await
        }
        Err(error) => report.step("objects", false, chain(&error).to_string()),
    }

    // A remaining temporary directory is harmless.
    let _ = std::fs::remove_dir_all(&directory);
}

async fn watch_kubernetes(
    source: KubernetesSource,
    feeds: Feeds,
    config: &KubernetesConfig,
    cluster_domain: &ClusterDomain,
    report: &mut Report,
) {
    let Feeds {
        state,
        mut observed,
        gateways,
        mut mesh,
        ..
    } = feeds;

    let status = source.status();
    let (trigger, watcher) = drain::channel();
    let running = source.run(watcher);

    let listed = tokio::time::timeout(LIST_TIMEOUT, async {
        observed
            .wait_for(|observed| observed.complete)
            .await
            .is_ok()
            && mesh.wait_for(Option::is_some).await.is_ok()
    });

    let complete = tokio::select! {
        listed = listed => listed == Ok(true),
        () = running => false,
    };
    drop(trigger);

    if !complete {
        report_unlisted(&status, report);
    }

    let observed = Arc::clone(&observed.borrow());
    crds(&observed.capabilities, report);
    objects(&state, report);

    if let Some(mesh) = mesh.borrow().as_ref() {
        // The services of other clusters are unknown here.
        let objects = &state.borrow().objects;
        let mut settings = config.mesh_settings();
        settings.cluster_domain = cluster_domain.clone();
        let findings = analysis::check(
            objects,
            &Inventory::without_federation(objects, Some(mesh), &settings),
            &settings,
        );
        problems(findings.into_iter(), report);
    }

    report_gateways(&gateways.borrow(), config, report);
}

/// Reports the kinds whose list has not arrived in time.
fn report_unlisted(status: &SourceStatus, report: &mut Report) {
    let missing = status.watches().into_iter().filter(|watch| !watch.synced);
    let missing: Vec<String> = missing
        .map(|watch| match watch.problem {
            Some(problem) => format!("{}: {problem}", watch.kind),
            None => watch.kind,
        })
        .collect();

    report.step(
        "objects",
        false,
        format!(
            "not all objects were listed within {} s: {}",
            LIST_TIMEOUT.as_secs(),
            missing.join("; ")
        ),
    );
}

fn report_gateways(gateways: &LocalGateways, config: &KubernetesConfig, report: &mut Report) {
    let service = &config.gateway_service;
    let addresses: Vec<String> = gateways
        .external
        .iter()
        .map(|gateway| gateway.address.to_string())
        .collect();

    match &gateways.problem {
        Some(problem) => report.step("gateways", false, format!("Service {service}: {problem}")),
        None => report.step(
            "gateways",
            true,
            format!(
                "Service {service}: {} ready; addresses for other clusters: {}",
                gateways.ready.len(),
                format_addresses(&addresses)
            ),
        ),
    }
}

fn crds(found: &Capabilities, report: &mut Report) {
    let kinds = [
        (
            "ServiceExport",
            found.exports.map(McsVersion::as_str),
            "services cannot be exported",
        ),
        (
            "ServiceImport",
            found.imports.map(McsVersion::as_str),
            "the cluster has no ServiceImports, and pods without a proxy cannot reach imported services",
        ),
        (
            "ClusterProperty",
            found.properties.then_some("installed"),
            "the id of the cluster is not published in the cluster",
        ),
    ];

    for (kind, version, consequence) in kinds {
        match version {
            Some(version) => report.step("crds", true, format!("{kind} {version}")),
            None => report.step(
                "crds",
                false,
                format!("{kind} is not installed: {consequence}; enable its group in the chart value crds, or apply deploy/crds"),
            ),
        }
    }
}

fn objects(state: &watch::Receiver<Arc<SourceState>>, report: &mut Report) {
    let state = Arc::clone(&state.borrow());
    problems(state.problems.iter().cloned(), report);

    if state.ok() {
        let exports = state.objects.exports.len();
        let namespaces = state.objects.namespaces.len();
        report.step(
            "objects",
            true,
            format!("{exports} ServiceExports in {namespaces} namespaces"),
        );
    }
}

fn problems(found: impl Iterator<Item = Problem>, report: &mut Report) {
    for problem in found {
        report.step(
            "objects",
            problem.severity == Severity::Warning,
            problem.to_string(),
        );
    }
}

/// Reads the directory once and reports its objects.
pub(super) async fn files(config: &Config, report: &mut Report) {
    let SourceConfig::Files(directory) = &config.source else {
        return;
    };

    let (source, mut state) = match FilesSource::open(directory, None) {
        Ok((source, state)) => (source.with_cluster_domain(&config.cluster_domain), state),
        Err(error) => return report.step("objects", false, chain(&error).to_string()),
    };
    let (trigger, watcher) = drain::channel();
    let loaded = tokio::time::timeout(LIST_TIMEOUT, state.changed());

    tokio::select! {
        _ = loaded => {}
        () = source.run(watcher) => {}
    }

    drop(trigger);
    objects(&state, report);
}

fn format_addresses(addresses: &[String]) -> String {
    if addresses.is_empty() {
        "none yet".to_owned()
    } else {
        addresses.join(", ")
    }
}
