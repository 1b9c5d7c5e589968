//! CoreDNS of every cluster answers names of exported services: A with the same VIP everywhere, SRV with the port,
//! and the pods of a headless service, each with a name of its own that other clusters can reach. Other names do not exist.

use std::collections::BTreeSet;
use std::net::IpAddr;
use std::time::Duration;

use anyhow::ensure;

use crate::kind::caller::PodAccess;
use crate::kind::context::{CHANGE_TIMEOUT, EAST, KindContext, SOUTH, host};
use crate::samples::NAMESPACE;
use crate::wait::{Condition, wait_until};

/// CoreDNS checks its configuration file every 30 s, and the kubelet updates that file about once a minute.
const RELOAD_TIMEOUT: Duration = Duration::from_secs(150);
/// Queries in a row, so that each of the two CoreDNS pods probably answers one.
const QUERIES: usize = 10;

pub(in crate::kind) async fn run(context: &KindContext) -> anyhow::Result<String> {
    let lab = &context.lab;
    let mut vips = BTreeSet::new();
    for cluster in &lab.clusters {
        let poll = || async {
            let mut found = BTreeSet::new();
            for _ in 0..QUERIES {
                let answer = lab.dig(cluster, PodAccess::Exec, &host("echo"), "A").await?;
                match answer.addresses().as_slice() {
                    [address] => found.insert(*address),
                    _ => return Ok(Condition::NotMet(answer.brief())),
                };
            }
            Ok(Condition::Met(found))
        };
        let what = format!("echo to resolve to one address in {cluster}");
        vips.extend(wait_until(&what, RELOAD_TIMEOUT, poll).await?.0);
    }
    ensure!(vips.len() == 1, "echo must have the same VIP in all clusters, but has {vips:?}");

    let srv = lab.dig(EAST, PodAccess::Exec, &format!("_http._tcp.{}", host("echo")), "SRV").await?;
    let target = format!(" 80 {}.", host("echo"));
    ensure!(
        srv.records.iter().any(|record| record.data.ends_with(&target)),
        "SRV _http._tcp.{}: expected port 80, got {}",
        host("echo"),
        srv.brief()
    );

    let jsonpath = "jsonpath={.items[*].status.podIP}";
    let pods =
        lab.kubectl(SOUTH, &["-n", NAMESPACE, "get", "pods", "-l", "app=nodes", "-o", jsonpath]).await?;
    let mut pods: Vec<IpAddr> = pods.split_whitespace().map(str::parse).collect::<Result<_, _>>()?;
    pods.sort();
    let nodes = lab.dig(SOUTH, PodAccess::Exec, &host("nodes"), "A").await?;
    let mut found = nodes.addresses();
    found.sort();
    ensure!(found == pods, "A {}: expected the pods {pods:?}, got {}", host("nodes"), nodes.brief());
    for pod in ["nodes-0", "nodes-1"] {
        let url = format!("http://{pod}.{SOUTH}.{}:8080/", host("nodes"));
        let poll = || async {
            let answer = lab.curl(EAST, PodAccess::Exec, &url, 1).await?.remove(0).answer;
            Ok(answer.map_or_else(Condition::NotMet, Condition::Met))
        };
        let (answer, _) = wait_until(&format!("{url} to answer"), CHANGE_TIMEOUT, poll).await?;
        ensure!(answer.pod == pod, "{url} was answered by {}", answer.pod);
    }

    let unknown = lab.dig(EAST, PodAccess::Exec, &host("nosuch"), "A").await?;
    ensure!(unknown.is_nxdomain(), "A {}: expected NXDOMAIN, got {}", host("nosuch"), unknown.brief());
    let local_name = format!("caller.{NAMESPACE}.svc.cluster.local");
    let local = lab.dig(EAST, PodAccess::Exec, &local_name, "A").await?;
    ensure!(!local.addresses().is_empty(), "A {local_name}: expected an address, got {}", local.brief());
    Ok(format!(
        "echo resolves to {} in {}, with port 80 in its SRV record; the headless service nodes resolves to its {} pods, \
         and {EAST} reaches each by its name; an unknown name returns NXDOMAIN; names in cluster.local still resolve",
        vips.iter().map(ToString::to_string).collect::<String>(),
        lab.clusters.join(", "),
        pods.len()
    ))
}
