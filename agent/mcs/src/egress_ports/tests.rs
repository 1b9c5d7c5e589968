use federation_model::{Item, ServicePort, testing};
use proptest::prelude::*;

use super::*;

fn id(text: &str) -> ServicePortId {
    text.parse().unwrap()
}

fn range(text: &str) -> PortRange {
    text.parse().unwrap()
}

fn service_ports(count: usize) -> Vec<ServicePortId> {
    (0..count)
        .map(|number| id(&format!("demo/s{number}:80")))
        .collect()
}

#[test]
fn port_range_is_parsed_and_checked() {
    assert_eq!(PortRange::default().to_string(), "16000-24999");
    assert_eq!(range("16000-24999"), PortRange::default());
    assert_eq!(PortRange::default().len(), 9_000);
    assert_eq!(range("1-65535").len(), 65_535);
    assert_eq!(range("7-7").len(), 1);

    for wrong in ["", "16000", "0-7", "7-0", "8-7", "1-65536", "a-b", "1-2-3"] {
        assert!(wrong.parse::<PortRange>().is_err(), "{wrong}");
    }

    let wrong = "8-7".parse::<PortRange>().unwrap_err().to_string();
    assert_eq!(wrong, "the last port, 7, is lower than the first, 8");
}

#[test]
fn port_stays_as_long_as_its_import() {
    let mut ports = EgressPorts::new(range("16000-16003"));
    assert!(ports.assign(service_ports(3), &FederationView::default()));
    let before = ports.ports();
    assert!(!ports.assign(service_ports(3), &FederationView::default()));
    assert!(
        ports.is_complete_for(&service_ports(3).into_iter().collect::<BTreeSet<_>>())
            && !ports.is_complete_for(&service_ports(2))
    );
    assert!(
        Arc::ptr_eq(&before, &ports.ports()),
        "an unchanged assignment is not copied"
    );

    let kept = service_ports(3).split_off(1);
    assert!(ports.assign(
        kept.iter().cloned().chain([id("demo/new:80")]),
        &FederationView::default()
    ));
    for id in &kept {
        assert_eq!(ports.ports()[id], before[id]);
    }
    assert!(!ports.ports().contains_key(&id("demo/s0:80")));
}

#[test]
fn most_ports_survive_loss_of_saved_file() {
    let mut one = EgressPorts::new(PortRange::default());
    one.assign(service_ports(300), &FederationView::default());

    let mut other = EgressPorts::new(PortRange::default());
    other.assign(
        service_ports(300).split_off(100),
        &FederationView::default(),
    );

    let one = one.ports();
    let other = other.ports();
    let same = other.iter().filter(|(id, port)| one[*id] == **port).count();
    assert!(same > 190, "only {same} of 200 are the same");
}

#[test]
fn full_range_reports_unassigned_ports() {
    let mut ports = EgressPorts::new(range("16000-16001"));
    assert_eq!(ports.exhausted(), None);

    ports.assign(service_ports(9), &FederationView::default());
    assert_eq!(ports.ports().len(), 2);
    assert_eq!(
        ports.exhausted().unwrap().to_string(),
        "all 2 ports of [gateway] egress_ports = \"16000-16001\" are in use, and 7 imported ports have none: \
         demo/s2:80, demo/s3:80, demo/s4:80, demo/s5:80, demo/s6:80 and others; pods without a proxy cannot reach them: \
         enlarge the range"
    );

    let before = ports.ports();
    ports.assign(
        before.keys().take(1).cloned().chain([id("demo/late:80")]),
        &FederationView::default(),
    );
    assert_eq!(ports.exhausted(), None, "a port was released");
    assert!(ports.ports().contains_key(&id("demo/late:80")));
}

#[test]
fn adopt_takes_free_ports_in_range_once() {
    let port = |number: u16| NonZeroU16::new(number).unwrap();
    let mut ports = EgressPorts::new(range("16000-16009"));
    ports.adopt([
        (id("demo/a:80"), port(16_001)),
        (id("demo/b:80"), port(16_001)),
        (id("demo/c:80"), port(30_000)),
        (id("demo/a:80"), port(16_002)),
    ]);

    assert_eq!(
        *ports.ports(),
        BTreeMap::from([(id("demo/a:80"), port(16_001))])
    );

    ports.assign(
        [id("demo/a:80"), id("demo/b:80")],
        &FederationView::default(),
    );
    assert_eq!(ports.ports()[&id("demo/a:80")], port(16_001));
}

#[test]
fn saved_ports_are_restored() {
    let mut ports = EgressPorts::new(range("16000-16009"));
    ports.assign(
        [id("demo/a:80"), id("demo/b:443")],
        &FederationView::default(),
    );

    let text = serde_json::to_string(&ports.save()).unwrap();
    assert!(text.starts_with("{\"ports\":{\"demo/a:80\":160"), "{text}");

    let saved: SavedPorts = serde_json::from_str(&text).unwrap();
    let restored = EgressPorts::restore(range("16000-16009"), saved.clone());
    assert_eq!(restored.ports(), ports.ports());
    assert!(
        EgressPorts::restore(range("17000-17009"), saved)
            .ports()
            .is_empty()
    );

    let duplicate = r#"{"version":1,"ports":{"demo/a:80":16001,"demo/b:80":16001}}"#;
    let restored = EgressPorts::restore(
        range("16000-16009"),
        serde_json::from_str(duplicate).unwrap(),
    );

    assert_eq!(
        restored.ports().len(),
        1,
        "two imports must not share a port"
    );
}

#[test]
fn ports_in_use_are_read_from_derived_slices() {
    let yaml = "
kind: Federation
exports:
- {cluster: west, service: demo/echo, ports: ['http:80/TCP', 'other:81/TCP', 'dns:53/UDP']}
---
kind: Namespace
metadata: {name: demo}
";

    let (input, mut api) = crate::tests::fixture::setup(yaml);
    api.reconcile(&input);
    assert_eq!(ports_in_use(&api.observe()), *input.listen_ports);
    assert_eq!(ports_in_use(&ObservedObjects::default()), BTreeMap::new());
}

/// A view with an export of the ports 1 to `count` for each entry, and all imported ports.
fn exported(exports: &[(&str, String, u16)]) -> (FederationView, BTreeSet<ServicePortId>) {
    let mut view = FederationView::default();

    let mut wanted = BTreeSet::new();
    for (cluster, service, count) in exports {
        let mut export = testing::export(cluster, service);
        let numbers = (1..=*count).filter_map(NonZeroU16::new);
        export.ports = numbers
            .map(|port| ServicePort {
                port,
                ..export.ports[0].clone()
            })
            .collect();

        wanted.extend(
            export
                .ports
                .iter()
                .map(|port| id(&format!("{service}:{}", port.port))),
        );
        view.upsert(Item::Export(export.into()));
    }

    (view, wanted)
}

#[test]
fn large_exporter_leaves_ports_to_other_clusters_and_namespaces() {
    let one_namespace: fn(usize) -> String = |number| format!("big/s{number}");
    for service in [one_namespace, |number| format!("big{number}/s")] {
        let mut ports = EgressPorts::new(range("16000-16099"));
        let mut assign = |exports: &[(&str, String, u16)]| {
            let (view, wanted) = exported(exports);
            ports.assign(wanted.clone(), &view);
            assert!(!ports.assign(wanted, &view), "the result is stable");
            ports.ports()
        };

        let mut exports = vec![("east", "shop/old".to_owned(), 20)];
        let first = assign(&exports);
        exports.extend((0..40).map(|number| ("west", service(number), 128)));
        exports.push(("west", "shop/old".to_owned(), 128));
        assert_eq!(assign(&exports).len(), 100);

        exports.extend([
            ("east", "shop/new".to_owned(), 20),
            ("west", "team/new".to_owned(), 1),
        ]);

        let last = assign(&exports);
        assert!(
            first.iter().all(|(id, port)| last.get(id) == Some(port)),
            "no port of east moves"
        );
        assert!((1..=20).all(|port| last.contains_key(&id(&format!("shop/new:{port}")))));
        assert!(last.contains_key(&id("team/new:1")));
    }
}

proptest! {
    #[test]
    fn imports_have_distinct_stable_ports(
        rounds in proptest::collection::vec(proptest::collection::btree_set(0..12usize, 0..12), 1..6),
    ) {
        let range = range("100-107");
        let mut ports = EgressPorts::new(range);
        for wanted in rounds {
            let before = ports.ports();
            let wanted: BTreeSet<ServicePortId> = wanted.iter().map(|n| id(&format!("demo/s{n}:80"))).collect();
            let changed = ports.assign(wanted.iter().cloned(), &FederationView::default());
            let now = ports.ports();
            prop_assert_eq!(changed, before != now);
            let distinct: BTreeSet<_> = now.values().collect();
            prop_assert_eq!(distinct.len(), now.len());
            prop_assert_eq!(now.len(), wanted.len().min(range.len()));
            prop_assert_eq!(ports.exhausted().map_or(0, |p| p.missing), wanted.len() - now.len());
            for (id, port) in now.iter() {
                prop_assert!(wanted.contains(id) && range.contains(*port));
                prop_assert!(before.get(id).is_none_or(|was| was == port));
            }
        }
    }
}
