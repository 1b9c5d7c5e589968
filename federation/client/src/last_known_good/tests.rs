use federation_model::{Bundle, Item, Revision, Vip};
use proptest::prelude::*;

use super::*;

fn store(directory: &Path) -> Store {
    Store::new(
        directory.join("view"),
        "lab".parse().unwrap(),
        "east".parse().unwrap(),
    )
}

fn view() -> FederationView {
    let mut view = FederationView {
        revision: Revision(42),
        ..FederationView::default()
    };

    view.upsert(Item::Bundle(Bundle::new(
        "west.lab".parse().unwrap(),
        vec![federation_model::bundle::CaCertificate(vec![1, 2, 3])],
        1,
        300,
    )));

    let vip = Vip {
        v4: "240.240.0.1".parse().unwrap(),
        v6: "fd69:7374:686d::1".parse().unwrap(),
    };
    view.upsert(Item::Vip("demo/echo".parse().unwrap(), vip));
    view
}

#[test]
fn saved_view_can_be_loaded() {
    let directory = tempfile::tempdir().unwrap();
    let store = store(directory.path());
    assert!(store.load().unwrap().is_none());

    store.save(&view()).unwrap();
    assert_eq!(store.load().unwrap(), Some(view()));

    let newer = FederationView {
        revision: Revision(43),
        ..view()
    };
    store.save(&newer).unwrap();
    assert_eq!(store.load().unwrap(), Some(newer));
}

#[test]
fn truncated_file_is_reported_as_damaged() {
    let directory = tempfile::tempdir().unwrap();
    let store = store(directory.path());
    store.save(&view()).unwrap();

    let bytes = std::fs::read(store.path()).unwrap();
    for length in 0..bytes.len() {
        std::fs::write(store.path(), &bytes[..length]).unwrap();
        let error = store.load().unwrap_err();
        assert!(
            error.to_string().contains("is damaged"),
            "{length}: {error}"
        );
    }
}

#[test]
fn files_of_other_clusters_and_later_versions_are_rejected() {
    let directory = tempfile::tempdir().unwrap();
    let store = store(directory.path());
    store.save(&view()).unwrap();

    let west = Store::new(
        store.path(),
        "lab".parse().unwrap(),
        "west".parse().unwrap(),
    );
    assert!(matches!(west.load(), Err(LoadError::OtherCluster { .. })));
    let other = Store::new(
        store.path(),
        "prod".parse().unwrap(),
        "east".parse().unwrap(),
    );
    assert!(matches!(other.load(), Err(LoadError::OtherCluster { .. })));

    let mut bytes = std::fs::read(store.path()).unwrap();
    bytes[MAGIC.len()] = VERSION + 1;
    std::fs::write(store.path(), &bytes).unwrap();
    assert!(matches!(
        store.load(),
        Err(LoadError::File(StateFileError::NewerVersion {
            found: 2,
            ..
        }))
    ));

    std::fs::write(store.path(), b"apiVersion: v1").unwrap();
    assert!(matches!(
        store.load(),
        Err(LoadError::File(StateFileError::Damaged { .. }))
    ));
    std::fs::remove_file(store.path()).unwrap();
    std::fs::create_dir(store.path()).unwrap();
    assert!(matches!(
        store.load(),
        Err(LoadError::File(StateFileError::File(_)))
    ));
}

#[test]
fn file_with_other_content_cannot_be_decoded() {
    let directory = tempfile::tempdir().unwrap();
    let store = store(directory.path());
    let body = rmp_serde::to_vec_named(&"a text").unwrap();
    let mut bytes = MAGIC.to_vec();
    bytes.push(VERSION);
    bytes.extend_from_slice(&Sha256::digest(&body));
    bytes.extend_from_slice(&body);
    std::fs::write(store.path(), bytes).unwrap();
    assert!(matches!(
        store.load(),
        Err(LoadError::File(StateFileError::Damaged { .. }))
    ));
}

proptest! {
    #[test]
    fn changed_byte_is_detected(index in any::<prop::sample::Index>(), flip in 1u8..) {
        let directory = tempfile::tempdir().unwrap();
        let store = store(directory.path());
        store.save(&view()).unwrap();
        let mut bytes = std::fs::read(store.path()).unwrap();
        let index = index.index(bytes.len());
        bytes[index] ^= flip;
        std::fs::write(store.path(), bytes).unwrap();
        prop_assert!(store.load().is_err());
    }
}
