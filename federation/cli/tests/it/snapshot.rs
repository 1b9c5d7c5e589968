//! `snapshot inspect` and `restore`. `snapshot save` needs servers and is tested in
//! `multi-cluster-e2e/scenarios`.

use std::fs;
use std::path::Path;

use federation_cli::failure::Kind;
use federation_cli::output::Report;
use federation_cli::verbs::snapshot::{self, BackupSummary};
use federation_model::backup::RESTORE_FILE;
use federation_model::{Backup, Batch, Command, Revision, State, UnixMillis, testing};

fn backup() -> Vec<u8> {
    let mut state = State::default();
    let at = UnixMillis(1_800_000_000_000);
    state.apply(
        Revision(9),
        &Batch {
            at,
            commands: vec![Command::RegisterCluster(testing::registration("east", 1))],
        },
    );

    Backup::of(state, "lab".parse().unwrap(), at, "0.1.0".to_owned())
        .to_bytes()
        .unwrap()
}

#[test]
fn inspect_shows_the_content_of_a_backup() {
    let dir = tempfile::tempdir().unwrap();
    let file = dir.path().join("catalog.backup");
    fs::write(&file, backup()).unwrap();
    let summary = snapshot::inspect(&file).unwrap();

    // The actual size depends on the encoding.
    let summary = BackupSummary {
        file: "catalog.backup".into(),
        bytes: 1_000,
        ..summary
    };

    let text = format!(
        "{}\n{}\n",
        summary.to_text(),
        serde_json::to_string_pretty(&summary).unwrap()
    );
    insta::assert_snapshot!("snapshot", text);
}

#[test]
fn restore_needs_an_empty_data_directory() {
    let dir = tempfile::tempdir().unwrap();
    let file = dir.path().join("catalog.backup");
    let data = dir.path().join("new/data");
    fs::write(&file, backup()).unwrap();
    let restored = snapshot::restore(&file, &data).unwrap();
    assert!(
        restored.to_text().contains("clusterset lab (revision 9)"),
        "{}",
        restored.to_text()
    );
    assert_eq!(fs::read(data.join(RESTORE_FILE)).unwrap(), backup());
    assert_eq!(fs::read_dir(&data).unwrap().count(), 1);

    let again = snapshot::restore(&file, &data).unwrap_err();
    assert_eq!(again.kind(), Kind::Refused);
    assert!(again.to_string().contains("is not empty"), "{again}");
}

#[test]
fn invalid_backups_are_rejected_before_anything_is_written() {
    let dir = tempfile::tempdir().unwrap();
    let file = dir.path().join("invalid");
    let data = dir.path().join("data");
    let backup = backup();
    let truncated = backup.get(..backup.len() / 2).unwrap().to_vec();

    for (bytes, expected) in [
        (b"apiVersion: v1".to_vec(), "is not a"),
        (truncated, "is damaged"),
    ] {
        fs::write(&file, bytes).unwrap();
        for failure in [
            snapshot::inspect(&file).unwrap_err(),
            snapshot::restore(&file, &data).unwrap_err(),
        ] {
            assert!(failure.to_string().contains(expected), "{failure}");
        }
        assert!(!data.exists());
    }

    let missing = snapshot::inspect(Path::new("/missing/file")).unwrap_err();
    assert_eq!(missing.kind(), Kind::Usage);
}
