use super::*;
use crate::testing;

fn key(name: &str) -> ItemKey {
    ItemKey::Cluster(name.parse().unwrap())
}

fn record(changes: &mut ChangeLog, revision: u64, names: &[&str]) {
    changes.record(
        Revision(revision),
        UnixMillis(revision),
        Applied {
            changed: names.iter().map(|name| key(name)).collect(),
            ..Applied::default()
        },
    );
}

fn after(changes: &ChangeLog, position: Position) -> Option<Vec<(u64, ItemKey)>> {
    let entry =
        |(position, change): (Position, &Change)| (position.revision().0, change.key().clone());
    Some(changes.after(position)?.map(entry).collect())
}

#[test]
fn reader_gets_each_changed_key_once() {
    let mut changes = ChangeLog::new(10, Revision(0));
    record(&mut changes, 1, &["a"]);
    record(&mut changes, 2, &["b", "c"]);
    record(&mut changes, 3, &["b"]);

    assert_eq!(
        changes.since(Revision(1)),
        Some(BTreeSet::from([&key("b"), &key("c")]))
    );
    assert_eq!(changes.since(Revision(3)), Some(BTreeSet::new()));
    assert_eq!(changes.since(Revision(9)), Some(BTreeSet::new()));
}

#[test]
fn reader_resumes_within_a_revision() {
    let mut changes = ChangeLog::new(10, Revision(0));
    record(&mut changes, 1, &["a", "b", "c"]);

    let first = changes
        .after(Position::end_of(Revision(0)))
        .unwrap()
        .next()
        .unwrap()
        .0;

    assert_eq!(
        after(&changes, first),
        Some(vec![(1, key("b")), (1, key("c"))])
    );

    record(&mut changes, 2, &["b", "a"]);
    assert_eq!(
        after(&changes, first),
        Some(vec![(1, key("c")), (2, key("b")), (2, key("a"))])
    );
}

#[test]
fn cursor_before_the_log_needs_a_snapshot() {
    let mut changes = ChangeLog::new(2, Revision(0));
    for (revision, name) in [(1, "a"), (2, "b"), (3, "c"), (4, "d")] {
        record(&mut changes, revision, &[name]);
    }

    assert_eq!(changes.since(Revision(1)), None);
    assert_eq!(
        changes.since(Revision(2)),
        Some(BTreeSet::from([&key("c"), &key("d")]))
    );
}

#[test]
fn frequent_changes_of_a_key_displace_no_others() {
    let mut changes = ChangeLog::new(2, Revision(0));
    record(&mut changes, 1, &["a"]);
    for revision in 2..100 {
        record(&mut changes, revision, &["b"]);
    }

    assert_eq!(
        after(&changes, Position::end_of(Revision(0))),
        Some(vec![(1, key("a")), (99, key("b"))])
    );
}

#[test]
fn truncated_revision_is_not_served() {
    let mut changes = ChangeLog::new(1, Revision(0));
    record(&mut changes, 1, &["a", "b"]);
    assert_eq!(changes.since(Revision(0)), None);
    assert_eq!(changes.since(Revision(1)), Some(BTreeSet::new()));
}

#[test]
fn resumed_log_equals_the_original_from_its_start() {
    let mut whole = ChangeLog::new(10, Revision(0));
    for (revision, names) in [(1, ["a", "b"]), (2, ["c", "d"]), (4, ["b", "e"])] {
        record(&mut whole, revision, &names);
    }

    for most in 0..8 {
        let written = serde_json::to_string(&whole.tail(most)).unwrap();
        let mut resumed = ChangeLog::resume(
            10,
            Revision(4),
            Some(serde_json::from_str(&written).unwrap()),
        );

        let mut whole = whole.clone();
        for changes in [&mut whole, &mut resumed] {
            record(changes, 5, &["a"]);
        }

        // The log contains a, c, d, b, e. The last three start within revision 2.
        let reaches = match most {
            0 => 4,
            1 => 4,
            2 | 3 => 2,
            4 => 1,
            _ => 0,
        };

        for cursor in 0..6 {
            let expected = if cursor >= reaches {
                Some(whole.since(Revision(cursor)).unwrap())
            } else {
                None
            };

            assert_eq!(
                resumed.since(Revision(cursor)),
                expected,
                "{most} kept, from {cursor}"
            );
        }
    }

    let nothing = ChangeLog::resume(10, Revision(4), None);
    assert_eq!(
        (nothing.since(Revision(3)), nothing.since(Revision(4))),
        (None, Some(BTreeSet::new()))
    );
}

#[test]
fn only_past_viewers_get_a_removal() {
    let names = |names: &[&str]| {
        names
            .iter()
            .map(|name| name.parse().unwrap())
            .collect::<BTreeSet<ClusterId>>()
    };

    let past_viewers = |changes: &ChangeLog| -> Vec<&str> {
        let (_, change) = changes
            .after(Position::end_of(Revision(0)))
            .unwrap()
            .next()
            .unwrap();

        ["east", "north", "south", "west"]
            .into_iter()
            .filter(|c| change.may_have_been_visible_to(&c.parse().unwrap()))
            .collect()
    };

    let scoped = |scope| {
        Arc::new(Export {
            scope,
            ..testing::export("east", "demo/echo")
        })
    };

    let key = || ItemKey::Export("demo/echo".parse().unwrap(), "east".parse().unwrap());
    let replacing = |previous_exports| Applied {
        changed: vec![key()],
        previous_exports,
        ..Applied::default()
    };

    let mut changes = ChangeLog::new(10, Revision(0));
    changes.record(Revision(1), UnixMillis(0), replacing(vec![]));
    assert!(past_viewers(&changes).is_empty());

    changes.record(
        Revision(2),
        UnixMillis(0),
        replacing(vec![scoped(ExportScope::Clusters(names(&["west"])))]),
    );
    assert_eq!(past_viewers(&changes), ["east", "west"]);

    // Earlier viewers may not have the removal yet.
    changes.record(
        Revision(3),
        UnixMillis(0),
        replacing(vec![scoped(ExportScope::Clusters(names(&["south"])))]),
    );
    assert_eq!(past_viewers(&changes), ["east", "south", "west"]);

    changes.record(
        Revision(4),
        UnixMillis(0),
        replacing(vec![scoped(ExportScope::All)]),
    );
    assert_eq!(past_viewers(&changes), ["east", "north", "south", "west"]);

    let many = (0..=MAX_NAMES)
        .map(|n| format!("c{n}").parse().unwrap())
        .collect();

    let mut changes = ChangeLog::new(10, Revision(0));
    changes.record(
        Revision(1),
        UnixMillis(0),
        replacing(vec![scoped(ExportScope::Clusters(many))]),
    );
    assert_eq!(past_viewers(&changes).len(), 4);
}
