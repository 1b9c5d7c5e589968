//! Starts the tasks of the node proxy, and drains it.

use std::sync::Arc;
use std::time::Duration;

use agent_api::node::NodeReport;
use east_west_gateway_data_path::agent::AgentEndpoint;
use east_west_gateway_data_path::memory;
use east_west_gateway_data_path::standard_metrics::StandardMetrics;
use east_west_gateway_data_path::traffic::TrafficRecorder;
use federation_kit::admin::AdminServer;
use federation_kit::build_info;
use federation_kit::daemon::Process;
use federation_kit::drain::DrainWatcher;
use federation_kit::exit::{Exit, Failure, OrExit};
use federation_kit::expiry::Certificates;
use federation_kit::tasks::Tasks;
use federation_model::CertificateKind;
use federation_trust::SharedBundles;
use prometheus_client::metrics::counter::Counter;
use prometheus_client::registry::Registry;
use serde_json::{Value, json};
use tokio::sync::watch;
use tokio::time::sleep;
use tokio_util::either::Either;

use crate::agent;
use crate::config::{Config, Host};
use crate::machine::{self, Tunnels};
use crate::reconciler::Reconciler;
use crate::state::Node;

/// Minimum drain time. A TCP handshake that began before the next process took over still arrives
/// here.
const MIN_DRAIN: Duration = Duration::from_secs(5);

fn register_certificates(node: &Node, registry: &mut Registry) {
    let kind = match node.settings.host {
        Host::Kubernetes(_) => CertificateKind::AmbientPod,
        Host::Machine(_) => CertificateKind::Machine,
    };

    let report = node.report.subscribe();
    Certificates::register(registry).add(kind, move || report.borrow().certificate.map(Into::into));
}

pub(crate) async fn start(settings: Config, process: &Process) -> Result<(), Failure> {
    let admin = AdminServer::bind(settings.http_listen, process.readiness.clone()).await?;

    let mut registry = Registry::default();
    let rejected = Counter::default();
    build_info::register(&mut registry, process.name);
    registry.register(
        "isthmus_node_connections_rejected",
        "Connections above the limit of their pod, or with a failed TLS handshake",
        rejected.clone(),
    );
    let tunnels = match &settings.host {
        Host::Machine(config) => Some(Tunnels::new(config).or_exit(Exit::Io)?),
        Host::Kubernetes(_) => None,
    };
    let node = Arc::new(Node {
        tunnels,
        settings,
        config: watch::Sender::default(),
        without_endpoints: watch::Sender::default(),
        active_clusters: watch::Sender::default(),
        bundles: SharedBundles::default(),
        pods: watch::Sender::default(),
        report: watch::Sender::new(NodeReport {
            version: build_info::VERSION.to_owned(),
            ..NodeReport::default()
        }),
        metrics: StandardMetrics::register(&mut registry, "isthmus_node"),
        rejected,
        traffic: TrafficRecorder::default(),
        connections: Tasks::new(),
        budgets: Default::default(),
        lifetimes: Arc::default(),
    });
    register_certificates(&node, &mut registry);

    let drain = process.drain.clone();
    let page = Arc::clone(&node);
    let (configured, is_configured) = watch::channel(false);
    let ready = process.readiness.register("the rules of the ambient pods");
    let (agents, rules) = match &node.settings.host {
        Host::Kubernetes(config) => (
            vec![AgentEndpoint::new(
                &config.agent,
                &config.agent_ca,
                &config.agent_token_file,
                None,
            )],
            Either::Left(Reconciler::new(Arc::clone(&node), config, ready)?.run(is_configured)),
        ),
        Host::Machine(config) => (
            config.agents(),
            Either::Right(machine::run(
                Arc::clone(&node),
                config.probe.clone(),
                is_configured,
                ready,
            )),
        ),
    };
    process.tasks.spawn(
        "admin endpoint",
        admin
            .metrics(registry)
            .json("/status", move || status(&page))
            .run(drain.clone()),
    );
    process
        .tasks
        .spawn("unused memory", memory::return_unused(drain.clone()));
    // Both continue during the drain, so that policies and revocations apply to the remaining
    // connections.
    process.tasks.spawn_fallible("pods", async move {
        tokio::select! {
            () = agent::run(&node, &agents, configured) => Ok(()),
            result = rules => result,
            () = drained(&node, &drain) => Ok(()),
            () = drain.forced() => Ok(()),
        }
    });
    Ok(())
}

async fn drained(node: &Node, drain: &DrainWatcher) {
    drain.wait().await;
    node.lifetimes.drain();
    sleep(MIN_DRAIN).await;
    while node.connections.running() > 0 {
        sleep(Duration::from_millis(500)).await;
    }
}

fn status(node: &Node) -> Value {
    let report = node.report.borrow().clone();
    let config = node.config.borrow();
    let pods = config.pods.iter().filter_map(|(uid, pod)| {
        let is_redirected = report.redirected.get(uid) == Some(&true);
        Some(json!({ "name": pod.name, "identity": pod.member.as_ref()?.id, "redirected": is_redirected }))
    });

    json!({
        "pods": pods.collect::<Vec<_>>(),
        "service_ports": config.routes.len(),
        "connections": node.connections.running(),
        "synced": report.sequence.is_some(),
        "problem": report.problem,
        "self_test_failure": report.self_test_failure,
    })
}
