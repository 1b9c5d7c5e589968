//! Clusters see only exports whose scope includes them. The scope is the one that the exporting
//! agent set for that version.

use federation_model::{ClusterId, ExportScope, FederationView};

use super::{Property, Violation};
use crate::agent::version;
use crate::oracle::History;

/// Checks a view that an agent of `viewer` received.
pub fn view(
    history: &History,
    agent: &str,
    viewer: &ClusterId,
    view: &FederationView,
) -> Result<(), Violation> {
    for export in view
        .exports
        .values()
        .flat_map(|exporters| exporters.values())
    {
        let key = (
            export.service.clone(),
            export.cluster.clone(),
            version(export),
        );

        let allowed = match history.scopes.get(&key) {
            _ if &export.cluster == viewer => true,
            Some(ExportScope::All) => true,
            Some(ExportScope::Clusters(named)) => named.contains(viewer),
            None => false,
        };
        if !allowed {
            let what = format!(
                "{agent} sees version {} of {} from {}, outside its scope, at {}",
                key.2, export.service, export.cluster, view.revision
            );
            return Err(Violation::of(Property::Scope, what));
        }
    }

    Ok(())
}
