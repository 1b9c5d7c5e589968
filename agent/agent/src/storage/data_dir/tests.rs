use super::*;

fn open(path: &Path, cluster: &str) -> Result<DataDir, DataDirError> {
    DataDir::open(path, &"lab".parse().unwrap(), &cluster.parse().unwrap())
}

fn open_with(path: &Path, cluster: &str, copy: &IdentityFiles) -> Result<DataDir, DataDirError> {
    DataDir::open_with(
        path,
        &"lab".parse().unwrap(),
        &cluster.parse().unwrap(),
        Some(copy),
    )
}

/// Creates an installation with some identity files and returns a copy of them.
fn identity_of(path: &Path) -> IdentityFiles {
    let data = open(path, "east").unwrap();
    for name in ["ca.key", "ca.pem", "membership.json"] {
        std::fs::write(data.file(name), format!("{name} of {}", data.instance())).unwrap();
    }
    data.identity_files().unwrap()
}

#[test]
fn instance_id_survives_restart_and_directory_is_locked() {
    let root = tempfile::tempdir().unwrap();
    let path = root.path().join("agent");
    let first = open(&path, "east").unwrap();
    let instance = first.instance().clone();
    assert!(matches!(open(&path, "east"), Err(DataDirError::InUse(_))));

    let inherited_by_child = first._lock.0.try_clone().unwrap();
    drop(first);
    assert_eq!(open(&path, "east").unwrap().instance(), &instance);

    drop(inherited_by_child);
    assert_ne!(
        open(&root.path().join("other"), "east").unwrap().instance(),
        &instance
    );
}

#[test]
fn directory_of_other_cluster_or_newer_version_is_rejected_unchanged() {
    let root = tempfile::tempdir().unwrap();
    drop(open(root.path(), "east").unwrap());

    let file = root.path().join("agent.json");
    let before = std::fs::read(&file).unwrap();
    let error = open(root.path(), "west").unwrap_err().to_string();
    assert!(error.contains("belongs to cluster east of lab"), "{error}");
    assert_eq!(std::fs::read(&file).unwrap(), before);

    std::fs::write(&file, r#"{"version": 9, "unknown": 1}"#).unwrap();
    assert!(matches!(
        open(root.path(), "east"),
        Err(DataDirError::NewerVersion { found: 9, .. })
    ));

    std::fs::write(&file, "{").unwrap();
    assert!(matches!(
        open(root.path(), "east"),
        Err(DataDirError::Damaged { .. })
    ));
}

#[test]
fn copy_restores_installation_in_empty_directory() {
    let root = tempfile::tempdir().unwrap();
    let copy = identity_of(&root.path().join("old"));
    let data = open_with(&root.path().join("new"), "east", &copy).unwrap();
    assert_eq!(data.identity_files().unwrap(), copy);
    assert!(data.is_owner_of(&copy));
}

#[test]
fn copy_replaces_all_files_of_another_installation() {
    let root = tempfile::tempdir().unwrap();
    let mut copy = identity_of(&root.path().join("old"));
    let other = root.path().join("other");
    identity_of(&other);
    copy.remove("membership.json");

    let data = open_with(&other, "east", &copy).unwrap();
    assert_eq!(
        data.identity_files().unwrap(),
        copy,
        "the membership of the other installation is removed"
    );
}

#[test]
fn files_missing_in_copy_of_same_installation_are_kept() {
    let root = tempfile::tempdir().unwrap();
    let mut copy = identity_of(root.path());
    let membership = copy.remove("membership.json").unwrap();
    copy.insert("ca.pem".to_owned(), Zeroizing::new(b"copied".to_vec()));

    let files = open_with(root.path(), "east", &copy)
        .unwrap()
        .identity_files()
        .unwrap();
    assert_eq!(files.get("membership.json"), Some(&membership));
    assert_eq!(files.get("ca.pem").unwrap().as_slice(), b"copied");
}

#[test]
fn copy_of_other_cluster_or_newer_version_changes_nothing() {
    let root = tempfile::tempdir().unwrap();
    let copy = identity_of(&root.path().join("old"));
    let path = root.path().join("new");
    assert!(matches!(
        open_with(&path, "west", &copy),
        Err(DataDirError::CopyOfOtherCluster { .. })
    ));

    let agent = |text: &str| {
        IdentityFiles::from([(OWNER.to_owned(), Zeroizing::new(text.as_bytes().to_vec()))])
    };

    let newer = open_with(&path, "east", &agent(r#"{"version": 9}"#));
    assert!(matches!(newer, Err(DataDirError::NewerCopy { found: 9 })));
    assert!(matches!(
        open_with(&path, "east", &agent("{")),
        Err(DataDirError::DamagedCopy { .. })
    ));
    assert!(!DataDir::is_used(&path));

    // A copy without identity files is ignored.
    assert!(open_with(&path, "east", &IdentityFiles::new()).is_ok());
}

#[test]
fn upgrade_is_recorded_for_later_pods_and_for_a_rollback() {
    let root = tempfile::tempdir().unwrap();
    let open_pod = |name: &str, copy: &IdentityFiles| {
        open_with(&root.path().join(name), "east", copy).unwrap()
    };
    let owner =
        |files: &IdentityFiles| serde_json::from_slice::<serde_json::Value>(&files[OWNER]).unwrap();

    let new = identity_of(&root.path().join("new"));
    assert!(!open_pod("second", &new).awaits_upgrade());
    assert_eq!(owner(&new)["cluster_ips"], true);

    let mut earlier = owner(&new);
    let fields = earlier.as_object_mut().unwrap();
    fields.retain(|name, _| !["cluster_ips", "after_0_5"].contains(&name.as_str()));
    let mut copy = new.clone();
    copy.insert(OWNER.to_owned(), earlier.to_string().into_bytes().into());

    let upgraded = open_pod("upgraded", &copy);
    assert!(upgraded.awaits_upgrade());
    upgraded.record_upgrade().unwrap();
    assert_eq!(upgraded.identity_files().unwrap(), new);
}
