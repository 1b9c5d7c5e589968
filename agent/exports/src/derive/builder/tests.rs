//! The cache never changes a result.

use federation_model::Recovery;
use federation_model::testing::parse;
use proptest::prelude::*;
use serde_json::json;

use super::*;
use crate::derive::derive_local_view;

/// A change of the cluster's own objects, for the service `demo/s<index>`.
#[derive(Debug, Clone)]
enum Edit {
    Exported(usize, bool),
    Service(usize, Option<u16>),
    Slice(usize, Option<bool>),
    Namespace(bool),
}

fn edit() -> impl Strategy<Value = Edit> {
    prop_oneof![
        (0..3usize, any::<bool>()).prop_map(|(service, exists)| Edit::Exported(service, exists)),
        (0..3usize, proptest::option::of(0..3u16))
            .prop_map(|(service, port)| Edit::Service(service, port)),
        (0..3usize, proptest::option::of(any::<bool>()))
            .prop_map(|(service, ready)| Edit::Slice(service, ready)),
        prop::bool::weighted(0.8).prop_map(Edit::Namespace),
    ]
}

fn apply_edit(objects: &mut LocalObjects, edit: &Edit) {
    let id = |index: &usize| -> ServiceId { format!("demo/s{index}").parse().unwrap() };

    match edit {
        Edit::Exported(index, true) => drop(objects.exports.insert(id(index), Arc::default())),
        Edit::Exported(index, false) => drop(objects.exports.remove(&id(index))),
        Edit::Service(index, Some(port)) => {
            let service = json!({"metadata": {}, "spec": {"ports": [{"port": port}]}});
            objects.services.insert(
                id(index),
                Arc::new(serde_json::from_value(service).unwrap()),
            );
        }
        Edit::Service(index, None) => drop(objects.services.remove(&id(index))),
        Edit::Slice(index, Some(ready)) => {
            let endpoint = json!({"addresses": ["10.0.0.1"], "conditions": {"ready": ready}});
            let slice = json!({
                "metadata": {}, "addressType": "IPv4", "ports": [{"port": 8080}], "endpoints": [endpoint],
            });
            let slices = Arc::make_mut(objects.slices.get_or_insert_with(&id(index), Arc::default));
            slices.insert(
                "one".to_owned(),
                Arc::new(serde_json::from_value(slice).unwrap()),
            );
        }
        Edit::Slice(index, None) => drop(objects.slices.remove(&id(index))),
        Edit::Namespace(true) => objects.namespaces = Arc::new(["demo".parse().unwrap()].into()),
        Edit::Namespace(false) => objects.namespaces = Arc::default(),
    }
}

/// The view without the failures and recoveries of endpoints, which depend on their history.
fn without_history(view: &LocalView) -> LocalView {
    let mut view = view.clone();
    for own in view.exports.values_mut() {
        let export = Arc::make_mut(&mut Arc::make_mut(own).export);
        export.recovery = Recovery::Stable;
        for locality in &mut export.localities {
            locality.total = locality.ready;
        }
    }
    view
}

proptest! {
    #[test]
    fn local_view_does_not_depend_on_the_builders_cache(
        edits in proptest::collection::vec(edit(), 1..24),
    ) {
        let facts = ClusterFacts { cluster: parse("east"), trust_domain: parse("east.lab"), zone: None, pod_vips: false };
        let mut builder = LocalViewBuilder::new(facts.clone());
        let mut objects = LocalObjects::default();
        let mut before = LocalView::default();
        for edit in &edits {
            apply_edit(&mut objects, edit);
            let view = builder.build(&objects, UnixMillis(7));
            let fresh = derive_local_view(&objects, &facts);
            prop_assert_eq!(without_history(&view), without_history(&fresh));
            for (id, export) in &view.exports {
                let same = before.exports.get(id).filter(|before| *before == export);
                prop_assert!(same.is_none_or(|before| Arc::ptr_eq(before, export)), "{} is a copy", id);
            }
            before = view;
        }
    }
}

fn annotated(key: &str) -> LocalObjects {
    let mut objects = LocalObjects::default();
    apply_edit(&mut objects, &Edit::Namespace(true));
    apply_edit(&mut objects, &Edit::Service(0, Some(80)));

    let export = ServiceExport {
        annotations: [(key.to_owned(), "west".to_owned())].into(),
        ..ServiceExport::default()
    };
    objects.exports.insert(parse("demo/s0"), Arc::new(export));
    objects
}

fn restarted(settings: SavedSettings, view: &FederationView) -> LocalViewBuilder {
    let mut builder = LocalViewBuilder::new(ClusterFacts {
        cluster: parse("east"),
        trust_domain: parse("east.lab"),
        zone: None,
        pod_vips: false,
    });
    builder.restore(settings, view);
    builder
}

#[test]
fn last_valid_settings_survive_a_restart_until_the_export_is_deleted() {
    let now = UnixMillis(0);
    let unknown = FederationView::default();
    let misspelled = annotated("isthmus.dev/scop");

    let mut builder = restarted(SavedSettings::default(), &unknown);
    let valid = builder.build(&annotated("isthmus.dev/scope"), now);
    let saved = serde_json::to_string(&builder.take_new_settings().unwrap()).unwrap();
    let before = builder.build(&misspelled, now);
    assert_eq!((&before.exports, before.invalid.len()), (&valid.exports, 1));
    assert_eq!(builder.take_new_settings(), None);

    let mut builder = restarted(serde_json::from_str(&saved).unwrap(), &unknown);
    assert_eq!(builder.build(&misspelled, now), before);

    builder.build(&LocalObjects::default(), now);
    assert_eq!(builder.take_new_settings(), Some(SavedSettings::default()));
    assert!(builder.build(&misspelled, now).exports.is_empty());
}

#[test]
fn published_export_keeps_its_scope_without_saved_settings() {
    let now = UnixMillis(0);
    let id: ServiceId = parse("demo/s0");
    let mut view = FederationView::default();
    let valid =
        restarted(SavedSettings::default(), &view).build(&annotated("isthmus.dev/scope"), now);
    let exporters = [(parse("east"), Arc::clone(&valid.exports[&id].export))];
    view.exports.insert(id, Arc::new(exporters.into()));

    let upgraded =
        restarted(SavedSettings::default(), &view).build(&annotated("isthmus.io/scope"), now);
    assert_eq!(
        (upgraded.exports, upgraded.invalid.len()),
        (valid.exports, 1)
    );
}

/// The export of each pod of a headless Deployment with these pods.
fn slots(builder: &mut LocalViewBuilder, pods: &[&str]) -> Arc<Export> {
    let id: ServiceId = parse("default/web");
    let service = json!({"metadata": {}, "spec": {"clusterIP": "None", "ports": [{"port": 80}]}});
    let endpoints = Vec::from_iter(pods.iter().map(|pod| json!({"addresses": [pod]})));
    let slice = json!({"metadata": {}, "addressType": "IPv4", "ports": [{"port": 80}], "endpoints": endpoints});

    let mut objects = LocalObjects::default();
    objects.exports.insert(id.clone(), Arc::default());
    objects.services.insert(
        id.clone(),
        Arc::new(serde_json::from_value(service).unwrap()),
    );
    objects.put_slice(&id, "one", Arc::new(serde_json::from_value(slice).unwrap()));
    Arc::clone(&builder.build(&objects, UnixMillis(0)).exports[&id].export)
}

#[test]
fn new_replica_and_restarted_agent_take_the_published_slots() {
    let new_builder = || {
        LocalViewBuilder::new(ClusterFacts {
            cluster: parse("east"),
            trust_domain: parse("east.lab"),
            zone: None,
            pod_vips: true,
        })
    };
    let pods = ["10.0.0.1", "10.0.0.2"];

    let mut leader = new_builder();
    slots(&mut leader, &["10.0.0.2"]);
    let published = slots(&mut leader, &pods);
    let mut view = FederationView::default();
    let exporters = [(parse("east"), Arc::clone(&published))];
    view.exports
        .insert(parse("default/web"), Arc::new(exporters.into()));

    let mut follower = new_builder();
    assert_ne!(slots(&mut follower, &pods).endpoints, published.endpoints);
    assert!(follower.follow_leader(&view));
    assert_eq!(slots(&mut follower, &pods).endpoints, published.endpoints);

    let mut restarted = new_builder();
    restarted.restore(SavedSettings::default(), &view);
    assert_eq!(slots(&mut restarted, &pods).endpoints, published.endpoints);
}
