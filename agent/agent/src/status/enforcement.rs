//! `/enforcement`: what `isthmus promote` and `isthmus trust revoke` wait for.

use std::sync::Arc;

use agent_ir::Clusterset;
use federation_kit::build_info;
use federation_model::view::{EnforcedBundle, Enforcement, ProxyProgress};
use serde_json::{Value, json};

use super::StatusPage;
use crate::planner::is_isolated;

impl StatusPage {
    /// The promotions and revocations in the present configuration, and the progress of the
    /// gateways and proxies of this replica.
    pub fn render_enforcement(&self) -> Value {
        let published = self.data_plane.borrow().clone();
        let mut page = published
            .map(|it| configuration(&it.ir.clusterset, it.sequence))
            .unwrap_or_default();

        let source = Arc::clone(&self.source.borrow());
        let manual = page.active_clusters.keys();
        let isolated = manual.filter(|id| is_isolated(&source.objects, id));
        page.isolated_services = isolated.cloned().collect();

        page.proxies = self.xds.progress();
        for (name, gateway) in self.gateways.all() {
            // A gateway closes connections when it applies a configuration. Release 0.5 does
            // not close all connections to an old primary.
            let is_current = gateway.program_version.starts_with(build_info::VERSION);
            if gateway.open_watches > gateway.remote_watches {
                page.proxies.push(ProxyProgress {
                    name,
                    applied_sequence: gateway.applied_sequence,
                    checked_sequence: is_current.then_some(gateway.applied_sequence),
                    ..ProxyProgress::default()
                });
            }
        }

        serde_json::to_value(page).unwrap_or_else(|error| json!({"error": error.to_string()}))
    }
}

fn configuration(clusterset: &Clusterset, sequence: u64) -> Enforcement {
    let mut page = Enforcement {
        sequence,
        ..Enforcement::default()
    };

    for (id, import) in clusterset.imports.iter().chain(&clusterset.udp_imports) {
        let Some(active) = &import.port.active else {
            continue;
        };

        page.active_clusters
            .insert(id.service.clone(), active.clone());
        if import.is_direct {
            page.direct_services.insert(id.service.clone());
        }
    }

    for (domain, bundle) in &clusterset.trust.bundles {
        let bundle = EnforcedBundle {
            sequence: bundle.sequence,
            revoked: bundle.revoked.clone(),
        };
        page.bundles.insert(domain.clone(), bundle);
    }
    page
}
