//! `gitops` as a process. The tests on kind apply what it writes.

use std::path::Path;
use std::process::{Command, Output};

use base64::Engine as _;
use federation_trust::JoinTokenText;
use serde_json::Value;

const INIT: &str = "gitops init --clusterset prod --cluster east --cluster no=gke_no \
                    --server east=2001:db8::1 --out fleet";

fn isthmus(directory: &Path, arguments: &str) -> Output {
    Command::new(env!("CARGO_BIN_EXE_isthmus"))
        .args(arguments.split_whitespace())
        .env("ISTHMUS_HOME", "home")
        .current_dir(directory)
        .output()
        .unwrap()
}

#[track_caller]
fn succeed(directory: &Path, arguments: &str) -> String {
    let output = isthmus(directory, arguments);
    assert!(output.status.success(), "{output:?}");
    String::from_utf8(output.stdout).unwrap()
}

#[track_caller]
fn fail(directory: &Path, arguments: &str, cause: &str) {
    let output = isthmus(directory, arguments);
    let error = String::from_utf8_lossy(&output.stderr);
    assert!(!output.status.success() && error.contains(cause), "{error}");
}

fn read_yaml(file: &Path) -> Value {
    serde_saphyr::from_str(&std::fs::read_to_string(file).unwrap()).unwrap()
}

/// The hash of the credential in the Secret of `cluster`.
fn credential_sha256(directory: &Path, cluster: &str) -> String {
    let secret = read_yaml(&directory.join(format!("secrets/{cluster}/isthmus-join.yaml")));
    let encoded = secret.pointer("/data/token").unwrap().as_str().unwrap();
    let text = base64::engine::general_purpose::STANDARD.decode(encoded);
    let credential: JoinTokenText = String::from_utf8(text.unwrap()).unwrap().parse().unwrap();
    hex::encode(credential.secret_hash().0)
}

#[test]
fn repository_declares_the_credentials_of_the_secrets() {
    let directory = tempfile::tempdir().unwrap();
    let directory = directory.path();
    succeed(directory, &format!("{INIT} --secrets secrets"));

    let server = &read_yaml(&directory.join("fleet/values/servers.yaml"))["server"];
    assert_eq!(server["members"][0]["api"], "[2001:db8::1]:30400");
    for cluster in ["east", "no"] {
        let entry = &server["declared"]["clusters"][cluster];
        assert_eq!(
            entry["credentialSha256"],
            credential_sha256(directory, cluster)
        );
    }

    let has_ca = |cluster| {
        directory
            .join(format!("secrets/{cluster}/isthmus-clusterset-ca.yaml"))
            .exists()
    };
    assert!(has_ca("east") && !has_ca("no"));

    let entry = succeed(directory, "gitops secrets --cluster west --secrets secrets");
    assert!(entry.contains(&credential_sha256(directory, "west")));
}

#[test]
fn command_overwrites_no_key_and_puts_none_into_the_repository() {
    let directory = tempfile::tempdir().unwrap();
    let directory = directory.path();

    for secrets in ["fleet/secrets", "other/../fleet/secrets"] {
        fail(
            directory,
            &format!("{INIT} --secrets {secrets}"),
            "inside the repository",
        );
    }
    fail(
        directory,
        &format!("{INIT} --secrets secrets --server west=a"),
        "not among",
    );
    assert_eq!(std::fs::read_dir(directory).unwrap().count(), 0);

    succeed(directory, &format!("{INIT} --secrets secrets"));
    let first = credential_sha256(directory, "east");
    fail(
        directory,
        &format!("{INIT} --secrets other"),
        "belongs to a clusterset",
    );
    fail(
        directory,
        "gitops secrets --cluster east --secrets secrets",
        "--force",
    );
    assert_eq!(credential_sha256(directory, "east"), first);
}
