//! `multi-cluster-e2e/kube` tests each row against an API server.

use serde_json::json;

use super::*;

fn config(kind: &str, name: &str, field: &str, content: Value) -> [Value; 1] {
    [json!({"kind": kind, "metadata": {"name": name}, field: content})]
}

fn failed_checks(objects: &[Value], values: &Value) -> Vec<Check> {
    let notes = Platform::detect(objects, &[]).notes(objects, &with_defaults(values).unwrap());
    notes.into_iter().filter_map(|(check, _)| check).collect()
}

#[test]
fn each_row_has_a_source_an_earlier_base_and_a_line_in_the_guide() {
    let guide = concat!(
        env!("CARGO_MANIFEST_DIR"),
        "/../../docs/operations/platforms.md"
    );
    let guide = std::fs::read_to_string(guide).unwrap();
    let mut earlier = Vec::new();

    for row in &TABLE.platforms {
        assert!(!row.sources.is_empty(), "{}", row.name);
        assert!(
            row.base.iter().all(|base| earlier.contains(&base)),
            "{}",
            row.name
        );
        assert!(guide.contains(&format!("`{}`", row.name)), "{}", row.name);
        earlier.push(&row.name);
    }
}

#[test]
fn chosen_platform_replaces_the_detected_one_but_not_the_cni() {
    let objects = [
        json!({"kind": "Cluster", "versions": "v1.33.1+k3s1"}),
        json!({"kind": "ConfigMap", "metadata": {"name": "cilium-config"}}),
    ];
    assert_eq!(Platform::detect(&objects, &[]).names(), ["k3s", "cilium"]);

    let chosen = Platform::detect(&objects, &["gke-cloud-dns".to_owned()]);
    assert_eq!(chosen.names(), ["gke-cloud-dns", "cilium"]);
    assert_eq!(
        chosen.values()["ambient"]["cni"]["binDir"],
        "/home/kubernetes/bin"
    );
    assert!(chosen.load_balancer().is_some());
}

#[test]
fn standard_cluster_with_the_crds_of_autopilot_is_not_autopilot() {
    let objects = [
        json!({"kind": "Cluster", "versions": "v1.34.1-gke.100"}),
        json!({"kind": "CustomResourceDefinition", "metadata": {"name": "allowlistedworkloads.auto.gke.io"}}),
        json!({"kind": "Node", "metadata": {"name": "gke-east-default-pool-1"}}),
    ];
    assert_eq!(Platform::detect(&objects, &[]).names(), ["gke"]);
}

#[test]
fn socket_load_balancer_fails_only_with_proxies() {
    let cilium = |data| config("ConfigMap", "cilium-config", "data", data);

    let calico = |spec| config("FelixConfiguration", "default", "spec", spec);
    for (objects, fails) in [
        (
            cilium(json!({"kube-proxy-replacement": "true", "bpf-lb-sock": "false"})),
            true,
        ),
        (
            cilium(json!({"kube-proxy-replacement": "false", "bpf-lb-sock": "true"})),
            true,
        ),
        (
            cilium(json!({"kube-proxy-replacement": "true", "bpf-lb-sock-hostns-only": "true"})),
            false,
        ),
        (
            cilium(json!({"kube-proxy-replacement": "false", "cni-exclusive": "true"})),
            false,
        ),
        (calico(json!({"bpfEnabled": true})), true),
        (
            calico(json!({"bpfEnabled": true, "bpfConnectTimeLoadBalancing": "Disabled"})),
            false,
        ),
        (calico(json!({"bpfConnectTimeLoadBalancing": "TCP"})), false),
    ] {
        let found = failed_checks(&objects, &json!({"sidecars": {"enabled": true}}));
        assert_eq!(
            found,
            Vec::from_iter(fails.then_some(Check::SocketLb)),
            "{objects:?}"
        );
        assert_eq!(failed_checks(&objects, &json!({})), []);
    }
}

#[test]
fn exclusive_cilium_fails_only_with_the_cni_plugin() {
    let objects = config(
        "ConfigMap",
        "cilium-config",
        "data",
        json!({"cni-exclusive": "true"}),
    );

    assert_eq!(
        failed_checks(&objects, &json!({"ambient": {"enabled": true}})),
        [Check::Cni]
    );

    assert_eq!(
        failed_checks(
            &objects,
            &json!({"ambient": {"enabled": true, "cni": {"enabled": false}}})
        ),
        []
    );
}

#[test]
fn installed_release_gets_only_the_values_of_unused_features() {
    let suggested = json!({"clusterDomain": "corp.internal", "sidecars": {"capture": "node"}, "ambient": {"cni": {"binDir": "/bin"}}});
    let mut release = Release::default();
    assert_eq!(applicable(&suggested, &release).unwrap(), suggested);

    release.version = Some("0.1.0".to_owned());
    release.values = json!({"sidecars": {"enabled": true}});
    assert_eq!(
        applicable(&suggested, &release).unwrap(),
        json!({"ambient": {"cni": {"binDir": "/bin"}}})
    );

    release.values = json!({"ambient": {"enabled": true}});
    assert_eq!(applicable(&suggested, &release).unwrap(), json!({}));
}
