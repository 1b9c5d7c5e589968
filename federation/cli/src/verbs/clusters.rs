//! `clusters`: lists the clusters or removes one.

pub(super) mod removal;

use std::collections::BTreeMap;
use std::net::SocketAddr;

use federation_model::{Cluster, ClusterGrant, Lease};
use serde::Serialize;

use crate::catalog::CatalogView;
use crate::client::Client;
use crate::failure::Failure;
use crate::output::{Report, Table, format_age};

/// The clusters of the clusterset.
#[derive(Debug, Clone, PartialEq, Eq, Serialize)]
pub struct ClusterList {
    /// Revision of the catalog.
    pub revision: u64,
    /// Sorted by id.
    pub clusters: Vec<ClusterRow>,
}

/// One cluster.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize)]
pub struct ClusterRow {
    /// Name of the cluster.
    pub id: String,
    /// Whether the cluster has redeemed a join token, but no agent has registered it. The other
    /// fields are then empty.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub unregistered: bool,
    /// Whether the cluster's agent holds a valid lease.
    pub alive: bool,
    /// Milliseconds until the lease expires, or since it expired.
    pub lease_millis: u64,
    /// Share of its normal traffic that the cluster receives, in percent. Less than 100 during a
    /// drain.
    pub traffic: u8,
    /// Network of the cluster.
    pub network: String,
    /// Region of the cluster.
    pub region: Option<String>,
    /// Zone of the cluster.
    pub zone: Option<String>,
    /// Trust domain of the cluster's workloads.
    pub trust_domain: String,
    /// Number of CA certificates in the bundle of the trust domain.
    pub authorities: usize,
    /// Addresses of the cluster's gateways.
    pub gateways: Vec<SocketAddr>,
    /// Host names of the gateways (`host:port`), which each cluster resolves itself.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub gateway_hosts: Vec<String>,
    /// Addresses of the gateways for the clusters of the same network.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub private_gateways: Vec<SocketAddr>,
    /// Whether the cluster has no address for the clusters of other networks.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub no_inbound: bool,
    /// Whether the cluster relays for the clusters that name it.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub relay: bool,
    /// The clusters that it names as its relays.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub relays: Vec<String>,
    /// Share of its normal traffic that a gateway receives, in percent, for gateways that are
    /// drained.
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    pub gateway_traffic: BTreeMap<SocketAddr, u8>,
    /// Share of its normal traffic that a service (`namespace/name`) or zone (`zone=NAME`)
    /// receives, in percent, if it is drained.
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    pub partial_traffic: BTreeMap<String, u8>,
    /// Number of services that the cluster exports.
    pub exports: usize,
    /// What an administrator allows the cluster, unless that is the default.
    #[serde(skip_serializing_if = "ClusterGrant::is_default")]
    pub grant: ClusterGrant,
}

/// Reads the clusters.
pub async fn fetch(client: &Client) -> Result<ClusterList, Failure> {
    Ok(report(&client.catalog(None).await?))
}

/// Creates the report from the whole catalog.
pub fn report(catalog: &CatalogView) -> ClusterList {
    let view = &catalog.view;
    let row = |cluster: &Cluster| {
        let (alive, lease_millis) = match cluster.lease {
            Lease::Held { until, .. } => (true, until.since(catalog.now)),
            Lease::Expired { at } => (false, catalog.now.since(at)),
        };

        ClusterRow {
            id: cluster.id.to_string(),
            unregistered: false,
            grant: cluster.grant.clone(),
            alive,
            lease_millis,
            traffic: cluster.traffic.get(),
            network: cluster.network.to_string(),
            region: cluster.region.as_ref().map(ToString::to_string),
            zone: cluster.zone.as_ref().map(ToString::to_string),
            trust_domain: cluster.trust_domain.to_string(),
            authorities: view
                .bundles
                .get(&cluster.trust_domain)
                .map_or(0, |bundle| bundle.authorities.len()),
            gateways: cluster
                .gateways
                .iter()
                .map(|gateway| gateway.address)
                .collect(),
            gateway_hosts: cluster
                .named_gateways
                .iter()
                .map(ToString::to_string)
                .collect(),
            private_gateways: cluster
                .private_gateways()
                .iter()
                .map(|gateway| gateway.address)
                .collect(),
            no_inbound: cluster.has_no_inbound(),
            relay: cluster.is_relay(),
            relays: cluster.named_relays().map(ToString::to_string).collect(),
            gateway_traffic: cluster
                .gateway_traffic
                .iter()
                .map(|(at, part)| (*at, part.get()))
                .collect(),
            partial_traffic: cluster
                .partial_traffic
                .iter()
                .map(|(scope, part)| (scope.to_string(), part.get()))
                .collect(),
            exports: view
                .exports
                .values()
                .filter(|exporters| exporters.contains_key(&cluster.id))
                .count(),
        }
    };

    let mut clusters: Vec<ClusterRow> = view.clusters.values().map(row).collect();
    for id in &catalog.unregistered_clusters {
        clusters.push(ClusterRow {
            id: id.clone(),
            unregistered: true,
            ..ClusterRow::default()
        });
    }
    clusters.sort_by(|a, b| a.id.cmp(&b.id));
    ClusterList {
        revision: view.revision.0,
        clusters,
    }
}

impl ClusterRow {
    fn lease_text(&self) -> String {
        let age = format_age(self.lease_millis);
        if self.unregistered {
            "not registered".to_owned()
        } else if self.alive {
            format!("valid for {age}")
        } else {
            format!("expired {age} ago")
        }
    }

    /// `isthmus drains` lists the services and zones if there are several.
    fn traffic_text(&self) -> String {
        match Vec::from_iter(&self.partial_traffic).as_slice() {
            [] => format!("{} %", self.traffic),
            [(scope, percent)] => format!("{} % ({scope}: {percent} %)", self.traffic),
            parts => format!("{} % ({} partial drains)", self.traffic, parts.len()),
        }
    }

    fn gateway_text(&self, gateway: &SocketAddr) -> String {
        match self.gateway_traffic.get(gateway) {
            None => gateway.to_string(),
            Some(percent) => format!("{gateway} ({percent} %)"),
        }
    }

    /// Empty for a cluster with only public addresses and no relays.
    fn connectivity_text(&self) -> String {
        let private: Vec<String> = self
            .private_gateways
            .iter()
            .map(|it| self.gateway_text(it))
            .collect();

        let parts = [
            self.no_inbound.then(|| "no inbound address".to_owned()),
            self.relay.then(|| "relay".to_owned()),
            (!self.relays.is_empty()).then(|| format!("relays: {}", self.relays.join(","))),
            (!private.is_empty()).then(|| format!("private: {}", private.join(","))),
        ];
        parts.into_iter().flatten().collect::<Vec<_>>().join("; ")
    }
}

impl Report for ClusterList {
    fn to_text(&self) -> String {
        if self.clusters.is_empty() {
            return "No clusters found. To add one, create a join token: isthmus token create --cluster NAME\n"
                .to_owned();
        }

        let mut headings = vec![
            "CLUSTER",
            "LEASE",
            "TRAFFIC",
            "REGION",
            "ZONE",
            "TRUST DOMAIN",
            "CAS",
            "GATEWAYS",
            "EXPORTS",
        ];

        let has_connectivity = self
            .clusters
            .iter()
            .any(|row| !row.connectivity_text().is_empty());

        if has_connectivity {
            headings.push("CONNECTIVITY");
        }

        let has_grants = self.clusters.iter().any(|row| !row.grant.is_default());
        if has_grants {
            headings.push("GRANT");
        }

        let mut table = Table::new(&headings);
        for row in &self.clusters {
            let addresses = row.gateways.iter().map(|gateway| row.gateway_text(gateway));
            let cells = [
                row.id.clone(),
                row.lease_text(),
                row.traffic_text(),
                row.region.clone().unwrap_or_default(),
                row.zone.clone().unwrap_or_default(),
                row.trust_domain.clone(),
                row.authorities.to_string(),
                row.gateway_hosts
                    .iter()
                    .cloned()
                    .chain(addresses)
                    .collect::<Vec<_>>()
                    .join(","),
                row.exports.to_string(),
            ];

            table.row(
                cells
                    .into_iter()
                    .chain(has_connectivity.then(|| row.connectivity_text()))
                    .chain(has_grants.then(|| row.grant.to_string())),
            );
        }

        table.to_text()
    }
}
