//! Builds the catalog of the new server from the signed copies of the survivors.

use std::collections::BTreeMap;

use federation_model::state::Remains;
use federation_model::view::AgentView;
use federation_model::{Backup, Bundle, ClusterId, Drain, DrainScope, OperatorState, State};
use federation_trust::{BundleSet, operator_state};

use crate::failure::Failure;
use crate::output::note;
use crate::setup::problem;
use crate::survivors::Survivors;
use crate::verbs::version::VERSION;

/// The first survivor is trusted with the records of other clusters. The others contribute only
/// what the servers have signed, and VIPs.
pub(super) fn catalog(
    survivors: &Survivors,
    ca: &Bundle,
    base: Option<Backup>,
) -> Result<Backup, Failure> {
    let trusted = &survivors.first.page;
    let mut copies: Vec<OperatorState> = survivors
        .iter()
        .filter_map(|it| verify(&it.page, ca))
        .collect();

    let Some(founded) = copies.first().map(|copy| copy.lineage.founded) else {
        return Err(problem(
            format!(
                "the agents of {} have no state that a server of {} has signed",
                survivors.names(),
                ca.trust_domain
            ),
            "check that this is the CA of their clusterset, or restore a backup: docs/runbooks/backup.md",
        ));
    };
    copies.retain(|copy| copy.lineage.founded == founded);
    copies.sort_by_key(|copy| copy.incarnation);
    let newest = copies
        .last()
        .ok_or_else(|| problem("no copy remains", "name more survivors with --agents"))?;

    // A server that has lost its volume has another catalog.
    let base = base.filter(|backup| {
        let is_related = backup.state.lineage().founded == founded
            && backup.header.clusterset == ca.trust_domain;
        if !is_related {
            note("warning: ignoring a backup of another catalog than that of the agents");
        }
        is_related
    });
    let other_views: Vec<_> = survivors.others.iter().map(|it| &it.page.view).collect();

    let state = State::rebuild(Remains {
        backup: base.map(|backup| backup.state),
        newest,
        copies: &copies,
        trusted_view: &trusted.view,
        other_views: &other_views,
        overrides: overrides(trusted),
        now: trusted.now,
    });

    Ok(Backup::of(
        state,
        ca.trust_domain.clone(),
        trusted.now,
        VERSION.to_owned(),
    ))
}

fn verify(page: &AgentView, ca: &Bundle) -> Option<OperatorState> {
    let bundles = BundleSet::of_clusterset(ca);
    let signed = page.view.operator_state.as_ref();
    let verified =
        signed.and_then(|signed| operator_state::verify(signed, &bundles, &ca.trust_domain));

    if verified.is_none() {
        note(format_args!(
            "warning: the agent of {} has no validly signed state",
            page.cluster
        ));
    }
    verified
}

/// The overrides of one cluster become the drains of all. Those of other clusters stay local,
/// because any member could write them.
fn overrides(page: &AgentView) -> BTreeMap<(ClusterId, DrainScope), Drain> {
    let mut drains = BTreeMap::new();

    for found in page.overrides.iter().filter(|it| it.is_active(page.now)) {
        let mut drain = Drain {
            at: page.now,
            ..found.drain()
        };
        drain.options.expires_after_ms = found.expires.map(|at| at.since(page.now));
        drains.insert((found.cluster.clone(), found.scope.clone()), drain);
    }

    drains
}
