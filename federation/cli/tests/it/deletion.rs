//! The CLI does not rely on the exit code of `kubectl delete`.

use crate::fake_cluster::FakeCluster;

const HELM: &str = r#"
version*) echo v3.19.0;;
*'get metadata'*) echo 'release: not found' >&2; exit 1;;"#;

/// It cancels each deletion without an error.
const KUBECTL: &str = r#"
*' delete '*) ;;
*'secrets,jobs'*) echo '{"kind": "Secret", "metadata": {"name": "isthmus-clusterset-ca", "uid": "1"}}';;
*' get '*) ;;"#;

#[test]
fn uninstall_fails_if_the_key_of_the_clusterset_stays() {
    let cluster = FakeCluster::new();
    cluster.program("helm", HELM);
    cluster.program("kubectl", KUBECTL);

    let output = cluster.isthmus(&["uninstall", "--context=east", "--force"]);

    let errors = String::from_utf8_lossy(&output.stderr);
    assert!(
        errors.contains("kubectl has not deleted Secret/isthmus-clusterset-ca in east"),
        "{errors}"
    );
    assert_eq!(output.status.code(), Some(1));
}
