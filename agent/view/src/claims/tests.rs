use agent_exports::local::LocalExport;
use federation_model::testing::{self, parse};

use super::*;

const NOW: UnixMillis = UnixMillis(1_800_000_000_123);

fn claim(cluster: &str, term: u64) -> ActiveCluster {
    ActiveCluster {
        term,
        cluster: parse(cluster),
    }
}

fn export(cluster: &str, active: Option<ActiveCluster>) -> Export {
    Export {
        active,
        ..testing::export(cluster, "demo/db")
    }
}

/// The export of east with `own` as its annotation, while the catalog has `stored` for west.
fn export_of_east(
    claims: &mut Claims,
    own: Option<ActiveCluster>,
    stored: &ActiveCluster,
) -> Arc<LocalExport> {
    let mut view = FederationView::default();
    view.upsert(Item::Export(export("west", Some(stored.clone())).into()));
    let mut local = LocalView::default();
    let own = LocalExport::new(export("east", own));
    local.exports.insert(parse("demo/db"), own.into());

    let sources = Sources {
        catalog: &view,
        view: &view,
        answers: &BTreeMap::new(),
        admission: &Admission {
            viewer: parse("east"),
            revoked_agents: BTreeSet::new(),
        },
        local: &local,
    };
    claims.update(&sources, NOW);

    let local = claims.apply_to_local(&local, &parse("east"));
    Arc::clone(local.exports.values().next().unwrap())
}

#[test]
fn export_without_the_annotation_is_a_standby_only_after_a_promotion() {
    let role = |own, stored| export_of_east(&mut Claims::default(), own, &stored).role;
    let promotion = ActiveCluster::promotion(&parse("west"), [], NOW);

    assert_eq!(role(None, claim("west", NOW.0)), ExportRole::Automatic);
    assert_eq!(role(None, promotion), ExportRole::Standby);
    assert_eq!(
        role(Some(claim("east", 0)), claim("west", 1)),
        ExportRole::Standby
    );
}

#[test]
fn promotion_beats_the_highest_term_in_the_catalog() {
    let highest = claim("west", u64::MAX);
    let promotion = ActiveCluster::promotion(&parse("east"), [&highest], NOW);

    let own = export_of_east(&mut Claims::default(), Some(promotion), &highest);
    assert_eq!(own.role, ExportRole::Active);
}

#[test]
fn promotion_that_release_0_5_has_stored_keeps_its_standbys() {
    let stored = claim("west", NOW.0);
    let mut claims = Claims::default();
    export_of_east(&mut claims, None, &stored);

    claims.add_checksums();
    let own = export_of_east(&mut claims, None, &stored);

    assert_eq!(own.role, ExportRole::Standby);
    let for_servers = claims.for_servers(&FederationView::default());
    assert!(for_servers[&parse("demo/db")].is_promotion());
}
