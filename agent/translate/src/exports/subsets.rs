//! Parts of the endpoints of exports, for clients of other clusters that have no endpoint list and name a subset in the SNI.

use std::net::SocketAddr;
use std::sync::Arc;

use agent_exports::local::{LocalExport, LocalView};
use agent_policy::{Client, DestinationRules, Domain, RuleEntry, Subset};

use crate::cluster::PodLabels;

/// Adds the subsets that DestinationRules define.
pub fn add_subsets(view: &mut LocalView, rules: &DestinationRules, labels: &PodLabels) {
    for (id, own) in &mut view.exports {
        let rule_in = |domain: Domain| rules.select(&domain.host(id), &id.namespace, Client::UNKNOWN);
        let Some(RuleEntry { rule, .. }) = rule_in(Domain::Clusterset).or_else(|| rule_in(Domain::Cluster))
        else {
            continue;
        };
        let addresses = |subset: &Subset| {
            let addresses =
                own.backends.iter().filter(|backend| backend.ready).map(|backend| backend.address);
            let is_selected =
                |address: &SocketAddr| labels.get(&address.ip()).is_some_and(|labels| subset.selects(labels));
            addresses.filter(is_selected).collect()
        };
        let of_pods = rule.subsets.iter().filter(|(_, subset)| subset.has_pod_labels());
        let subsets = of_pods.map(|(name, subset)| (name.to_ascii_lowercase(), addresses(subset))).collect();
        *own = Arc::new(LocalExport { subsets, ..own.as_ref().clone() });
    }
}
