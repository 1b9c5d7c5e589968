//! What the loss of some clusters would do besides moving traffic. `check` asks that for each
//! region, and `failover simulate` for its scenario.

use std::collections::{BTreeMap, BTreeSet};

use federation_model::active_cluster::ActiveCluster;
use federation_model::failover::global_hosts;
use federation_model::{Cluster, ClusterId, FederationView};
use serde::Serialize;

use crate::client::Client;
use crate::failure::Failure;

use crate::setup::abbreviate;

/// Something that would go wrong.
#[derive(Debug, Clone, PartialEq, Eq, Serialize)]
pub struct Risk {
    pub risk: RiskKind,
    /// The clusters whose loss would cause it.
    pub lost: BTreeSet<ClusterId>,
    /// The servers, services or hosts.
    pub affected: Vec<String>,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize)]
#[serde(rename_all = "snake_case")]
pub enum RiskKind {
    QuorumLost,
    StandbyWithoutPods,
    HostWithoutStandby,
    /// The active cluster of a service that fails over manually would be lost.
    PromotionNeeded,
}

/// The cluster of each voting server, if it is known.
pub type ServerLocations = BTreeMap<u64, Option<ClusterId>>;

/// Finds the servers in `--home`, or else by a host that they share with a gateway.
pub async fn locate_servers(
    client: &Client,
    view: &FederationView,
) -> Result<ServerLocations, Failure> {
    let members =
        super::members::MemberList::from(client.call(client.admin.members()).await?).members;

    let locate = |api: &String| {
        let ip = api.parse::<std::net::SocketAddr>().ok().map(|it| it.ip());
        let shares_host = |it: &&Cluster| {
            it.all_gateways()
                .any(|gateway| Some(gateway.address.ip()) == ip)
        };

        client
            .saved_servers
            .get(api)
            .or_else(|| Some(&view.clusters.values().find(shares_host)?.id))
            .cloned()
    };
    let voters = members.iter().filter(|member| member.role != "learner");

    Ok(voters
        .map(|member| (member.id, locate(&member.api)))
        .collect())
}

/// The risks of losing one region. A cluster without a region is one of its own.
pub fn of_each_region(view: &FederationView, servers: &ServerLocations) -> Vec<Risk> {
    let mut regions: BTreeMap<&str, BTreeSet<ClusterId>> = BTreeMap::new();
    for cluster in view.clusters.values() {
        let region = cluster
            .region
            .as_ref()
            .map_or(cluster.id.as_str(), |region| region.as_str());
        regions
            .entry(region)
            .or_default()
            .insert(cluster.id.clone());
    }
    // Within one region, only the loss of a cluster can be survived.
    let mut groups: Vec<_> = regions.into_values().collect();
    if groups.len() == 1 {
        groups = view
            .clusters
            .keys()
            .map(|id| BTreeSet::from([id.clone()]))
            .collect();
    }

    let mut risks: Vec<Risk> = groups
        .iter()
        .flat_map(|lost| of_loss(view, servers, lost))
        .collect();
    // Operators choose manual failover, and another note covers a single server.
    risks.retain(|it| {
        it.risk != RiskKind::PromotionNeeded
            && (it.risk != RiskKind::QuorumLost || servers.len() > 1)
    });

    risks
}

/// The risks of losing these clusters at once.
pub fn of_loss(
    view: &FederationView,
    servers: &ServerLocations,
    lost: &BTreeSet<ClusterId>,
) -> Vec<Risk> {
    if view.clusters.keys().all(|id| lost.contains(id)) {
        return Vec::new();
    }

    let kinds = [
        (RiskKind::QuorumLost, lost_majority(servers, lost)),
        (RiskKind::StandbyWithoutPods, empty_standbys(view, lost)),
        (
            RiskKind::HostWithoutStandby,
            hosts_without_standby(view, lost),
        ),
        (RiskKind::PromotionNeeded, needed_promotions(view, lost)),
    ];
    let found = kinds
        .into_iter()
        .filter(|(_, affected)| !affected.is_empty());

    found
        .map(|(risk, affected)| Risk {
            risk,
            lost: lost.clone(),
            affected,
        })
        .collect()
}

fn lost_majority(servers: &ServerLocations, lost: &BTreeSet<ClusterId>) -> Vec<String> {
    let gone = servers
        .iter()
        .filter(|(_, cluster)| cluster.as_ref().is_some_and(|it| lost.contains(it)));
    let gone: Vec<String> = gone.map(|(id, _)| format!("server {id}")).collect();

    if 2 * gone.len() >= servers.len() {
        gone
    } else {
        Vec::new()
    }
}

fn empty_standbys(view: &FederationView, lost: &BTreeSet<ClusterId>) -> Vec<String> {
    let mut services = Vec::new();

    for (service, exporters) in view.exports.iter() {
        let (gone, remaining): (Vec<_>, Vec<_>) = exporters
            .values()
            .partition(|it| lost.contains(&it.cluster));
        if gone.iter().any(|it| it.ready() > 0)
            && !remaining.is_empty()
            && remaining.iter().all(|it| it.ready() == 0)
        {
            services.push(service.to_string());
        }
    }

    services
}

fn hosts_without_standby(view: &FederationView, lost: &BTreeSet<ClusterId>) -> Vec<String> {
    let mut hosts = Vec::new();

    for host in global_hosts(&view.clusters) {
        let can_serve = |it: &&Cluster| {
            host.find_in(&it.host_grants).is_some() && host.find_in(&it.ingress_hosts).is_some()
        };
        let serving: Vec<_> = view.clusters.values().filter(can_serve).collect();
        if !serving.is_empty() && serving.iter().all(|it| lost.contains(&it.id)) {
            hosts.push(host.to_string());
        }
    }

    hosts
}

fn needed_promotions(view: &FederationView, lost: &BTreeSet<ClusterId>) -> Vec<String> {
    let mut services = Vec::new();

    for (service, exporters) in view.exports.iter() {
        let active = ActiveCluster::among(exporters.values().map(AsRef::as_ref));
        if active.is_some_and(|it| lost.contains(&it.cluster)) {
            services.push(service.to_string());
        }
    }

    services
}

impl Risk {
    /// A note with the next step.
    pub fn to_text(&self) -> String {
        let lost = Vec::from_iter(self.lost.iter().map(ClusterId::as_str)).join(", ");
        let affected = abbreviate(&self.affected);

        let (effect, next) = match self.risk {
            RiskKind::QuorumLost => (
                format!("the federation servers lose their quorum ({affected})"),
                "run three servers in three regions, or keep the recovery key for isthmus recover",
            ),
            RiskKind::StandbyWithoutPods => (
                format!("no standby has a ready pod for {affected}"),
                "keep one pod running there, or plan to scale it up",
            ),
            RiskKind::HostWithoutStandby => (
                format!("no other cluster serves {affected}"),
                "publish it from another cluster, and run isthmus dns grant",
            ),
            RiskKind::PromotionNeeded => (
                format!("{affected} stays down until another cluster is promoted"),
                "isthmus promote SERVICE CLUSTER",
            ),
        };

        format!("Note: without {lost}, {effect}\n    next: {next}\n")
    }
}

#[cfg(test)]
mod tests {
    use federation_model::global_host::{HostGrant, IngressHost};
    use federation_model::testing::{self, parse};
    use federation_model::{Export, Item};

    use super::*;

    #[test]
    fn check_names_what_only_one_region_has() {
        let mut view = FederationView::default();
        let mut east = testing::cluster("east");
        east.host_grants
            .insert(parse("www.example.com"), HostGrant::default());
        east.ingress_hosts
            .insert(parse("www.example.com"), IngressHost::default());
        let without_pods = Export {
            localities: Vec::new(),
            ..testing::export("west", "demo/web")
        };

        view.upsert(Item::Cluster(east));
        view.upsert(Item::Cluster(testing::cluster("west")));
        view.upsert(Item::Export(testing::export("east", "demo/web").into()));
        view.upsert(Item::Export(without_pods.into()));
        let servers =
            [(1, "east"), (2, "east"), (3, "west")].map(|(id, cluster)| (id, Some(parse(cluster))));

        let notes = of_each_region(&view, &servers.into())
            .iter()
            .map(Risk::to_text)
            .collect::<String>();
        assert_eq!(
            Vec::from_iter(notes.lines().step_by(2)),
            [
                "Note: without east, the federation servers lose their quorum (server 1, server 2)",
                "Note: without east, no standby has a ready pod for demo/web",
                "Note: without east, no other cluster serves www.example.com",
            ]
        );
    }
}
