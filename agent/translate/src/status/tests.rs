#![allow(clippy::unwrap_used, reason = "a test fails by panicking")]

use agent_ir::{Clusterset, ImportedPort, PortEndpoints};
use agent_objects::{Document, HttpRoute, Resource};
use federation_model::AppProtocol;
use serde_json::json;

use super::*;
use crate::cluster::{MeshObjects, MeshPort, MeshService};
use crate::testing::{clusterset, translate};

const HTTP: &Resource = &HttpRoute::RESOURCE;
const GRPC: &Resource = &GrpcRoute::RESOURCE;

fn time(text: &str) -> Time {
    Time(text.parse().unwrap())
}

fn key(name: &str) -> ObjectKey {
    ObjectKey::from(name.to_owned())
}

/// Reads a route as the watch does.
fn route<K: Kind>(spec: &Value, status: &Value) -> Option<RouteObject> {
    let object =
        json!({ "metadata": { "generation": 3 }, "spec": spec, "status": { "parents": status } });
    let json = object.to_string();
    let document = Document::from_json(key("shop/a"), &json);

    RouteObject::read(
        &K::RESOURCE,
        &document,
        agent_objects::decode::<K>(&document).err().as_ref(),
    )
}

/// The Services `web` with the ports 80 and 81, and `rpc` with port 80 and the GRPCRoute
/// `shop/rpc`.
fn mesh() -> MeshObjects {
    let port = |port: u16| MeshPort {
        unready: [].into(),
        port: port.try_into().unwrap(),
        name: None,
        app: AppProtocol::Http,
        endpoints: BTreeSet::new(),
        zones: Default::default(),
    };

    let service = |ports: &[u16]| {
        let ports = ports.iter().copied().map(port).collect();
        Arc::new(MeshService {
            addresses: vec!["10.96.0.1".parse().unwrap()],
            ports,
            ..MeshService::default()
        })
    };

    let grpc = route::<GrpcRoute>(
        &json!({ "parentRefs": [parent("rpc", json!(80))] }),
        &json!([]),
    )
    .unwrap();

    MeshObjects {
        services: [
            ("shop/web".parse().unwrap(), service(&[80, 81])),
            ("shop/rpc".parse().unwrap(), service(&[80])),
        ]
        .into(),
        routes: [((GRPC, key("shop/rpc")), Arc::new(grpc))].into(),
        ..MeshObjects::default()
    }
}

/// The ServiceImport `web` with port 80.
fn federation() -> Clusterset {
    let imports = [(
        "shop/web:80".parse().unwrap(),
        ImportedPort::new(PortEndpoints::new(AppProtocol::Http, Vec::new())).into(),
    )]
    .into();

    Clusterset {
        imports,
        ..clusterset()
    }
}

fn parent(name: &str, port: Value) -> Value {
    let mut parent = json!({ "group": "", "kind": "Service", "name": name });
    if !port.is_null() {
        parent["port"] = port;
    }
    parent
}

fn entries(route: &RouteObject, existing: &[Value], now: &str) -> Vec<Value> {
    let translation = translate(&Default::default(), mesh(), federation());
    let statuses = RouteStatuses::new(&translation);
    statuses.entries(&(HTTP, key("shop/a")), route, existing, &time(now))
}

const NOON: &str = "2026-01-01T12:00:00Z";
const LATER: &str = "2026-01-01T13:00:00Z";

#[test]
fn conditions_say_what_is_wrong() {
    let web = || parent("web", json!(80));
    let import = |port: u16| json!({ "group": "multicluster.x-k8s.io", "kind": "ServiceImport", "name": "web", "port": port });
    let to = |backend: Value| json!([{ "backendRefs": [backend] }]);
    let good = to(json!({ "name": "web", "port": 81 }));
    let unsupported =
        json!([{ "sessionPersistence": {}, "backendRefs": [{ "name": "web", "port": 81 }] }]);
    let bucket = to(json!({ "kind": "Bucket", "name": "web" }));

    let mirror = json!([{ "backendRefs": [{ "name": "web", "port": 80 }], "filters": [
        { "type": "RequestMirror", "requestMirror": { "backendRef": { "name": "copy", "port": 80 } } },
    ] }]);
    let accepted = "Accepted: ";
    let resolved = "ResolvedRefs: ";

    for (parent, rules, expected) in [
        (web(), good.clone(), [accepted, resolved]),
        (import(80), to(import(80)), [accepted, resolved]),
        (
            import(81),
            good.clone(),
            [
                "NoMatchingParent: ServiceImport shop/web has no TCP port 81",
                resolved,
            ],
        ),
        (
            parent("web", json!(82)),
            good.clone(),
            [
                "NoMatchingParent: Service shop/web has no TCP port 82",
                resolved,
            ],
        ),
        (
            parent("old", Value::Null),
            good.clone(),
            [
                "NoMatchingParent: there is no Service shop/old with a TCP port",
                resolved,
            ],
        ),
        (
            parent("rpc", Value::Null),
            good.clone(),
            [
                "Conflicted: GRPCRoute shop/rpc has precedence for the same port",
                resolved,
            ],
        ),
        (
            json!({ "kind": "Service", "name": "web" }),
            good,
            [
                "UnsupportedValue: spec.parentRefs[0].group: must be \"\" if the kind is Service",
                resolved,
            ],
        ),
        (
            web(),
            unsupported,
            [
                "UnsupportedValue: spec.rules[0].sessionPersistence: is not supported",
                resolved,
            ],
        ),
        (
            web(),
            bucket,
            [
                accepted,
                "InvalidKind: kind \"Bucket\" of group \"\" is not supported",
            ],
        ),
        (
            web(),
            to(json!({ "name": "web", "port": 82 })),
            [
                accepted,
                "BackendNotFound: Service shop/web has no TCP port 82",
            ],
        ),
        (
            web(),
            mirror,
            [
                accepted,
                "BackendNotFound: there is no Service shop/copy with a TCP port",
            ],
        ),
    ] {
        let route = route::<HttpRoute>(
            &json!({ "parentRefs": [parent], "rules": rules }),
            &json!([]),
        )
        .unwrap();

        let entries = entries(&route, &[], NOON);
        assert_eq!(
            (entries.len(), &entries[0]["parentRef"]),
            (1, &parent),
            "as written"
        );
        assert_eq!(entries[0]["controllerName"], "isthmus.dev/mesh");

        let conditions = entries[0]["conditions"].as_array().unwrap();
        let text = |condition: &Value, field: &str| condition[field].as_str().unwrap().to_owned();
        let found = conditions
            .iter()
            .map(|one| text(one, "reason") + ": " + &text(one, "message"));
        assert_eq!(found.collect::<Vec<_>>(), expected, "{parent} {rules}");

        for (condition, (kind, expected)) in conditions
            .iter()
            .zip([("Accepted", accepted), ("ResolvedRefs", resolved)])
        {
            let status = if text(condition, "reason") + ": " == expected {
                "True"
            } else {
                "False"
            };

            assert_eq!(
                (text(condition, "type"), text(condition, "status")),
                (kind.into(), status.into())
            );

            assert_eq!(
                (
                    &condition["observedGeneration"],
                    &condition["lastTransitionTime"]
                ),
                (&json!(3), &json!(NOON))
            );
        }
    }
}

#[test]
fn time_changes_only_with_the_status() {
    let rules = |port: u16| json!([{ "backendRefs": [{ "name": "web", "port": port }] }]);
    let spec = |port| json!({ "parentRefs": [parent("web", Value::Null)], "rules": rules(port) });
    let written = entries(
        &route::<HttpRoute>(&spec(80), &json!([])).unwrap(),
        &[],
        NOON,
    );

    let gateway =
        json!({ "parentRef": { "name": "gateway" }, "controllerName": "example.com/gateways" });
    let read = route::<HttpRoute>(&spec(80), &json!([gateway, written[0]])).unwrap();
    assert_eq!(read.status, written, "only own entries");
    assert_eq!(
        entries(&read, &read.status, LATER),
        written,
        "nothing to write"
    );

    let changed = entries(
        &route::<HttpRoute>(&spec(82), &json!(written)).unwrap(),
        &written,
        LATER,
    );

    let times = changed[0]["conditions"]
        .as_array()
        .unwrap()
        .iter()
        .map(|one| &one["lastTransitionTime"]);
    assert_eq!(times.collect::<Vec<_>>(), [NOON, LATER]);
}

#[test]
fn route_loses_entries_for_former_parents() {
    let spec = json!({ "parentRefs": [{ "name": "gateway" }] });
    let old =
        json!([{ "parentRef": parent("web", Value::Null), "controllerName": "isthmus.dev/mesh" }]);
    let route = route::<HttpRoute>(&spec, &old).unwrap();
    assert_eq!(entries(&route, &route.status, NOON), Vec::<Value>::new());
}

#[test]
fn route_that_an_envoy_rejects_gets_a_condition_and_stays_accepted() {
    use agent_objects::source_state::{Problem, Reason, Severity, Subject};

    let translation = translate(&Default::default(), mesh(), clusterset());
    let subject = Subject::Object(HTTP, key("shop/a"));
    let rejections = Rejections::new(&[Problem::of_object(
        Severity::Error,
        Reason::RejectedByProxy,
        subject,
        "no",
    )]);
    let route = route::<HttpRoute>(
        &json!({ "parentRefs": [parent("web", json!(80))] }),
        &json!([]),
    )
    .unwrap();
    let statuses = RouteStatuses::new(&translation).with_rejections(&rejections);
    let conditions = |name| {
        let entries = statuses.entries(
            &(HTTP, key(name)),
            &route,
            &[],
            &time("2026-01-01T00:00:00Z"),
        );

        let all = entries
            .iter()
            .filter_map(|entry| entry.get("conditions")?.as_array())
            .flatten();
        Vec::from_iter(
            all.filter_map(|condition| Some(condition.get("reason")?.as_str()?.to_owned())),
        )
    };
    assert_eq!(
        conditions("shop/a"),
        ["Accepted", "ResolvedRefs", "RejectedByProxy"]
    );
    assert_eq!(conditions("shop/b"), ["Accepted", "ResolvedRefs"]);
}

#[test]
fn route_that_was_never_valid_is_not_accepted_by_the_gateways_of_this_controller() {
    let mut translation = translate(&Default::default(), mesh(), clusterset());
    let planned = crate::ingress::PlannedStatus {
        status: json!({}),
        generation: 1,
        known: json!({}),
    };

    Arc::make_mut(&mut translation.ingresses)
        .statuses
        .insert((&Gateway::RESOURCE, key("shop/edge")), planned);

    let rule =
        json!({ "matches": [{ "path": { "type": "RegularExpression", "value": "/a{1001}" } }] });
    let spec = json!({ "parentRefs": [{ "name": "edge" }, { "name": "of-another-controller" }], "rules": [rule] });
    let route = route::<HttpRoute>(&spec, &json!([])).unwrap();
    let now = time("2026-01-01T00:00:00Z");
    let entries =
        json!(RouteStatuses::new(&translation).entries(&(HTTP, key("shop/a")), &route, &[], &now));
    assert_eq!(entries.pointer("/0/parentRef/name"), Some(&json!("edge")));

    assert_eq!(
        entries.pointer("/0/conditions/0/reason"),
        Some(&json!("UnsupportedValue"))
    );
    assert_eq!(entries.get(1), None);
}
