//! `dns hosts`: the global hosts, and the answers of each cluster's name server. Uses the same
//! ranking as the agents.

use std::collections::{BTreeMap, BTreeSet};
use std::net::IpAddr;

use federation_model::capacity::NO_LOADS;
use federation_model::failover::HostEvidence;
use federation_model::failover::{Caller, HostState, HostTarget, TOTAL_SHARE, global_hosts};
use federation_model::global_host::HostGrant;
use federation_model::{ClusterId, GlobalHost};
use serde::Serialize;

use super::grant::describe;
use crate::catalog::CatalogView;
use crate::output::{Report, Table, format_share};

/// The state of a cluster that has a grant for a host, but no Gateway with it.
const NOT_PUBLISHED: &str = "not published";

/// All published and all granted hosts.
#[derive(Debug, Clone, PartialEq, Eq, Serialize)]
pub struct Hosts {
    pub(super) hosts: Vec<Host>,
}

#[derive(Debug, Clone, PartialEq, Eq, Serialize)]
pub(super) struct Host {
    pub(super) host: GlobalHost,
    pub(super) clusters: Vec<HostCluster>,
}

#[derive(Debug, Clone, PartialEq, Eq, Serialize)]
pub(super) struct HostCluster {
    cluster: ClusterId,
    pub(super) addresses: BTreeSet<IpAddr>,
    pub(super) alias: Option<String>,
    pub(super) grant: Option<HostGrant>,
    /// The worst state that any name server sees.
    state: &'static str,
    /// Its share of the answers in thousandths, by the cluster of the name server.
    answered_by: BTreeMap<ClusterId, u32>,
}

/// Creates the report from the whole catalog.
pub fn report(catalog: &CatalogView) -> Hosts {
    let hosts = global_hosts(&catalog.view.clusters).into_iter();
    Hosts {
        hosts: hosts
            .map(|host| Host {
                host: host.clone(),
                clusters: clusters(catalog, host),
            })
            .collect(),
    }
}

fn clusters(catalog: &CatalogView, host: &GlobalHost) -> Vec<HostCluster> {
    let clusters = &catalog.view.clusters;

    // The measurements of a cluster without a lease are outdated, and its name server is probably
    // down.
    let has_leases = clusters.values().any(|it| it.lease.is_held());
    let mut targets = BTreeMap::new();

    for from in clusters
        .values()
        .filter(|it| it.lease.is_held() || !has_leases)
    {
        let inputs = catalog
            .failover_inputs
            .get(&from.id)
            .cloned()
            .unwrap_or_default();

        let caller = Caller {
            cluster: &from.id,
            clusters,
            inputs: &inputs,
            loads: &NO_LOADS,
            now: catalog.now,
        };

        for target in caller.rank_host(host, &HostEvidence::default()) {
            let state = target.state;
            let share = target.share;
            let (worst, shares) = targets
                .entry(target.cluster.clone())
                .or_insert((target, BTreeMap::new()));
            worst.state = state.max(worst.state);

            if share > 0 {
                shares.insert(from.id.clone(), share);
            }
        }
    }

    let rows = clusters.values().filter_map(|cluster| {
        let (
            HostTarget {
                ingress,
                grant,
                state,
                ..
            },
            answered_by,
        ) = targets.remove(&cluster.id)?;

        let is_published = host.find_in(&cluster.ingress_hosts).is_some();
        let state = if is_published {
            state.as_str()
        } else {
            NOT_PUBLISHED
        };

        let addresses = ingress.addresses;
        let alias = ingress.alias.map(|alias| alias.to_string());

        Some(HostCluster {
            cluster: cluster.id.clone(),
            addresses,
            alias,
            grant,
            state,
            answered_by,
        })
    });

    rows.collect()
}

impl Host {
    /// Whether this is a wildcard whose grant only covers other hosts.
    pub(super) fn is_unpublished_wildcard(&self) -> bool {
        self.host.as_str().starts_with('*')
            && self.clusters.iter().all(|it| it.state == NOT_PUBLISHED)
    }

    fn note(&self) -> Option<String> {
        let host = &self.host;

        let names = |keep: fn(&&HostCluster) -> bool| {
            Vec::from_iter(
                self.clusters
                    .iter()
                    .filter(keep)
                    .map(|it| it.cluster.as_str()),
            )
            .join(",")
        };

        let not_granted = names(|it| it.state == HostState::NotGranted.as_str());
        if !not_granted.is_empty() {
            // A new grant replaces the order or the weights of the present one.
            let next = if self.clusters.iter().any(|it| it.grant.is_some()) {
                "unless that is intended, repeat isthmus dns grant with all clusters".to_owned()
            } else {
                format!("isthmus dns grant '{host}' --clusters {not_granted}")
            };

            return Some(format!(
                "Note: {host} is published by {not_granted} without a grant\n    next: {next}\n"
            ));
        }

        let not_published = names(|it| it.state == NOT_PUBLISHED);
        if !not_published.is_empty() && !self.is_unpublished_wildcard() {
            Some(format!(
                "Note: {host} is granted to {not_published}, but not published there\n    next: add the host to a Gateway with the annotation isthmus.dev/global: \"true\"\n"
            ))
        } else {
            None
        }
    }
}

impl Report for Hosts {
    fn to_text(&self) -> String {
        if self.hosts.is_empty() {
            return "No global hosts. To publish one, annotate its Gateway with isthmus.dev/global: \"true\"\n".to_owned();
        }

        let mut table = Table::new(&[
            "HOST",
            "CLUSTER",
            "ADDRESSES",
            "GRANT",
            "STATE",
            "ANSWERED BY",
        ]);

        for Host { host, clusters } in &self.hosts {
            for row in clusters {
                let addresses = row
                    .addresses
                    .iter()
                    .map(ToString::to_string)
                    .chain(row.alias.clone());

                let answered_by = row.answered_by.iter().map(|(from, share)| match *share {
                    TOTAL_SHARE => from.to_string(),
                    share => format!("{from} {}", format_share(share)),
                });

                table.row([
                    host.to_string(),
                    row.cluster.to_string(),
                    Vec::from_iter(addresses).join(", "),
                    row.grant.map(describe).unwrap_or_default(),
                    row.state.to_owned(),
                    Vec::from_iter(answered_by).join(", "),
                ]);
            }
        }

        table.to_text() + &String::from_iter(self.hosts.iter().filter_map(Host::note))
    }
}
