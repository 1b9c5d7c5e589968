//! Parts of the endpoints of exports, for clients of other clusters that have no endpoint list and name a subset in the SNI.

use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::sync::Arc;

use agent_policy::{DestinationRule, Domain, Subset};
use federation_model::ServiceId;

use super::PodLabels;
use crate::local::{LocalExport, LocalView};

/// Adds the subsets that DestinationRules define.
pub fn add_subsets(
    view: &mut LocalView,
    rules: &BTreeMap<(Domain, ServiceId), Arc<DestinationRule>>,
    labels: &PodLabels,
) {
    for (id, own) in &mut view.exports {
        let Some(rule) = rules.get(&(Domain::Clusterset, id.clone())) else { continue };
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
