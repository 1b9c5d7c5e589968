use agent_policy::envoy_filter::EnvoyFilter;
use agent_policy::telemetry::Telemetry;
use agent_policy::{
    AuthorizationPolicy, DestinationRule, RequestAuthentication, ServiceEntry, Sidecar,
    WorkloadEntry,
};
use serde_json::json;

use super::*;
use crate::{Document, IstioGateway, Kind, PeerAuthentication, VirtualService, WorkloadGroup};

fn resource<K: Kind>(spec: &Value) -> Value {
    let api_version = K::RESOURCE.api_version("v1");
    let metadata = json!({ "namespace": "shop", "name": "a" });
    json!({ "apiVersion": api_version, "kind": K::RESOURCE.kind, "metadata": metadata, "spec": spec })
}

fn decode<K: Kind>(spec: &Value) -> Result<K, Finding> {
    crate::decode(&Document::from_value(&resource::<K>(spec)).unwrap())
}

fn statuses<K: Kind>(spec: &Value) -> Vec<String> {
    findings(&resource::<K>(spec))
        .iter()
        .map(|found| format!("{:?} {}", found.verdict, found.field))
        .collect()
}

/// Whether the decoder has a field. Its errors say which fields on the way are lists.
fn has_field<K: Kind>(path: &[&str]) -> bool {
    let nest = |value: Value, name: &&str| json!({ name.replace('*', "1"): value });
    let mut object = resource::<K>(&path.iter().rev().fold(Value::Null, nest));

    loop {
        let Err(Finding { field, message, .. }) =
            K::decode(&Document::from_value(&object).unwrap())
        else {
            return true;
        };

        if !["a list", "a sequence"]
            .iter()
            .any(|list| message == format!("invalid type: map, expected {list}"))
        {
            return !message.starts_with("unknown field");
        }

        let list = field
            .steps()
            .iter()
            .fold(&mut object, |value, step| match step {
                Step::Key(key) => &mut value[key],
                Step::Index(index) => &mut value[index],
            });
        *list = json!([list.take()]);
    }
}

/// The fields that the decoder lacks although the table passes them on, or has although the table
/// removes them.
fn mismatches<K: Kind>() -> Vec<String> {
    let mut mismatches = Vec::new();

    let mut open = vec![(Vec::new(), &KINDS[K::RESOURCE.kind])];
    while let Some((path, field)) = open.pop() {
        if has_field::<K>(&path) == field.is_always_removed() {
            mismatches.push(format!("{} {}", K::RESOURCE.kind, path.join(".")));
        }

        open.extend(
            field
                .fields
                .iter()
                .map(|(name, field)| ([path.as_slice(), &[*name]].concat(), field)),
        );
    }

    mismatches
}

#[test]
fn decoders_have_exactly_the_fields_that_are_the_same_or_differ() {
    let all = [
        mismatches::<AuthorizationPolicy>(),
        mismatches::<DestinationRule>(),
        mismatches::<EnvoyFilter>(),
        mismatches::<IstioGateway>(),
        mismatches::<PeerAuthentication>(),
        mismatches::<RequestAuthentication>(),
        mismatches::<ServiceEntry>(),
        mismatches::<Sidecar>(),
        mismatches::<Telemetry>(),
        mismatches::<VirtualService>(),
        mismatches::<WorkloadEntry>(),
        mismatches::<WorkloadGroup>(),
    ];

    assert_eq!(all.concat(), [""; 0]);
}

#[test]
fn ignored_tuning_field_keeps_the_subsets_of_a_destination_rule() {
    let rule = |outliers: Value| {
        let policy = json!({ "outlierDetection": outliers });
        let subsets = ["v1", "v2"].map(|name| json!({ "name": name, "trafficPolicy": policy }));
        json!({ "host": "web", "subsets": subsets })
    };

    let tuned = rule(json!({ "interval": "3s", "failurePercentageThreshold": 50 }));
    let decoded = decode::<DestinationRule>(&tuned).unwrap();
    assert_eq!(decoded.subsets.len(), 2);
    assert_eq!(Ok(decoded), decode(&rule(json!({ "interval": "3s" }))));

    let warnings: Vec<_> = ignored(&resource::<DestinationRule>(&tuned))
        .iter()
        .map(ToString::to_string)
        .collect();
    let expected = "spec.subsets[0].trafficPolicy.outlierDetection.failurePercentageThreshold: has no effect. \
                    Only consecutive errors eject an endpoint.";
    assert_eq!(warnings, [expected]);
}

#[test]
fn unsupported_field_is_accepted_only_with_a_value_without_effect() {
    let gateway = |bind: Value| json!({ "servers": [{ "port": { "number": 80, "protocol": "HTTP" }, "hosts": ["*"], "bind": bind }] });
    for bind in [json!(null), json!(""), json!("0.0.0.0")] {
        assert!(
            decode::<IstioGateway>(&gateway(bind.clone())).is_ok(),
            "{bind}"
        );
    }

    let local = gateway(json!("127.0.0.1"));
    let error = decode::<IstioGateway>(&local).unwrap_err().to_string();
    assert!(
        error.starts_with("spec.servers[0].bind: is not supported. A server listens"),
        "{error}"
    );

    assert_eq!(
        statuses::<IstioGateway>(&local),
        ["Unsupported spec.servers[0].bind"]
    );
}

#[test]
fn conditions_read_the_value_its_siblings_and_the_spec() {
    let spec = json!({ "hosts": ["a.svc.local", "b.local"], "port": { "number": 80, "tls": {} }, "off": false });

    for (field, condition, expected) in [
        ("hosts", r". ~ .*\.local and not . ~ .*\.svc\..*", true),
        ("hosts", r". ~ a\..* and not . ~ .*\.svc\..*", false),
        ("hosts", ". ~ local", false),
        ("hosts", "port.number ~ 80|443", true),
        ("port", ".tls and not .name and /hosts ~ b.local", true),
        ("port", "tls", false),
        ("port", "hosts !~ b.local", true),
        ("port", "missing !~ a", false),
        ("off", ". ~ false", true),
        ("missing", "not . ~ a", false),
    ] {
        let scope = Scope {
            resource: &spec,
            spec: &spec,
            parent: &spec,
            value: &spec[field],
        };

        assert_eq!(
            condition::Condition::parse(condition).unwrap().holds(scope),
            expected,
            "{field}: {condition}"
        );
    }
}

#[test]
fn findings_are_only_for_the_kinds_of_istio() {
    let entry = json!({ "address": "10.0.0.1", "network": "west", "locality": "" });
    assert_eq!(statuses::<WorkloadEntry>(&entry), ["Differs spec.network"]);
    let mut other = resource::<WorkloadEntry>(&entry);
    other["apiVersion"] = "example.com/v1".into();
    assert!(findings(&other).is_empty());
}

#[test]
fn security_policy_with_an_unsupported_field_fails_closed() {
    let target = json!({ "group": "gateway.networking.k8s.io", "kind": "Gateway", "name": "a", "namespace": "edge" });
    let policy = resource::<AuthorizationPolicy>(&json!({ "targetRefs": [target], "rules": [{}] }));
    let replacement = crate::fail_closed(&AuthorizationPolicy::RESOURCE, &policy).unwrap();
    assert_eq!(replacement["spec"], json!({}), "it allows nothing");
}
