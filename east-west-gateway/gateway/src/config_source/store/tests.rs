use std::os::unix::fs::PermissionsExt;

use agent_data_plane::GatewayConfig;

use super::*;

fn message(version: &str) -> wire::GatewayConfig {
    let cluster = "east".to_owned();
    let trust_domain = "east.lab".to_owned();
    wire::GatewayConfig {
        version: version.to_owned(),
        cluster,
        trust_domain,
        ..Default::default()
    }
}

fn save(store: &mut Store, version: &str, base: Option<&str>) -> Result<(), FileError> {
    let config = GatewayConfig::try_from(message(version)).unwrap();
    let patch = base.map(|base| wire::GatewayConfig {
        base_version: base.to_owned(),
        ..message(version)
    });

    store.save_configuration(
        &AppliedConfig {
            version: version.to_owned(),
            config,
        },
        patch.as_ref(),
    )
}

fn versions(store: &Store) -> Vec<String> {
    store
        .load_configuration()
        .unwrap()
        .into_iter()
        .map(|message| message.version)
        .collect()
}

#[test]
fn stored_configuration_is_restored_and_damage_detected() {
    let directory = tempfile::tempdir().unwrap();
    let mut store = Store::open(directory.path()).unwrap();
    assert_eq!(store.load_configuration().unwrap(), []);
    save(&mut store, "a", None).unwrap();
    assert_eq!(store.load_configuration().unwrap(), [message("a")]);

    let path = directory.path().join("configuration");
    assert_eq!(
        std::fs::metadata(&path).unwrap().permissions().mode() & 0o777,
        0o600
    );
    std::fs::write(&path, [HEADER_1, &message("old").encode_to_vec()].concat()).unwrap();
    assert_eq!(store.load_configuration().unwrap(), [message("old")]);
    std::fs::write(&path, "isthmus-gateway configuration 9\n").unwrap();
    assert!(matches!(
        store.load_configuration(),
        Err(StoreError::Version(_))
    ));
    std::fs::write(&path, "something else").unwrap();
    assert!(matches!(
        store.load_configuration(),
        Err(StoreError::UnknownFormat(_))
    ));
    std::fs::write(&path, [HEADER, &[0xff, 0xff]].concat()).unwrap();
    assert!(matches!(
        store.load_configuration(),
        Err(StoreError::Damaged { .. })
    ));
}

#[test]
fn patches_are_appended_only_to_a_file_that_is_known_to_be_intact() {
    let directory = tempfile::tempdir().unwrap();
    let path = directory.path().join("configuration");
    let mut store = Store::open(directory.path()).unwrap();
    for (version, base) in [("a", None), ("b", Some("a")), ("c", Some("b"))] {
        save(&mut store, version, base).unwrap();
    }
    assert_eq!(versions(&store), ["a", "b", "c"]);

    // A crash during the last write.
    let bytes = std::fs::read(&path).unwrap();
    std::fs::write(&path, &bytes[..bytes.len() - 1]).unwrap();
    let mut store = Store::open(directory.path()).unwrap();
    assert_eq!(versions(&store), ["a", "b"]);
    save(&mut store, "d", Some("b")).unwrap();
    assert_eq!(versions(&store), ["d"]);

    std::fs::remove_file(&path).unwrap();
    save(&mut store, "e", Some("d")).unwrap_err();
    save(&mut store, "f", Some("e")).unwrap();
    assert_eq!(versions(&store), ["f"]);
}

#[test]
fn size_of_the_patches_is_bounded() {
    let directory = tempfile::tempdir().unwrap();
    let mut store = Store::open(directory.path()).unwrap();
    let large = "x".repeat(MAX_PATCHES / 2);
    for version in ["a", "b", "c"] {
        save(&mut store, version, Some(&large)).unwrap();
    }
    assert_eq!(versions(&store), ["c"]);
}

#[test]
fn identity_file_needs_certificate_and_key() {
    let directory = tempfile::tempdir().unwrap();
    let store = Store::open(directory.path()).unwrap();
    assert!(store.load_identity().unwrap().is_none());

    for text in ["", KEY_START, "\u{fffd}"] {
        std::fs::write(directory.path().join("identity.pem"), text).unwrap();
        assert!(
            matches!(store.load_identity(), Err(StoreError::Identity { .. })),
            "{text}"
        );
    }
}
