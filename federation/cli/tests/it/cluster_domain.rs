//! `isthmus analyze` with another cluster domain.

use std::process::Command;

const MANIFESTS: &str = "\
{apiVersion: v1, kind: Service, metadata: {name: web}, spec: {ports: [{name: http, port: 80}]}}
---
apiVersion: networking.istio.io/v1
kind: VirtualService
metadata: {name: web}
spec:
  hosts: [web.default.svc.corp.example]
  http:
  - route:
    - {weight: 50, destination: {host: web.default.svc.cluster.local}}
    - {weight: 50, destination: {host: web.default.svc.corp.example, port: {number: 81}}}
";

#[test]
fn hosts_in_the_cluster_domain_name_services() {
    let directory = tempfile::tempdir().unwrap();
    std::fs::write(directory.path().join("web.yaml"), MANIFESTS).unwrap();

    let analyze = |arguments: &[&str]| {
        let mut isthmus = Command::new(env!("CARGO_BIN_EXE_isthmus"));
        String::from_utf8(
            isthmus
                .arg("analyze")
                .arg(directory.path())
                .args(arguments)
                .output()
                .unwrap()
                .stdout,
        )
        .unwrap()
    };

    let found = analyze(&["--cluster-domain", "corp.example"]);
    assert!(
        found.contains("route[1].destination.port") && !found.contains("route[0]"),
        "{found}"
    );
    assert!(!analyze(&[]).contains("route[1].destination.port"));
}
