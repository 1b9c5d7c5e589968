use super::*;
use crate::event::Event;
use crate::history::History;
use crate::testing::{
    ack, ack_somewhere, connect, correct_history, progress, put, put_for, refused, remove, removed,
    saw,
};

fn violations_of(events: Vec<Event>) -> Vec<String> {
    let history = History { events };
    let writes = Writes::of(&history).0;
    let observations = Observations::of(&history).0;
    violations(&writes, &observations)
        .iter()
        .map(ToString::to_string)
        .collect()
}

fn east(mut events: Vec<Event>) -> Vec<String> {
    events.insert(0, connect("east", 1));
    events.insert(1, connect("north", 2));
    violations_of(events)
}

#[test]
fn correct_history_is_accepted() {
    assert!(violations_of(correct_history().events).is_empty());
}

#[test]
fn missing_acknowledged_write_is_a_violation() {
    let lost = |saw, revision| {
        format!(
            "write 1 of demo/a of west, acknowledged at revision 5, is missing: watcher east saw {saw} at revision {revision} of server 1"
        )
    };

    assert_eq!(
        east(vec![put(1, "a"), ack(1, 5), progress("east", 5)]),
        [lost("nothing", 5)]
    );

    assert_eq!(
        east(vec![put(1, "a"), ack(1, 5), progress("east", 9)]),
        [lost("nothing", 9)]
    );
    assert!(
        east(vec![put(1, "a"), ack(1, 5), progress("east", 4)]).is_empty(),
        "revision before the write"
    );
}

#[test]
fn overwritten_write_is_a_violation() {
    let events = vec![
        put(1, "a"),
        ack(1, 5),
        put(2, "a"),
        ack(2, 8),
        saw("east", 1, "a"),
        progress("east", 8),
    ];

    assert_eq!(
        east(events),
        [
            "write 2 of demo/a of west, acknowledged at revision 8, is missing: watcher east saw write 1 at revision 8 of server 1"
        ]
    );
}

#[test]
fn unanswered_write_can_have_happened_or_not() {
    let begin = || vec![put(1, "a"), ack(1, 5), put(2, "a")];
    assert!(east([begin(), vec![saw("east", 1, "a"), progress("east", 9)]].concat()).is_empty());
    assert!(east([begin(), vec![saw("east", 2, "a"), progress("east", 9)]].concat()).is_empty());
    let removed = vec![put(1, "a"), ack(1, 5), remove(2, "a"), progress("east", 9)];
    assert!(east(removed).is_empty());
}

#[test]
fn unanswered_write_cannot_be_undone() {
    let events = vec![
        put(1, "a"),
        put(2, "a"),
        saw("east", 2, "a"),
        progress("east", 9),
        saw("north", 1, "a"),
        progress("north", 10),
    ];

    assert_eq!(
        east(events),
        [
            "demo/a of west went back: write 2 was seen at revision 9, and watcher north saw write 1 at revision 10 of server 2"
        ]
    );
}

#[test]
fn acknowledged_removal_cannot_be_undone() {
    let begin = || {
        vec![
            put(1, "a"),
            ack(1, 5),
            remove(2, "a"),
            ack_somewhere(2),
            put(3, "b"),
            ack(3, 9),
        ]
    };

    assert!(east([begin(), vec![saw("east", 1, "a"), progress("east", 8)]].concat()).is_empty());
    assert_eq!(
        east(
            [
                begin(),
                vec![
                    saw("east", 1, "a"),
                    saw("east", 3, "b"),
                    progress("east", 9)
                ]
            ]
            .concat()
        ),
        [
            "write 2 of demo/a of west, acknowledged at revision 9, is missing: watcher east saw write 1 at revision 9 of server 1"
        ]
    );
}

#[test]
fn observed_removal_cannot_be_undone() {
    let events = vec![
        put(1, "a"),
        ack(1, 5),
        remove(2, "a"),
        saw("east", 1, "a"),
        progress("east", 5),
        removed("east", "a"),
        progress("east", 7),
        saw("east", 1, "a"),
        progress("east", 8),
    ];

    assert_eq!(
        east(events),
        [
            "demo/a of west went back: write 2 was seen at revision 7, and watcher east saw write 1 at revision 8 of server 1"
        ]
    );
}

#[test]
fn export_outside_of_the_scope_looks_empty() {
    let begin = || vec![put(1, "a"), ack(1, 5), put_for(2, "a", "north"), ack(2, 8)];
    assert!(east([begin(), vec![progress("east", 8)]].concat()).is_empty());
    assert_eq!(
        east([begin(), vec![progress("north", 8)]].concat()),
        [
            "write 2 of demo/a of west, acknowledged at revision 8, is missing: watcher north saw nothing at revision 8 of server 2"
        ]
    );
}

#[test]
fn refused_write_must_not_happen() {
    assert_eq!(
        east(vec![
            put(1, "a"),
            refused(1),
            saw("east", 1, "a"),
            progress("east", 8)
        ]),
        ["write 1 of demo/a of west was refused, and watcher east saw it at revision 8"]
    );

    assert_eq!(
        east(vec![
            put(1, "a"),
            ack(1, 5),
            remove(2, "a"),
            refused(2),
            progress("east", 8)
        ]),
        [
            "write 1 of demo/a of west, acknowledged at revision 5, is missing: watcher east saw nothing at revision 8 of server 1"
        ]
    );
}

#[test]
fn write_cannot_have_an_earlier_revision() {
    let events = vec![
        put(1, "b"),
        ack(1, 9),
        put(2, "a"),
        saw("east", 2, "a"),
        progress("east", 9),
    ];

    assert!(east(events).contains(
        &"write 2 of demo/a of west was proposed when revision 9 had been acknowledged, and watcher east saw it at revision 9"
            .to_owned()
    ));
}
