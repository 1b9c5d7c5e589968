use super::*;
use std::collections::BTreeMap;

use crate::endpoint::MAX_ENDPOINTS;
use crate::export::{MAX_LOCALITIES, MAX_METADATA, MAX_NAMES, MAX_PORTS};

fn small_ranges(v4: &str) -> Command {
    let vips = VipRanges {
        v4: v4.parse().unwrap(),
        ..VipRanges::DEFAULT
    };
    Command::Configure { vips }
}

fn stored<'a>(machine: &'a Machine, exporter: &str) -> &'a Export {
    machine
        .state
        .export(&service("echo"), &cluster(exporter))
        .unwrap()
}

#[test]
fn first_seen_is_set_once_by_the_servers() {
    let mut machine = Machine {
        now: 40,
        ..Machine::with_clusters(&["east"])
    };

    let wrong_date = Export {
        first_seen: UnixMillis(1),
        ..export("east", "echo", 1)
    };
    machine.put(wrong_date.clone());
    assert_eq!(stored(&machine, "east").first_seen, UnixMillis(40));

    machine.now = 50;
    machine.put(Export {
        generation: Generation(2),
        kind: ExportKind::Headless,
        ..wrong_date
    });

    assert_eq!(stored(&machine, "east").first_seen, UnixMillis(40));
    assert_eq!(stored(&machine, "east").kind, ExportKind::Headless);

    // An export that was withdrawn starts again.
    machine.accept(remove("east", "echo", 2));
    machine.put(export("east", "echo", 3));
    assert_eq!(stored(&machine, "east").first_seen, UnixMillis(50));
}

#[test]
fn changed_export_reports_vip_before_export() {
    let mut machine = Machine::with_clusters(&["east"]);
    let both = [
        ItemKey::Vip(service("echo")),
        ItemKey::Export(service("echo"), cluster("east")),
    ];
    assert_eq!(machine.put(export("east", "echo", 1)), both);

    // The same content is no change, but its generation is stored.
    assert_eq!(machine.put(export("east", "echo", 1)), []);
    assert_eq!(machine.put(export("east", "echo", 5)), []);
    assert_eq!(stored(&machine, "east").generation, Generation(5));

    let scoped = Export {
        scope: only(&["west"]),
        ..export("east", "echo", 5)
    };
    assert_eq!(machine.put(scoped), both);
}

#[test]
fn older_generation_is_rejected() {
    let mut machine = Machine::with_clusters(&["east"]);
    machine.put(export("east", "echo", 5));

    let stale = |given| Rejection::StaleGeneration {
        service: service("echo"),
        given: Generation(given),
        present: Generation(5),
    };

    assert_eq!(machine.reject(put(1, export("east", "echo", 4))), stale(4));
    assert_eq!(machine.reject(remove("east", "echo", 4)), stale(4));
    assert_eq!(
        machine.accept(remove("east", "echo", 5)),
        [
            ItemKey::Export(service("echo"), cluster("east")),
            ItemKey::Vip(service("echo"))
        ]
    );

    // Removing a missing export is allowed.
    assert_eq!(machine.accept(remove("east", "echo", 5)), []);
}

#[test]
fn removal_keeps_other_exporters() {
    let mut machine = Machine::with_clusters(&["east", "west"]);
    machine.put(export("east", "echo", 1));
    machine.put(export("west", "echo", 1));
    machine.accept(remove("east", "echo", 1));

    let left: Vec<_> = machine
        .state
        .exports_of(&service("echo"))
        .map(|e| e.cluster.clone())
        .collect();
    assert_eq!(left, [cluster("west")]);
}

#[test]
fn vip_is_shared_by_exporters_and_never_changes() {
    let mut machine = Machine::with_clusters(&["east", "west"]);
    machine.put(export("east", "echo", 1));
    let vip = *machine.state.vip(&service("echo")).unwrap();
    assert_eq!(Some(vip), VipRanges::DEFAULT.nth(0));

    machine.put(export("west", "echo", 1));
    machine.accept(remove("east", "echo", 1));
    machine.accept(remove("west", "echo", 1));
    machine.put(export("west", "other", 1));
    assert_eq!(
        machine.state.vip(&service("other")).copied(),
        VipRanges::DEFAULT.nth(1)
    );

    machine.put(export("east", "echo", 2));
    assert_eq!(machine.state.vip(&service("echo")), Some(&vip));
}

#[test]
fn headless_service_gets_no_vip() {
    let mut machine = Machine::with_clusters(&["east"]);
    machine.put(Export {
        kind: ExportKind::Headless,
        ..export("east", "echo", 1)
    });
    assert_eq!(machine.state.vips().count(), 0);
}

#[test]
fn exhausted_vip_range_rejects_new_services() {
    let mut machine = Machine::with_clusters(&["east"]);
    machine.accept(small_ranges("10.0.0.0/30"));
    machine.put(export("east", "a", 1));
    machine.put(export("east", "b", 1));
    assert_eq!(
        machine.reject(put(1, export("east", "c", 1))),
        Rejection::VipsExhausted
    );

    // Services with a VIP and headless services are still accepted.
    machine.put(export("east", "a", 2));
    machine.put(Export {
        kind: ExportKind::Headless,
        ..export("east", "c", 1)
    });
}

#[test]
fn vip_ranges_are_fixed_after_the_first_vip() {
    let mut machine = Machine::with_clusters(&["east"]);
    machine.accept(small_ranges("10.0.0.0/16"));
    machine.accept(small_ranges("10.1.0.0/16"));
    machine.put(export("east", "a", 1));
    machine.accept(small_ranges("10.2.0.0/16"));
    machine.put(export("east", "b", 1));

    assert_eq!(
        machine.state.vip_ranges().v4,
        "10.1.0.0/16".parse().unwrap()
    );
    assert_eq!(
        machine.state.vip(&service("b")).unwrap().v4,
        "10.1.0.2".parse::<std::net::Ipv4Addr>().unwrap()
    );
}

#[test]
fn oversized_export_is_rejected() {
    type Grow = fn(&mut Export, usize);
    fn metadata(count: usize) -> BTreeMap<String, String> {
        (0..count).map(|n| (n.to_string(), String::new())).collect()
    }

    let cases: [(&str, usize, Grow); 7] = [
        ("ports", MAX_PORTS, |e, n| {
            e.ports = vec![e.ports[0].clone(); n]
        }),
        ("localities", MAX_LOCALITIES, |e, n| {
            e.localities = vec![e.localities[0].clone(); n]
        }),
        ("endpoints", MAX_ENDPOINTS, |e, n| {
            e.endpoints = vec![testing::endpoint("10.0.0.1"); n];
        }),
        ("clusters in the scope", MAX_NAMES, |e, n| {
            e.scope =
                ExportScope::Clusters((0..n).map(|c| format!("c{c}").parse().unwrap()).collect());
        }),
        ("identities", MAX_NAMES, |e, n| {
            let id = |i| format!("spiffe://east.lab/{i}").parse().unwrap();
            e.mtls = MtlsMode::EndToEnd {
                identities: (0..n).map(id).collect(),
            };
        }),
        ("exported labels", MAX_METADATA, |e, n| {
            e.labels = metadata(n)
        }),
        ("exported annotations", MAX_METADATA, |e, n| {
            e.annotations = metadata(n)
        }),
    ];

    for (what, max, grow) in cases {
        let mut machine = Machine::with_clusters(&["east"]);
        let mut export = export("east", "echo", 1);
        grow(&mut export, max + 1);

        let given = max as u64 + 1;
        let bound = max as u64;
        let want = Rejection::TooMany {
            what: what.to_owned(),
            given,
            max: bound,
        };
        assert_eq!(machine.reject(put(1, export.clone())), want);

        grow(&mut export, max);
        machine.put(export);
    }
}
