use super::*;
use crate::ids::Generation;
use crate::testing;
use crate::vip::VipRanges;

fn service() -> ServiceId {
    "demo/echo".parse().unwrap()
}

fn items() -> Vec<Item> {
    vec![
        Item::Cluster(testing::cluster("east")),
        Item::Bundle(testing::bundle("east.lab", 1, &[])),
        Item::Vip(service(), VipRanges::DEFAULT.nth(0).unwrap()),
        Item::Export(Arc::new(testing::export("east", "demo/echo"))),
        Item::Export(Arc::new(testing::export("west", "demo/echo"))),
    ]
}

fn full() -> FederationView {
    let mut view = FederationView::default();
    items().into_iter().for_each(|item| view.upsert(item));
    view
}

#[test]
fn items_can_be_removed_in_any_order() {
    for reverse in [false, true] {
        let mut view = full();
        let mut keys: Vec<ItemKey> = items().iter().map(Item::key).collect();
        if reverse {
            keys.reverse();
        }

        for key in &keys {
            assert_ne!(view, FederationView::default());
            view.remove(key);
            // A second removal is ignored.
            view.remove(key);
        }

        assert_eq!(view, FederationView::default());
    }
}

#[test]
fn upsert_replaces_an_item_with_the_same_key() {
    let mut view = full();
    let export = Export {
        generation: Generation(2),
        ..testing::export("east", "demo/echo")
    };
    view.upsert(Item::Export(Arc::new(export)));

    let exporters = view.exports.get(&service()).unwrap();
    assert_eq!(exporters.len(), 2);
    assert_eq!(
        exporters[&"east".parse().unwrap()].generation,
        Generation(2)
    );
}

#[test]
fn view_survives_serialization() {
    let written = serde_json::to_string(&full()).unwrap();
    assert_eq!(
        serde_json::from_str::<FederationView>(&written).unwrap(),
        full()
    );
}

#[test]
fn view_saved_by_an_earlier_release_lacks_fields() {
    let lacks =
        |saved: &serde_json::Value| FederationView::deserialize(saved).unwrap().lacks_fields;
    let mut saved = serde_json::to_value(FederationView::default()).unwrap();
    assert!(!lacks(&saved));
    saved.as_object_mut().unwrap().remove("lacks_terminating");
    assert!(lacks(&saved));
}
