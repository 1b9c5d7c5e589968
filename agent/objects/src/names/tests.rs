//! Ordinary errors in labels and annotations.

use serde_json::{Value, json};

use super::*;

fn metadata(value: &Value) -> Metadata {
    Metadata::deserialize(value).unwrap()
}

fn messages(kind: &str, place: &str, key: &str, value: &str) -> Vec<String> {
    let findings = metadata(&json!({place: {key: value}})).findings(kind);
    findings
        .into_iter()
        .map(|finding| finding.message)
        .collect()
}

#[test]
fn each_misspelling_of_each_setting_is_found() {
    for setting in SETTINGS {
        let name = setting.name;
        let mut swapped: Vec<char> = name.chars().collect();
        swapped.swap(1, 2);
        let swapped = String::from_iter(swapped);

        for key in [
            format!("isthmus.dev/{}", name.to_uppercase()),
            format!("isthmus.dev/{swapped}"),
            format!("isthmus.io/{name}"),
            format!("istmus.dev/{name}"),
            format!("isthmus/{name}"),
            format!("isthmus.dev.{name}"),
            format!("isthmus-{name}"),
            format!("multicluster.x-k8s.io/{name}"),
        ] {
            let finding = check_name(setting.kinds[0], setting.place, &key).unwrap();
            let expected = format!("is unknown; did you mean isthmus.dev/{name}?");
            assert_eq!(finding.message, expected, "{key}");
        }

        for kind in setting.kinds {
            assert_eq!(
                check_name(kind, setting.place, &format!("{PREFIX}{name}")),
                None
            );
        }
    }
}

#[test]
fn misplaced_settings_and_unknown_values_are_found() {
    #[rustfmt::skip]
    let cases = [
        ("Namespace", "annotations", "isthmus.dev/inject", "enabled", "must be a label"),
        ("Namespace", "labels", "isthmus.dev/inject", "true", "\"true\" is neither enabled nor disabled"),
        ("Namespace", "labels", "isthmus-injection", "enabled", "is unknown; did you mean isthmus.dev/inject?"),
        ("Namespace", "annotations", "isthmus.dev/proxy-cpu", "1", "must be an annotation of the Pod"),
        ("Service", "annotations", "isthmus.dev/mtls", "Gateway", "must be an annotation of the ServiceExport"),
        ("Service", "annotations", "isthmus.dev/export", "true", "must be a label"),
        ("Service", "annotations", "isthmus.dev/mirror", "true", "is unknown; the names under isthmus.dev/ are scope"),
        ("Namespace", "labels", "isthmus.dev/cluster-local", "true", "\"true\" is neither failover nor none nor only"),
        ("Pod", "annotations", "isthmus.dev/proxyCpu", "1", "is unknown; did you mean isthmus.dev/proxy-cpu?"),
        ("HTTPRoute", "annotations", "isthmus.dev/global", "true", "must be an annotation of the Gateway"),
    ];

    for (kind, place, key, value, expected) in cases {
        assert_eq!(messages(kind, place, key, value), [expected], "{key}");
    }
}

#[test]
fn names_of_others_and_copies_are_no_findings() {
    for (kind, place, key) in [
        ("Service", "annotations", "example.com/scope"),
        ("Service", "annotations", "isthmus.example.com/scope"),
        ("Service", "labels", "isthmus.dev/use-waypoint"),
        ("Pod", "labels", "istio.io/dataplane-mode"),
        ("Pod", "labels", "isthmus.dev/sidecar"),
        ("Pod", "labels", "isthmus-team"),
        ("WorkloadEntry", "labels", "isthmus.dev/use-waypoint"),
        ("WorkloadEntry", "labels", "machines.isthmus.dev/group"),
    ] {
        assert_eq!(messages(kind, place, key, "x"), [""; 0], "{key}");
    }

    let derived = json!({
        "labels": {"app.kubernetes.io/managed-by": "isthmus"},
        "annotations": {"isthmus.dev/scope": "west"},
    });
    assert_eq!(metadata(&derived).findings("Service"), []);
}

#[test]
fn pod_setting_on_a_workload_needs_the_template() {
    let labeled = metadata(&json!({"labels": {"isthmus.dev/inject": "enabled"}}));
    assert_eq!(labeled.findings_of_workload(&labeled), []);

    let findings = labeled.findings_of_workload(&Metadata::default());
    assert_eq!(
        findings[0].to_string(),
        "metadata.labels[isthmus.dev/inject]: must be a label of the pod template"
    );
}
