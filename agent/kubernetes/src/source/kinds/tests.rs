//! What is kept of objects of the API server.

use std::collections::BTreeSet;
use std::sync::Arc;

use serde_json::{Value, json};

use super::service::ServiceItem;
use super::slice::SliceItem;
use super::*;

fn decode<T>(
    object: &Value,
    decode: impl Fn(&Document<'_>) -> Result<T, Finding>,
) -> Result<T, String> {
    let text = |field: &str| Arc::from(object["metadata"][field].as_str().unwrap_or_default());
    let key = ObjectKey {
        namespace: text("namespace"),
        name: text("name"),
    };
    decode(&Document::from_json(key, &object.to_string())).map_err(|finding| finding.to_string())
}

#[test]
fn every_kind_is_watched_once() {
    let watched: Vec<String> = kinds().map(|kind| kind.resource().label()).collect();
    assert_eq!(watched.iter().collect::<BTreeSet<_>>().len(), watched.len());

    for kind in agent_objects::KINDS {
        assert!(
            watched.contains(&kind.resource.label()),
            "{} is not watched",
            kind.resource.kind
        );
    }
}

#[test]
fn slice_keeps_only_what_exports_need() {
    let object = json!({
        "metadata": {"namespace": "demo", "name": "echo-x", "labels": {"kubernetes.io/service-name": "echo"},
                     "annotations": {"a": "b"}, "managedFields": [{"manager": "m", "fieldsV1": {}}]},
        "addressType": "IPv4",
        "ports": [{"name": "http", "port": 8080, "protocol": "TCP", "appProtocol": "http"}],
        "endpoints": [{"addresses": ["10.0.0.1"], "hostname": "h", "zone": "z", "nodeName": "n",
                       "conditions": {"ready": false, "serving": true, "terminating": true},
                       "targetRef": {"kind": "Pod"}, "hints": {"forZones": [{"name": "z"}]}, "newer": {"field": 1}},
                      {"addresses": ["10.0.0.2"]}],
    });

    let SliceItem {
        exportable,
        observed,
    } = decode(&object, SliceItem::decode).unwrap();
    let (service, lean) = exportable.unwrap();
    assert!(observed.is_none());
    assert_eq!(service.to_string(), "demo/echo");

    let slice = lean.to_slice(Some(&ObjectKey {
        namespace: "demo".into(),
        name: "echo-x".into(),
    }));

    let kept = json!({
        "apiVersion": "discovery.k8s.io/v1", "kind": "EndpointSlice",
        "metadata": {"namespace": "demo", "name": "echo-x"}, "addressType": "IPv4",
        "ports": [{"name": "http", "port": 8080, "protocol": "TCP", "appProtocol": "http"}],
        "endpoints": [{"addresses": ["10.0.0.1"], "hostname": "h", "zone": "z", "hints": {"forZones": [{"name": "z"}]},
                       "conditions": {"ready": false, "serving": true, "terminating": true}},
                      {"addresses": ["10.0.0.2"]}],
    });

    assert_eq!(serde_json::to_value(&slice).unwrap(), kept);
    assert_eq!(LeanSlice::from_slice(&slice), lean.without_names());
}

#[test]
fn null_lists_are_empty() {
    let object = json!({"metadata": {"namespace": "demo", "name": "s", "labels": {"kubernetes.io/service-name": "e"}},
                        "addressType": "IPv4", "ports": null, "endpoints": null});
    assert!(
        decode(&object, SliceItem::decode)
            .unwrap()
            .exportable
            .is_some()
    );
}

#[test]
fn service_keeps_only_what_exports_need() {
    let object = json!({"metadata": {"namespace": "demo", "name": "echo", "labels": {"a": "b"}},
                        "spec": {"type": "ClusterIP", "clusterIP": "10.96.0.1", "clusterIPs": ["10.96.0.1"],
                                 "selector": {"app": "echo"}, "ports": [{"port": 80}], "ipFamilies": ["IPv4"]},
                        "status": {"loadBalancer": {}}});

    let (service, _) = decode(&object, ServiceItem::decode)
        .unwrap()
        .exportable
        .unwrap();
    let kept = json!({"apiVersion": "v1", "kind": "Service", "metadata": {"namespace": "demo", "name": "echo"},
                      "spec": {"type": "ClusterIP", "selector": {"app": "echo"}, "ports": [{"port": 80}], "ipFamilies": ["IPv4"]}});
    assert_eq!(serde_json::to_value(&*service).unwrap(), kept);

    let headless =
        json!({"metadata": {"namespace": "demo", "name": "db"}, "spec": {"clusterIP": "None"}});
    let (service, _) = decode(&headless, ServiceItem::decode)
        .unwrap()
        .exportable
        .unwrap();

    assert_eq!(
        service.spec.as_ref().unwrap().cluster_ip.as_deref(),
        Some("None")
    );
}

#[test]
fn export_with_a_name_that_no_service_can_have_is_invalid() {
    let object = json!({"metadata": {"namespace": "demo", "name": "a.b"}});
    let error = decode(&object, |document| {
        ServiceExports.decode(document).map(drop)
    })
    .unwrap_err();
    assert!(
        error.starts_with("metadata.name: service name has the character"),
        "{error}"
    );
}
