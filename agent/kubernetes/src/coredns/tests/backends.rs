//! The edits of kube-dns and OpenShift, and the documents for operators.

use std::net::IpAddr;

use serde_json::{Value, json};

use super::KUBEADM;
use crate::coredns::*;

const DNS: IpAddr = IpAddr::V4(std::net::Ipv4Addr::new(10, 96, 0, 53));

fn stub_domains(domains: &str, written: Option<&str>) -> Value {
    json!({"metadata": {"annotations": {"isthmus.dev/stub-domain": written}}, "data": {"stubDomains": domains}})
}

#[test]
fn kube_dns_changes_only_the_entry_of_the_agent() {
    let entry = |address: &str| json!({"corp": ["10.0.0.1"], "clusterset.local": [address]});
    let ours = entry("10.96.0.53");
    let old = entry("10.96.0.1");
    let corp = json!({"corp": ["10.0.0.1"]});

    let cases = [
        (&corp, None, Some(DNS), ZoneChange::Added, &ours),
        (
            &corp,
            Some("10.96.0.53"),
            Some(DNS),
            ZoneChange::Added,
            &ours,
        ),
        (
            &ours,
            Some("10.96.0.53"),
            Some(DNS),
            ZoneChange::None,
            &ours,
        ),
        // The entry of an operator is adopted.
        (&ours, None, Some(DNS), ZoneChange::Replaced, &ours),
        (
            &old,
            Some("10.96.0.1"),
            Some(DNS),
            ZoneChange::Replaced,
            &ours,
        ),
        (&ours, Some("10.96.0.53"), None, ZoneChange::Removed, &corp),
        // An operator has replaced the entry, so only the annotation is removed.
        (&old, Some("10.96.0.53"), None, ZoneChange::Removed, &old),
    ];

    for (before, written, dns, expected, after) in cases {
        let (change, patch) =
            kube_dns::edit(&stub_domains(&before.to_string(), written), dns).unwrap();
        let domains: Value =
            serde_json::from_str(patch["data"]["stubDomains"].as_str().unwrap()).unwrap();
        assert_eq!(
            (change, &domains),
            (expected, after),
            "{before} {written:?} {dns:?}"
        );

        assert_eq!(
            patch["metadata"]["annotations"]["isthmus.dev/stub-domain"],
            json!(dns)
        );
    }
}

#[test]
fn kube_dns_keeps_foreign_and_invalid_stub_domains() {
    let cases = [
        (
            r#"{"clusterset.local": ["10.0.0.9"]}"#,
            "already serves clusterset.local",
        ),
        (
            r#"{"svc.clusterset.local": ["10.96.0.53"]}"#,
            "already serves clusterset.local",
        ),
        ("[]", "not a JSON object"),
        ("{", "not a JSON object"),
    ];

    for (domains, expected) in cases {
        let error = kube_dns::edit(&stub_domains(domains, None), Some(DNS)).unwrap_err();
        assert!(error.to_string().contains(expected), "{domains}: {error}");
        assert_eq!(
            kube_dns::edit(&stub_domains(domains, None), None)
                .unwrap()
                .0,
            ZoneChange::None
        );
    }
}

#[test]
fn openshift_keeps_a_foreign_server_for_the_zone() {
    for (name, zones) in [
        ("lighthouse", json!(["clusterset.local"])),
        ("isthmus", json!(["a", "clusterset.local"])),
    ] {
        let operator = json!({"spec": {"servers": [{"name": name, "zones": zones}]}});
        let error = openshift::edit(&operator, Some(DNS)).unwrap_err();
        assert!(
            matches!(&error, CoreDnsError::Taken { entry, .. } if entry == name),
            "{error}"
        );

        assert_eq!(
            openshift::edit(&operator, None).unwrap().0,
            ZoneChange::None
        );
    }
}

#[test]
fn printed_documents_equal_the_golden_files() {
    let listen = Listen {
        port: 53,
        bind: String::new(),
    };

    assert_eq!(
        rke2_config(DNS, &listen),
        include_str!("../../../tests/golden/coredns/rke2.yaml")
    );
    assert_eq!(
        eks_values(DNS, KUBEADM).unwrap(),
        include_str!("../../../tests/golden/coredns/eks.yaml")
    );
}
