//! Invariants: from any state, the API server reaches the desired one and needs no further writes;
//! unmanaged objects are not touched; and the order of the input does not matter.

use std::collections::{BTreeMap, BTreeSet};

use federation_model::IpFamily;
use proptest::collection::{btree_map, btree_set, vec};
use proptest::option;
use proptest::prelude::*;
use serde_json::{Value, json};

use super::fixture::{self, EndpointSpec, ExportSpec, Federation};
use crate::names::{MANAGED_BY, MANAGED_BY_VALUE, SLICE_MANAGED_BY, SLICE_MANAGED_BY_VALUE};
use crate::testing::Store;
use crate::{desired_objects, diff, unmanaged_objects};

const CLUSTERS: [&str; 3] = ["east", "south", "west"];
const SERVICES: [&str; 5] = ["demo/a", "demo/b", "demo/c", "other/a", "nowhere/a"];
const PORTS: [&str; 6] = [
    ":80/TCP",
    "http:80/TCP",
    "http:81/TCP",
    "dns:53/UDP",
    "p80:443/TCP",
    "x:80/UDP",
];
/// The last two are invalid.
const KEYS: [&str; 5] = [
    "team",
    "example.com/team",
    "app.kubernetes.io/managed-by",
    "-no",
    "no spaces",
];

fn export() -> impl Strategy<Value = ExportSpec> {
    let shape = (
        0..3usize,
        0..5usize,
        0..3u64,
        prop::bool::weighted(0.3),
        btree_set(0..6usize, 0..4),
    );

    let flags = (
        any::<bool>(),
        option::of(5..7u32),
        any::<bool>(),
        option::of(Just("PreferClose".to_owned())),
    );

    let metadata = || {
        btree_map(
            prop::sample::select(&KEYS[..]),
            prop::sample::select(&["", "a", "-"][..]),
            0..3,
        )
    };

    let scope = option::weighted(0.2, btree_set(0..3usize, 0..3));
    let own = (prop::bool::weighted(0.2), prop::bool::weighted(0.2));
    let endpoints = vec((0..4u8, any::<bool>(), any::<bool>()), 0..4);

    (
        shape,
        flags,
        (metadata(), metadata()),
        scope,
        own,
        endpoints,
    )
        .prop_map(
            |((cluster, service, age, headless, ports), flags, maps, scope, own, endpoints)| {
                let text = |map: BTreeMap<&str, &str>| {
                    map.into_iter()
                        .map(|(key, value)| (key.to_owned(), value.to_owned()))
                        .collect()
                };

                let (not_ready, affinity, local, distribution) = flags;
                ExportSpec {
                    cluster: CLUSTERS[cluster].parse().unwrap(),
                    service: SERVICES[service].parse().unwrap(),
                    age,
                    headless,
                    ports: ports
                        .into_iter()
                        .map(|port| PORTS[port].to_owned())
                        .collect(),
                    not_ready,
                    affinity,
                    local,
                    distribution,
                    families: if local {
                        [IpFamily::IPv4].into()
                    } else {
                        BTreeSet::new()
                    },
                    labels: text(maps.0),
                    annotations: text(maps.1),
                    scope: scope.map(|named| {
                        named
                            .into_iter()
                            .map(|c| CLUSTERS[c].parse().unwrap())
                            .collect()
                    }),
                    not_sent: own.0,
                    withdrawn: own.1,
                    endpoints: endpoints
                        .into_iter()
                        .map(|(last, six, not_ready)| EndpointSpec {
                            address: if six {
                                ([0xfd00, 0, 0, 0, 0, 0, 0, u16::from(last)]).into()
                            } else {
                                [if last == 3 { 127 } else { 10 }, 0, 0, last].into()
                            },
                            hostname: None,
                            zone: None,
                            not_ready,
                        })
                        .collect(),
                }
            },
        )
}

fn federation() -> impl Strategy<Value = Federation> {
    let exports = vec(export(), 0..8);
    let families = prop::sample::select(vec![
        vec![IpFamily::IPv4],
        vec![IpFamily::IPv6],
        vec![IpFamily::IPv6, IpFamily::IPv4],
    ]);

    let gateways = btree_set(
        prop::sample::select(&["10.9.0.1", "10.9.0.2", "fd00:9::1"][..]),
        0..3,
    );

    let flags = (
        prop::bool::weighted(0.1),
        prop::bool::weighted(0.1),
        prop::bool::weighted(0.2),
    );

    (exports, families, gateways, flags).prop_map(|(exports, families, gateways, flags)| {
        let services: BTreeSet<_> = exports
            .iter()
            .map(|export| export.service.clone())
            .collect();

        Federation {
            exports: unique(exports),
            families,
            gateways: Some(
                gateways
                    .into_iter()
                    .map(|text| text.parse().unwrap())
                    .collect(),
            ),
            unknown: flags.0,
            not_a_member: flags.1,
            without_vip: if flags.2 {
                services.into_iter().take(1).collect()
            } else {
                BTreeSet::new()
            },
            expired: if flags.2 {
                ["west".parse().unwrap()].into()
            } else {
                BTreeSet::new()
            },
            ..Federation::default()
        }
    })
}

/// Drops duplicate exports of a service by one cluster, and duplicate port names and numbers.
fn unique(exports: Vec<ExportSpec>) -> Vec<ExportSpec> {
    let mut seen = BTreeSet::new();

    let mut kept = Vec::new();
    for mut export in exports {
        let mut names = BTreeSet::new();
        let mut numbers = BTreeSet::new();
        export.ports.retain(|port| {
            let (name, number) = port.split_once(':').unwrap();
            names.insert(name.to_owned()) && numbers.insert(number.to_owned())
        });

        if export.ports.len() > 1 {
            export.ports.retain(|port| !port.starts_with(':'));
        }

        if seen.insert((export.cluster.clone(), export.service.clone())) {
            kept.push(export);
        }
    }

    kept
}

/// A change of an object by another client.
#[derive(Debug, Clone, Copy)]
enum Edit {
    Remove,
    SetDeletionTimestamp,
    ChangeManager,
    ChangeLabels,
    RemoveAnnotations,
    RemoveOwner,
    RemoveStatus,
    Field(&'static str),
    AddPort,
}

/// JSON pointers with values that this controller would not write.
const FIELDS: [(&str, &str); 9] = [
    ("/spec/type", "\"Headless\""),
    ("/spec/trafficDistribution", "\"Theirs\""),
    ("/spec/ports", "[]"),
    ("/spec/selector", "{\"app\":\"x\"}"),
    ("/spec/value", "\"theirs\""),
    ("/endpoints", "[]"),
    ("/spec/sessionAffinity", "\"ClientIP\""),
    ("/status/clusters", "[{\"cluster\":\"theirs\"}]"),
    (
        "/status/conditions",
        "[{\"type\":\"Ready\",\"status\":\"Unknown\"},{\"type\":\"X\",\"status\":\"True\"},7]",
    ),
];

fn edit() -> impl Strategy<Value = (usize, Edit)> {
    let kinds = prop_oneof![
        Just(Edit::Remove),
        Just(Edit::SetDeletionTimestamp),
        Just(Edit::ChangeManager),
        Just(Edit::ChangeLabels),
        Just(Edit::RemoveAnnotations),
        Just(Edit::RemoveOwner),
        Just(Edit::RemoveStatus),
        prop::sample::select(FIELDS.map(|(field, _)| field).to_vec()).prop_map(Edit::Field),
        Just(Edit::AddPort),
    ];

    (any::<prop::sample::Index>(), kinds).prop_map(|(index, edit)| (index.index(1 << 16), edit))
}

fn apply_edit(api: &mut Store, index: usize, edit: Edit) {
    let keys: Vec<String> = api
        .objects
        .keys()
        .filter(|key| !key.starts_with("Namespace"))
        .cloned()
        .collect();
    let Some(key) = keys.get(index % keys.len().max(1)) else {
        return;
    };

    if let Edit::Remove = edit {
        return api.delete(key);
    }

    api.edit(key, |value| {
        let meta = &mut value["metadata"];

        match edit {
            Edit::Remove => {}
            Edit::SetDeletionTimestamp => meta["deletionTimestamp"] = json!("2026-01-01T00:00:00Z"),
            Edit::ChangeManager => meta["labels"] = json!({MANAGED_BY: "another", "theirs": "yes"}),
            Edit::ChangeLabels => {
                meta["labels"]["team"] = json!("theirs");
                meta["labels"]["theirs"] = json!("yes");
            }
            Edit::RemoveAnnotations => meta["annotations"] = Value::Null,
            Edit::RemoveOwner => meta["ownerReferences"] = Value::Null,
            Edit::RemoveStatus => value["status"] = Value::Null,
            Edit::AddPort => {
                if let Some(ports) = value["spec"]["ports"].as_array_mut() {
                    ports.push(json!({"name": "theirs", "port": 9999, "protocol": "TCP"}));
                }
            }
            Edit::Field(field) => {
                let (_, to) = FIELDS.iter().find(|(name, _)| *name == field).unwrap();
                let (parent, leaf) = field.rsplit_once('/').unwrap();

                let applies = match field {
                    "/endpoints" => value["kind"] == "EndpointSlice",
                    "/spec/selector" => value["kind"] == "Service",
                    "/spec/value" => value["kind"] == "ClusterProperty",
                    _ => value["kind"] == "ServiceImport" || value["kind"] == "ServiceExport",
                };

                if let Some(map) = value.pointer_mut(parent).and_then(Value::as_object_mut)
                    && applies
                {
                    map.insert(leaf.to_owned(), serde_json::from_str(to).unwrap());
                }
            }
        }
    });
}

/// An API server with two namespaces and the ServiceExports of this cluster.
fn api_server(federation: &Federation) -> Store {
    let mut api = Store::default();
    for name in ["demo", "other"] {
        api.put(json!({"kind": "Namespace", "metadata": {"name": name}}));
    }

    let own = federation
        .exports
        .iter()
        .filter(|export| export.cluster.as_str() == fixture::HERE);

    for export in own.filter(|export| !export.withdrawn) {
        let service = &export.service;
        let metadata =
            json!({"name": service.name.as_str(), "namespace": service.namespace.as_str()});
        api.put(json!({"kind": "ServiceExport", "metadata": metadata}));
    }

    api
}

fn is_managed(value: &Value) -> bool {
    let labels = &value["metadata"]["labels"];
    match value["kind"].as_str() {
        Some("EndpointSlice") => labels[SLICE_MANAGED_BY] == SLICE_MANAGED_BY_VALUE,
        _ => labels[MANAGED_BY] == MANAGED_BY_VALUE,
    }
}

/// Objects that the controller must not write: unmanaged ones, apart from ServiceExports, and those
/// being deleted.
fn protected_objects(api: &Store) -> BTreeMap<String, Value> {
    let kept = api.objects.iter().filter(|(_, stored)| {
        let deleting = !stored["metadata"]["deletionTimestamp"].is_null();
        deleting || (stored["kind"] != "ServiceExport" && !is_managed(stored))
    });
    kept.map(|(key, stored)| (key.clone(), stored.clone()))
        .collect()
}

proptest! {
    #[test]
    fn controller_converges_and_keeps_unmanaged_objects(
        before in federation(),
        edits in vec(edit(), 0..6),
        after in federation(),
        collects_garbage in any::<bool>(),
    ) {
        let mut api = api_server(&before);
        api.collects_garbage = collects_garbage;
        api.reconcile(&fixture::input(&before));
        for (index, edit) in edits {
            apply_edit(&mut api, index, edit);
        }
        let protected = protected_objects(&api);
        let input = fixture::input(&after);
        api.reconcile(&input);
        if !collects_garbage {
            prop_assert_eq!(&protected_objects(&api), &protected);
        }

        let observed = api.observe();
        let desired = desired_objects(&input, &observed);
        let unmanaged: Vec<String> =
            unmanaged_objects(&desired, &observed).iter().map(ToString::to_string).collect();
        for id in desired.imports.keys() {
            let key = format!("ServiceImport {id}");
            prop_assert!(api.get(&key).is_some(), "{} is missing", key);
            prop_assert_eq!(!is_managed(api.get(&key).unwrap()), unmanaged.contains(&key));
        }
        if desired.confirmed {
            for (id, import) in observed.imports.iter().filter(|(_, import)| import.managed && !import.deleting) {
                prop_assert!(desired.imports.contains_key(id), "{} should be deleted: {:?}", id, import);
            }
        }
    }

    #[test]
    fn nothing_is_created_or_deleted_with_incomplete_information(
        before in federation(),
        after in federation(),
        complete in any::<bool>(),
    ) {
        let mut api = api_server(&before);
        api.reconcile(&fixture::input(&before));
        let objects: BTreeSet<String> = api.objects.keys().cloned().collect();
        let mut after = after;
        after.unknown |= complete;
        api.complete = complete;
        api.reconcile(&fixture::input(&after));
        let now: BTreeSet<String> = api.objects.keys().cloned().collect();
        prop_assert_eq!(now, objects);
    }

    #[test]
    fn result_does_not_depend_on_input_order(federation in federation()) {
        let mut reversed = federation.clone();
        reversed.exports.reverse();
        for export in &mut reversed.exports {
            export.endpoints.reverse();
        }
        let observed = api_server(&federation).observe();
        let one = desired_objects(&fixture::input(&federation), &observed);
        let other = desired_objects(&fixture::input(&reversed), &observed);
        prop_assert_eq!(&one, &other);
        prop_assert_eq!(diff(&one, &observed), diff(&other, &observed));
    }
}
