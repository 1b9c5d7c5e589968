//! A view equals what the log contains for that cluster at the view's revision.
//!
//! Two values may be older, because changes of them are not sent: the expiry of a lease, and the
//! generation of an export that was published again without changes.

use federation_model::{
    Cluster, ClusterId, Export, FederationView, Generation, Lease, State, UnixMillis,
};

use super::{Property, Violation};
use crate::oracle::History;

/// Checks a view that an agent of `viewer` received.
pub fn view(
    history: &History,
    agent: &str,
    viewer: &ClusterId,
    view: &FederationView,
) -> Result<(), Violation> {
    let expected = match history.log.get(&view.revision.0) {
        Some(entry) => expected(&entry.state, viewer),
        None if view.revision.0 == 0 => FederationView::default(),
        None => {
            let what = format!(
                "{agent} sees revision {}, which no server has applied",
                view.revision
            );
            return Err(Violation::of(Property::Views, what));
        }
    };

    match difference(&expected, view) {
        None => Ok(()),
        Some(difference) => {
            let what = format!("{agent} at revision {}: {difference}", view.revision);
            Err(Violation::of(Property::Views, what))
        }
    }
}

/// The view of `state` that `viewer` should receive.
#[must_use]
pub fn expected(state: &State, viewer: &ClusterId) -> FederationView {
    let mut view = FederationView {
        revision: state.revision(),
        incarnation: state.incarnation(),
        ..FederationView::default()
    };

    for item in state.snapshot_for(viewer) {
        view.upsert(item);
    }

    view
}

/// Describes the first difference between two views.
#[must_use]
pub fn difference(expected: &FederationView, found: &FederationView) -> Option<String> {
    fn differs<T: PartialEq + std::fmt::Debug>(
        what: &str,
        expected: &T,
        found: &T,
    ) -> Option<String> {
        if expected == found {
            return None;
        }

        Some(format!("{what} {found:?} instead of {expected:?}"))
    }

    if exports(expected) != exports(found) {
        return Some(format!(
            "exports {:?} instead of {:?}",
            versions(found),
            versions(expected)
        ));
    }

    differs("clusters", &clusters(expected), &clusters(found))
        .or_else(|| differs("bundles", &expected.bundles, &found.bundles))
        .or_else(|| differs("VIPs", &expected.vips, &found.vips))
        .or_else(|| differs("incarnation", &expected.incarnation, &found.incarnation))
}

fn versions(view: &FederationView) -> Vec<(String, u64)> {
    let all = view
        .exports
        .values()
        .flat_map(|exporters| exporters.values());

    all.map(|e| {
        (
            format!("{} from {}", e.service, e.cluster),
            crate::agent::version(e),
        )
    })
    .collect()
}

/// The clusters without the expiry of their leases.
fn clusters(view: &FederationView) -> Vec<Cluster> {
    let mut clusters: Vec<Cluster> = view.clusters.values().cloned().collect();
    for cluster in &mut clusters {
        if let Lease::Held { until, .. } = &mut cluster.lease {
            *until = UnixMillis(0);
        }
    }
    clusters
}

/// The exports without their generations.
fn exports(view: &FederationView) -> Vec<Export> {
    let all = view
        .exports
        .values()
        .flat_map(|exporters| exporters.values());

    all.map(|export| Export {
        generation: Generation(0),
        ..Export::clone(export)
    })
    .collect()
}
