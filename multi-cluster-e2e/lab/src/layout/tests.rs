use std::os::unix::fs::PermissionsExt;

use super::*;

fn scratch() -> tempfile::TempDir {
    tempfile::tempdir().unwrap()
}

#[test]
fn lab_directory_is_private() {
    let dir = scratch();
    let layout = Layout::create(&dir.path().join("lab"), Keep::Yes).unwrap();
    let mode = fs::metadata(layout.root()).unwrap().permissions().mode();
    assert_eq!(mode & 0o777, 0o700);
}

#[test]
fn directory_without_lab_is_refused_and_unchanged() {
    let dir = scratch();
    fs::write(dir.path().join("thesis.tex"), "x").unwrap();
    let error = Layout::create(dir.path(), Keep::Yes)
        .unwrap_err()
        .to_string();
    assert!(error.contains("no lab"), "{error}");
    assert!(dir.path().join("thesis.tex").exists());
}

#[test]
fn reused_directory_keeps_only_the_yaml() {
    let dir = scratch();
    let layout = Layout::create(dir.path(), Keep::Yes).unwrap();
    create_private_dir(&layout.manifests("east")).unwrap();
    create_private_dir(&layout.ca()).unwrap();
    fs::write(layout.manifests("east").join("mine.yaml"), "kind: Service").unwrap();
    fs::write(layout.cluster("east").join("agent.toml"), "").unwrap();
    fs::write(Layout::state_file(dir.path()), "{}").unwrap();

    let again = Layout::create(dir.path(), Keep::Yes).unwrap();
    assert!(again.manifests("east").join("mine.yaml").exists());
    assert!(!again.cluster("east").join("agent.toml").exists());
    assert!(!again.ca().exists());
}

#[test]
fn long_directory_gets_short_socket_paths() {
    let dir = scratch();
    let long = dir.path().join("x".repeat(120)).join("y".repeat(60));
    let layout = Layout::create(&long, Keep::No).unwrap();
    let socket = layout.agent_socket(&"c".repeat(63));
    assert!(
        socket.as_os_str().len() <= MAX_SOCKET_PATH,
        "{}",
        socket.display()
    );

    for path in layout.removed_at_end() {
        remove_all(&path).unwrap();
    }
}
