use federation_api::convert::item::encoded;
use federation_model::{Bundle, Item};
use prost::Message as _;

use super::*;

fn bundle(domain: &str) -> Item {
    Item::Bundle(Bundle::new(domain.parse().unwrap(), vec![], 1, 1))
}

fn message(message: Message) -> wire::WatchResponse {
    wire::WatchResponse {
        message: Some(message),
    }
}

fn begin() -> wire::WatchResponse {
    message(Message::SnapshotBegin(wire::SnapshotBegin {}))
}

fn upsert(domain: &str) -> wire::WatchResponse {
    message(Message::Upsert(encoded(&bundle(domain))))
}

fn remove(domain: &str) -> wire::WatchResponse {
    message(Message::Remove((&bundle(domain).key()).into()))
}

fn end(revision: u64) -> wire::WatchResponse {
    end_of(1, revision)
}

fn end_of(incarnation: u64, revision: u64) -> wire::WatchResponse {
    message(Message::SnapshotEnd(wire::SnapshotEnd {
        revision,
        incarnation,
        timeline: 0,
    }))
}

fn progress(revision: u64) -> wire::WatchResponse {
    message(Message::Progress(wire::Progress {
        revision,
        leader_unix_millis: 5,
        catalog_age_millis: 0,
        timeline: 0,
    }))
}

/// Applies messages and returns the trust domains and revisions of the published views.
fn apply_all(
    assembler: &mut Assembler,
    messages: impl IntoIterator<Item = wire::WatchResponse>,
) -> Vec<(u64, String)> {
    let mut published = Vec::new();
    for message in messages {
        if let Step::Complete {
            view: Some(view), ..
        } = assembler.apply(message).unwrap()
        {
            let names: Vec<_> = view.bundles.keys().map(ToString::to_string).collect();
            published.push((view.revision.0, names.join(",")));
        }
    }

    published
}

fn empty() -> Assembler {
    Assembler::new(Arc::default())
}

#[test]
fn snapshot_replaces_the_whole_view() {
    let mut assembler = empty();
    assert_eq!(
        apply_all(&mut assembler, [begin(), upsert("a"), upsert("b"), end(7)]),
        [(7, "a,b".to_owned())]
    );

    assert_eq!(
        apply_all(&mut assembler, [begin(), upsert("c"), end(9)]),
        [(9, "c".to_owned())]
    );
    assert_eq!(assembler.start_stream().1, Revision(9));
}

#[test]
fn changes_are_published_at_progress() {
    let mut assembler = empty();
    apply_all(&mut assembler, [begin(), upsert("a"), end(7)]);
    assert_eq!(
        apply_all(&mut assembler, [upsert("b"), remove("a"), upsert("c")]),
        []
    );

    assert_eq!(
        apply_all(&mut assembler, [progress(9)]),
        [(9, "b,c".to_owned())]
    );
}

#[test]
fn progress_without_changes_publishes_no_view() {
    let mut assembler = empty();
    apply_all(&mut assembler, [begin(), upsert("a"), end(7)]);

    let step = assembler.apply(progress(12)).unwrap();
    let expected = Step::Complete {
        revision: Revision(12),
        leader_time: Some(UnixMillis(5)),
        view: None,
    };

    assert_eq!(step, expected);
    assert_eq!(assembler.start_stream().1, Revision(12));

    // A server that lags behind the previous one does not lower the revision.
    assembler.apply(progress(3)).unwrap();
    assert_eq!(assembler.start_stream().1, Revision(12));
}

#[test]
fn interrupted_stream_leaves_no_partial_changes() {
    let mut assembler = empty();
    apply_all(&mut assembler, [begin(), upsert("a"), end(7)]);
    apply_all(&mut assembler, [begin(), upsert("x")]);
    assert_eq!(assembler.start_stream().1, Revision(7));

    apply_all(&mut assembler, [upsert("y"), remove("a")]);
    assert_eq!(assembler.start_stream().1, Revision(7));
    assert_eq!(
        apply_all(&mut assembler, [upsert("b"), progress(8)]),
        [(8, "a,b".to_owned())]
    );
}

#[test]
fn watch_resumes_from_the_last_known_good_view() {
    let mut view = FederationView {
        revision: Revision(40),
        ..FederationView::default()
    };
    view.upsert(bundle("a"));

    let mut assembler = Assembler::new(Arc::new(view));
    assert_eq!(assembler.start_stream().1, Revision(40));
    assert_eq!(
        apply_all(&mut assembler, [upsert("b"), progress(41)]),
        [(41, "a,b".to_owned())]
    );
}

#[test]
fn snapshot_reverts_only_after_the_federation_was_recreated() {
    // Incarnation and revision of the current view and of the next snapshot, and whether that is
    // accepted.
    let cases = [
        ((1, 70), (1, 70), true),
        ((1, 70), (1, 71), true),
        ((1, 70), (1, 69), false),
        ((1, 70), (2, 3), true),
        ((2, 70), (1, 900), false),
        // Servers without incarnations.
        ((0, 70), (1, 3), true),
        ((0, 70), (0, 3), false),
        ((1, 70), (0, 3), true),
    ];

    for (current, next, accepted) in cases {
        let mut assembler = empty();
        apply_all(
            &mut assembler,
            [begin(), upsert("a"), end_of(current.0, current.1)],
        );
        apply_all(&mut assembler, [begin(), upsert("b")]);

        let step = assembler.apply(end_of(next.0, next.1));
        assert_eq!(step.is_ok(), accepted, "{current:?}, then {next:?}");

        let expected = if accepted { next } else { current };
        assert_eq!(
            assembler.start_stream(),
            (Incarnation(expected.0), Revision(expected.1)),
            "{current:?}, then {next:?}"
        );
    }
}

#[test]
fn invalid_messages_end_the_stream() {
    let error_of = |messages: Vec<wire::WatchResponse>| {
        let mut assembler = empty();
        let mut steps = messages.into_iter().map(|m| assembler.apply(m));
        steps.find_map(Result::err)
    };

    assert!(matches!(
        error_of(vec![end(1)]),
        Some(AssemblerError::Protocol(_))
    ));

    assert!(matches!(
        error_of(vec![begin(), progress(1)]),
        Some(AssemblerError::Protocol(_))
    ));
    assert!(matches!(
        error_of(vec![begin(), remove("a")]),
        Some(AssemblerError::Protocol(_))
    ));

    let mut invalid = wire::Bundle::from(&Bundle::new("a".parse().unwrap(), vec![], 1, 1));
    invalid.trust_domain = "NOT A DOMAIN".to_owned();

    let invalid = wire::Item {
        item: Some(wire::item::Item::Bundle(invalid)),
    };

    let invalid = message(Message::Upsert(invalid.encode_to_vec().into()));
    assert!(matches!(
        error_of(vec![invalid.clone()]),
        Some(AssemblerError::InvalidItem(_))
    ));
    assert!(matches!(
        error_of(vec![begin(), invalid]),
        Some(AssemblerError::InvalidItem(_))
    ));

    let truncated = message(Message::Upsert(encoded(&bundle("a")).slice(1..)));
    assert!(matches!(
        error_of(vec![begin(), truncated]),
        Some(AssemblerError::InvalidItem(_))
    ));
}

#[test]
fn message_types_of_later_versions_are_ignored() {
    let mut assembler = empty();
    let later = [
        wire::WatchResponse { message: None },
        message(Message::Upsert(Default::default())),
        message(Message::Remove(wire::ItemKey { key: None })),
    ];

    apply_all(&mut assembler, [begin(), upsert("a"), end(7)]);
    assert_eq!(apply_all(&mut assembler, later), []);
    assert_eq!(apply_all(&mut assembler, [progress(8)]), []);
}

#[test]
fn view_of_an_earlier_release_is_replaced_by_a_snapshot() {
    let resumes_at = |lacks_fields| {
        let saved = FederationView {
            revision: Revision(7),
            lacks_fields,
            ..FederationView::default()
        };
        Assembler::new(saved.into()).start_stream().1
    };
    assert_eq!([false, true].map(resumes_at), [Revision(7), Revision(0)]);
}
