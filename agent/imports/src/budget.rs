//! Limits what the exports of each other cluster cost this one. The servers limit their size, but
//! their lists multiply each other here.

use std::collections::{BTreeMap, BTreeSet};

use federation_model::cluster::MAX_GATEWAYS;
use federation_model::{ClusterId, Export, FederationView, MtlsMode, Namespace, ServiceId};

use crate::paths::MAX_RELAY_ADDRESSES;

/// The budget of each cluster, in bytes of the agent's memory. Its share of a gateway's
/// configuration then fits into one message.
const BUDGET: usize = 384 * 1024 * 1024;
/// An imported port with its backend and its Envoy cluster.
const PORT: usize = 4_000;
/// A target without its identities.
const TARGET: usize = 150;
/// The number of copies of a target for a gateway: in the IR, and in the configurations of gateways
/// and node proxies.
const GATEWAY_COPIES: usize = 8;

/// The exports that do not fit into the budgets of their clusters. The namespaces that cost most
/// lose their newest exports.
pub fn over_budget(view: &FederationView, own: &ClusterId) -> BTreeSet<(ClusterId, ServiceId)> {
    let mut by_cluster: BTreeMap<&ClusterId, Vec<(&Export, usize)>> = BTreeMap::new();
    for export in view
        .exports
        .values()
        .flat_map(|exporters| exporters.values())
    {
        if let Some(cluster) = view
            .clusters
            .get(&export.cluster)
            .filter(|cluster| cluster.id != *own)
        {
            let direct = cluster.gateways.len().max(cluster.private_gateways().len());
            // The local gateways, and those of the relays.
            let forwarding = usize::from(cluster.has_no_inbound()) + cluster.named_relays().count();
            let gateways = (direct + forwarding * MAX_RELAY_ADDRESSES).min(MAX_GATEWAYS);
            by_cluster
                .entry(&export.cluster)
                .or_default()
                .push((export, cost(export, gateways)));
        }
    }

    by_cluster.retain(|_, exports| exports.iter().map(|(_, cost)| cost).sum::<usize>() > BUDGET);
    let left_out = by_cluster.into_values().flat_map(left_out);
    left_out
        .map(|export| (export.cluster.clone(), export.service.clone()))
        .collect()
}

/// Each port has a target for each gateway and for each listed endpoint, and each target has all
/// identities.
fn cost(export: &Export, gateways: usize) -> usize {
    let identities = match &export.mtls {
        MtlsMode::Gateway => 0,
        MtlsMode::EndToEnd { identities } => identities
            .iter()
            .map(|id| id.trust_domain().as_str().len() + id.path().len())
            .sum(),
    };

    let listed = export
        .endpoint_list
        .as_ref()
        .map_or(0, |list| list.endpoints().len());
    export.ports.len() * (PORT + (GATEWAY_COPIES * gateways + listed) * (TARGET + identities))
}

fn left_out(mut exports: Vec<(&Export, usize)>) -> Vec<&Export> {
    exports.sort_by_key(|(export, _)| export.first_seen);
    let mut totals: BTreeMap<&Namespace, usize> = BTreeMap::new();

    let mut by_total = Vec::new();
    for (export, cost) in exports {
        let total = totals.entry(&export.service.namespace).or_default();
        *total += cost;
        by_total.push((*total, export, cost));
    }

    by_total.sort_by_key(|(total, ..)| *total);
    let mut remaining = BUDGET;

    let mut left_out = Vec::new();
    for (_, export, cost) in by_total {
        match remaining.checked_sub(cost) {
            Some(rest) => remaining = rest,
            None => left_out.push(export),
        }
    }

    left_out
}

#[cfg(test)]
mod tests {
    use federation_model::{Cluster, Gateway, Item, testing};

    use super::*;

    /// An export with 128 ports.
    fn wide(cluster: &str, service: &str, identities: usize) -> Export {
        let export = testing::export(cluster, service);
        let id = |number| {
            format!("spiffe://{cluster}.lab/ns/team/sa/a{number}")
                .parse()
                .unwrap()
        };

        let mtls = MtlsMode::EndToEnd {
            identities: (0..identities).map(id).collect(),
        };

        Export {
            ports: vec![export.ports[0].clone(); 128],
            mtls,
            ..export
        }
    }

    fn services_left_out(
        exports: impl IntoIterator<Item = Export>,
        gateways: usize,
    ) -> Vec<String> {
        let mut view = FederationView::default();
        let gateway = Gateway {
            address: ([192, 0, 2, 1], 15_443).into(),
            zone: None,
            weight: 1,
        };

        for cluster in ["east", "west", "south"].map(testing::cluster) {
            view.upsert(Item::Cluster(Cluster {
                gateways: vec![gateway.clone(); gateways],
                ..cluster
            }));
        }

        for export in exports {
            view.upsert(Item::Export(export.into()));
        }

        let left_out = over_budget(&view, &"east".parse().unwrap());
        left_out
            .iter()
            .map(|(cluster, service)| format!("{cluster} {service}"))
            .collect()
    }

    #[test]
    fn export_pays_for_ports_gateways_and_identities() {
        let exports = || {
            [
                wide("west", "team/wide", 1_024),
                wide("east", "team/own", 1_024),
                wide("west", "shop/web", 1),
            ]
        };

        assert_eq!(services_left_out(exports(), 64), ["west team/wide"]);
        assert!(services_left_out(exports(), 2).is_empty());
    }

    #[test]
    fn many_exports_displace_none_of_other_namespaces_or_clusters() {
        let many = (0..1_000).map(|number| wide("west", &format!("a/s{number}"), 0));
        let left_out = services_left_out(
            many.chain([wide("west", "shop/web", 1), wide("south", "a/web", 1)]),
            2,
        );
        assert!(
            left_out.len() > 400 && left_out.iter().all(|name| name.starts_with("west a/")),
            "{left_out:?}"
        );
    }
}
