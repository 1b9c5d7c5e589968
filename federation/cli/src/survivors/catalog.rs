//! Combines the views of the agents into a catalog. Pure.

use std::collections::BTreeSet;
use std::sync::Arc;

use federation_api::convert::drain::ActiveDrain;
use federation_model::cluster::LEASE_MILLIS;
use federation_model::view::AgentView;
use federation_model::{ClusterId, FederationView, Item, Lease, OperatorState, UnixMillis};

use super::Survivors;
use crate::catalog::CatalogView;

impl Survivors {
    /// The newest view, with each survivor's own exports. Only the clusters whose agents answer
    /// have a lease. It lacks the exports of other clusters that this view may not see.
    pub(crate) fn catalog(&self) -> CatalogView {
        let newest = self.newest();
        let mut catalog = CatalogView::of_agent(newest);

        for AgentView {
            cluster,
            view,
            inputs,
            ..
        } in self.iter().map(|it| &it.page)
        {
            copy_exports(view, cluster, &mut catalog.view);
            catalog
                .failover_inputs
                .insert(cluster.clone(), Arc::new(inputs.clone()));
        }

        if newest.is_outdated {
            let alive = self.alive();
            let last_contact = UnixMillis(
                newest
                    .now
                    .0
                    .saturating_sub(self.catalog_age_ms().unwrap_or(0)),
            );

            for cluster in newest
                .view
                .clusters
                .values()
                .filter(|it| it.lease.is_held())
            {
                let mut cluster = cluster.clone();
                match &mut cluster.lease {
                    Lease::Held { until, .. } if alive.contains(&cluster.id) => {
                        *until = newest.now.plus(LEASE_MILLIS)
                    }
                    lease => *lease = Lease::Expired { at: last_contact },
                }
                catalog.view.upsert(Item::Cluster(cluster));
            }
        }

        catalog
    }

    /// The clusters whose agents answer this command or one of the survivors.
    pub(crate) fn alive(&self) -> BTreeSet<&ClusterId> {
        self.iter()
            .flat_map(|it| it.page.answering.iter().chain([&it.page.cluster]))
            .collect()
    }

    /// Not verified.
    pub(crate) fn operator_state(&self) -> Option<OperatorState> {
        self.newest().view.decode_operator_state()
    }

    pub(crate) fn newest(&self) -> &AgentView {
        let position = |page: &AgentView| (page.view.incarnation, page.view.revision);
        let newer = |best: &AgentView, next: &AgentView| position(next) > position(best);

        self.others.iter().fold(&self.first.page, |best, next| {
            if newer(best, &next.page) {
                &next.page
            } else {
                best
            }
        })
    }
}

impl CatalogView {
    /// What the agent uses to route.
    pub(crate) fn of_agent(page: &AgentView) -> Self {
        let mut drains = Vec::new();
        for cluster in page.view.clusters.values() {
            drains.extend(
                cluster
                    .scheduled_drains()
                    .into_iter()
                    .map(|(scope, drain)| ActiveDrain {
                        cluster: cluster.id.clone(),
                        scope,
                        drain,
                        open_connections: None,
                    }),
            );
        }

        Self {
            view: page.view.clone(),
            now: page.now,
            failover_inputs: [(page.cluster.clone(), Arc::new(page.inputs.clone()))].into(),
            drains,
            ..Self::default()
        }
    }
}

fn copy_exports(from: &FederationView, cluster: &ClusterId, to: &mut FederationView) {
    to.remove_exports(|export| export.cluster == *cluster);

    for export in from
        .all_exports()
        .filter(|export| export.cluster == *cluster)
    {
        to.upsert(Item::Export(Arc::clone(export)));

        if let Some(vip) = from.vips.get(&export.service)
            && !to.vips.contains_key(&export.service)
        {
            to.upsert(Item::Vip(export.service.clone(), *vip));
        }
    }
}
