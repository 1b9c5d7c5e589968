//! `prometheus.yml`: scrapes all daemons of the lab.

use std::net::SocketAddr;

use federation_model::ClusterId;

use crate::topology::Topology;

const HEAD: &str = "\
# Scrapes all daemons of this lab. To start Prometheus, run in this directory:
#   prometheus --config.file=prometheus.yml --storage.tsdb.path=prometheus --web.listen-address=127.0.0.1:9090
# Alerting rules are read from alerts/, if that directory exists.
global: {scrape_interval: 1s, evaluation_interval: 1s}
rule_files: [alerts/*.yaml]
scrape_configs:
";

/// Renders the file. Dashboards and alerts need the label `cluster`; servers do not have it,
/// because they belong to no cluster.
pub fn prometheus_yml(topology: &Topology) -> String {
    let mut yaml = HEAD.to_owned();
    let servers = topology
        .servers
        .iter()
        .map(|server| (server.name(), None, server.http));
    job(&mut yaml, "isthmus-server", "/metrics", servers);

    let clusters = || topology.clusters.iter();
    let agents =
        clusters().map(|cluster| (cluster.agent_name(), Some(&cluster.id), cluster.agent_http));
    job(&mut yaml, "isthmus-agent", "/metrics", agents);

    let gateways = clusters().map(|cluster| {
        (
            cluster.gateway_name(),
            Some(&cluster.id),
            cluster.gateway_http,
        )
    });

    job(&mut yaml, "isthmus-gateway", "/metrics", gateways);
    let envoys = clusters().filter_map(|cluster| {
        let envoy = cluster.envoy.as_ref()?;
        Some((cluster.envoy_name(), Some(&cluster.id), envoy.admin))
    });
    job(&mut yaml, "envoy", "/stats/prometheus", envoys);
    yaml
}

fn job<'a>(
    yaml: &mut String,
    name: &str,
    path: &str,
    targets: impl Iterator<Item = (String, Option<&'a ClusterId>, SocketAddr)>,
) {
    let mut targets = targets.peekable();
    if targets.peek().is_none() {
        return;
    }

    *yaml += &format!("  - job_name: {name}\n    metrics_path: {path}\n    static_configs:\n");
    for (instance, cluster, address) in targets {
        let cluster = cluster
            .map(|cluster| format!(", cluster: \"{cluster}\""))
            .unwrap_or_default();
        *yaml += &format!(
            "      - {{targets: [\"{address}\"], labels: {{instance: {instance}{cluster}}}}}\n"
        );
    }
}
