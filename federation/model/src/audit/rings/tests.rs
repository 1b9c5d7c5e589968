use super::*;
use crate::testing::parse;

fn numbers(audit: &Audit, after: u64) -> Vec<u64> {
    audit.after(after).map(|record| record.number).collect()
}

fn record(audit: &mut Audit, change: Change) {
    audit.record(Revision(1), UnixMillis(1), Actor::Servers, change);
}

fn bundle_change(domain: &str) -> Change {
    Change::BundlePublished {
        trust_domain: parse(domain),
        sequence: 1,
    }
}

fn endpoint_change() -> Change {
    Change::EndpointsChanged {
        service: parse("demo/a"),
    }
}

#[test]
fn records_are_read_in_order_from_any_number() {
    let mut audit = Audit::default();
    for change in [
        endpoint_change(),
        Change::VipsConfigured,
        Change::ClusterRegistered,
        bundle_change("east.lab"),
    ] {
        record(&mut audit, change);
    }

    assert_eq!(numbers(&audit, 0), [1, 2, 3, 4]);
    assert_eq!(numbers(&audit, 2), [3, 4]);
    assert_eq!((numbers(&audit, 4), audit.last()), (vec![], 4));
    let before = |number| {
        audit
            .before(number)
            .map(|record| record.number)
            .collect::<Vec<_>>()
    };
    assert_eq!(
        (before(5), before(3), before(1)),
        (vec![4, 3, 2, 1], vec![2, 1], vec![])
    );
}

#[test]
fn endpoint_changes_do_not_displace_other_records() {
    let mut audit = Audit::default();
    record(&mut audit, Change::ClusterRegistered);
    for _ in 0..2 * KEPT {
        record(&mut audit, endpoint_change());
    }

    assert_eq!(audit.after(0).count(), KEPT + 1);
    assert_eq!(numbers(&audit, 0).first(), Some(&1));
}

#[test]
fn member_displaces_no_record_of_an_operator_or_of_a_trust_change() {
    let mut audit = Audit::default();
    record(
        &mut audit,
        Change::ClusterRemoved {
            cluster: parse("north"),
        },
    );
    record(&mut audit, bundle_change("south.lab"));
    for _ in 0..KEPT + TRUST_QUOTA {
        record(&mut audit, bundle_change("south.lab"));
    }
    record(&mut audit, bundle_change("east.lab"));
    let of_other_cluster = audit.last();
    for _ in 0..KEPT {
        record(
            &mut audit,
            Change::ExportAdded {
                service: parse("demo/a"),
            },
        );
    }

    let kept = numbers(&audit, 0);
    assert!(
        [1, 2, of_other_cluster]
            .iter()
            .all(|number| kept.contains(number))
    );
    assert_eq!(kept.len(), 2 + TRUST_QUOTA + KEPT);

    let stored = rmp_serde::to_vec_named(&audit).unwrap();
    assert_eq!(rmp_serde::from_slice::<Audit>(&stored).unwrap(), audit);
}

#[test]
fn ring_of_trust_changes_drops_only_old_records() {
    let mut audit = Audit::default();
    record(&mut audit, bundle_change("east.lab"));
    audit.trust = vec![audit.trust[0].clone(); KEPT].into();

    record(&mut audit, bundle_change("west.lab"));
    assert_eq!(audit.trust.len(), KEPT + 1);

    audit.record(
        Revision(2),
        UnixMillis(1 + TRUST_RETENTION_MS),
        Actor::Servers,
        bundle_change("east.lab"),
    );
    assert_eq!(audit.trust.len(), KEPT);
    assert_eq!(audit.trust.back().unwrap().number, audit.last());
}
