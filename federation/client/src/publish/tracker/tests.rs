mod fake_servers;
mod properties;

use std::collections::BTreeMap;

use federation_api::content_hash::ContentHash;
use federation_model::{Revision, testing};
use proptest::prelude::*;
use wire::publish_response::Message as Response;
use wire::subject::Subject;

use self::fake_servers::FakeServers;
use super::*;

fn service(name: &str) -> ServiceId {
    format!("demo/{name}").parse().unwrap()
}

/// An export whose content differs by `label`.
fn export(name: &str, label: &str) -> Export {
    let labels = BTreeMap::from([("label".to_owned(), label.to_owned())]);
    Export {
        labels,
        endpoint_list: Some(Default::default()),
        ..testing::export("east", &format!("demo/{name}"))
    }
}

fn publication(exports: &[(&str, &str)]) -> Arc<Publication> {
    Arc::new(Publication {
        registration: testing::registration("east", 1),
        bundle: Some(testing::bundle("east.lab", 1, &[])),
        exports: exports
            .iter()
            .map(|(name, label)| (service(name), Arc::new(export(name, label))))
            .collect(),
    })
}

/// A tracker with its status and clock.
struct Fixture {
    tracker: Tracker,
    status: watch::Receiver<PublishStatus>,
    now: u64,
}

impl Fixture {
    fn new(exports: &[(&str, &str)]) -> Self {
        let (sender, status) = watch::channel(PublishStatus::default());
        let mut tracker = Tracker::new(publication(exports), "test".to_owned(), sender);
        tracker.start_stream();
        Self {
            tracker,
            status,
            now: 1_000,
        }
    }

    fn next(&mut self) -> Option<Request> {
        self.now += 1;
        self.tracker
            .next_request(UnixMillis(self.now), |_| None)
            .map(|request| request.message.unwrap())
    }

    /// Sends everything to a server that has nothing. Answers only the hello and the offers, and
    /// returns the requests without the offers.
    fn send_all(&mut self) -> Vec<Request> {
        let mut sent = Vec::new();
        while let Some(request) = self.next() {
            if matches!(request, Request::Hello(_) | Request::Offer(_)) {
                let response = FakeServers::default().handle(&request);
                self.tracker.handle_response(response).unwrap();
            }
            if !matches!(request, Request::Offer(_)) {
                sent.push(request);
            }
        }

        sent
    }

    fn state(&self, name: &str) -> Option<ItemState> {
        self.status.borrow().exports.get(&service(name)).cloned()
    }
}

fn subject(request: &Request) -> (Subject, u64) {
    match request {
        Request::Hello(hello) => (Subject::Hello(hello.clone()), 0),
        Request::Bundle(bundle) => (Subject::Bundle(bundle.trust_domain.clone()), 0),
        Request::Put(put) => (
            Subject::Export(put.service.clone().unwrap()),
            put.generation,
        ),
        Request::Patch(patch) => subject(&Request::Put(patch.export.clone().unwrap())),
        Request::Remove(remove) => (
            Subject::Export(remove.service.clone().unwrap()),
            remove.generation,
        ),
        Request::SyncPoint(point) => (Subject::SyncPoint(*point), 0),
        Request::Offer(_) => panic!("responses to offers have no subject"),
    }
}

fn committed(request: &Request, revision: u64) -> wire::PublishResponse {
    let (subject, generation) = subject(request);
    let subject = Some(wire::Subject {
        subject: Some(subject),
    });

    wire::PublishResponse {
        message: Some(Response::Committed(wire::Committed {
            subject,
            generation,
            revision,
            features: vec![],
        })),
    }
}

fn refused(request: &Request, reason: &str) -> wire::PublishResponse {
    let (subject, generation) = subject(request);
    let subject = Some(wire::Subject {
        subject: Some(subject),
    });
    let reason = reason.to_owned();
    let message = "message".to_owned();

    wire::PublishResponse {
        message: Some(Response::Refused(wire::Refused {
            subject,
            generation,
            reason,
            message,
            limit: None,
            present: None,
        })),
    }
}

fn summary(requests: &[Request]) -> Vec<String> {
    let summarize = |request: &Request| match request {
        Request::Hello(_) => "hello".to_owned(),
        Request::Bundle(_) => "bundle".to_owned(),
        Request::Put(put) => format!(
            "put {} {}",
            put.service.as_ref().unwrap().name,
            put.labels["label"]
        ),
        Request::Patch(patch) => {
            format!("patch {}", patch.export.as_ref().unwrap().labels["label"])
        }
        Request::Remove(remove) => format!("remove {}", remove.service.as_ref().unwrap().name),
        Request::Offer(offer) => format!("offer {}", offer.exports.len()),
        Request::SyncPoint(_) => "sync".to_owned(),
    };

    requests.iter().map(summarize).collect()
}

#[test]
fn stream_starts_with_all_items_and_continues_with_changes() {
    let mut fixture = Fixture::new(&[("a", "1"), ("b", "1")]);
    assert_eq!(
        summary(&fixture.send_all()),
        ["hello", "bundle", "put a 1", "put b 1", "sync"]
    );

    fixture
        .tracker
        .update(publication(&[("a", "1"), ("b", "2"), ("c", "1")]));
    assert_eq!(summary(&fixture.send_all()), ["patch 2", "put c 1"]);

    fixture
        .tracker
        .update(publication(&[("a", "1"), ("c", "1")]));
    assert_eq!(summary(&fixture.send_all()), ["remove b"]);

    fixture
        .tracker
        .update(publication(&[("a", "1"), ("c", "1")]));
    assert!(fixture.send_all().is_empty());
}

#[test]
fn changes_are_patches_unless_the_server_lacks_their_base() {
    let mut fixture = Fixture::new(&[("a", "1")]);
    fixture.send_all();

    fixture.tracker.update(publication(&[("a", "2")]));
    let sent = fixture.send_all();
    assert_eq!(summary(&sent), ["patch 2"]);

    fixture
        .tracker
        .handle_response(refused(&sent[0], federation_api::UNKNOWN_BASE))
        .unwrap();
    assert_eq!(summary(&fixture.send_all()), ["put a 2"]);
    assert_eq!(fixture.state("a"), Some(ItemState::Pending));
}

#[test]
fn headless_change_names_one_address() {
    let with_readiness = |ready| {
        let mut export = export("a", "1");
        export.endpoints = (1..=9)
            .map(|host| testing::endpoint(&format!("10.0.0.{host}")))
            .collect();
        export.endpoints[4].ready = ready;

        let mut publication = publication(&[]);
        Arc::make_mut(&mut publication)
            .exports
            .insert(service("a"), Arc::new(export));
        publication
    };

    let mut fixture = Fixture::new(&[]);
    fixture.send_all();
    fixture.tracker.update(with_readiness(true));
    fixture.send_all();

    fixture.tracker.update(with_readiness(false));
    let Some(Request::Patch(patch)) = fixture.next() else {
        panic!("expected a patch")
    };
    assert_eq!(patch.export.unwrap().endpoints.len(), 1);
}

#[test]
fn offers_avoid_sending_unchanged_exports() {
    let mut fixture = Fixture::new(&[("a", "1"), ("b", "1"), ("c", "1")]);
    let mut servers = FakeServers::default();
    servers
        .exports
        .insert("a".to_owned(), (9_000, "1".to_owned()));
    servers
        .exports
        .insert("b".to_owned(), (9_500, "2".to_owned()));
    let mut sent = Vec::new();
    while let Some(request) = fixture.next() {
        fixture
            .tracker
            .handle_response(servers.handle(&request))
            .unwrap();
        sent.push(request);
    }
    assert_eq!(
        summary(&sent),
        ["hello", "offer 3", "bundle", "put b 1", "put c 1", "sync"]
    );
    // The generations are above those on the servers, so no export is rejected as stale.
    assert!(servers.exports.values().all(|(_, label)| label == "1"));
    let committed = ItemState::Committed {
        generation: Generation(9_000),
        revision: Revision(2),
    };
    assert_eq!(fixture.state("a"), Some(committed));
    assert!(
        fixture
            .status
            .borrow()
            .exports
            .values()
            .all(|s| matches!(s, ItemState::Committed { .. }))
    );

    // An export that changes after its offer is sent with its new content.
    fixture.tracker.start_stream();
    let hello = fixture.next().unwrap();
    fixture
        .tracker
        .handle_response(servers.handle(&hello))
        .unwrap();
    let offer = fixture.next().unwrap();
    fixture
        .tracker
        .update(publication(&[("a", "3"), ("b", "1"), ("c", "1")]));
    fixture
        .tracker
        .handle_response(servers.handle(&offer))
        .unwrap();
    assert_eq!(summary(&fixture.send_all()), ["put a 3", "bundle", "sync"]);
}

#[test]
fn offers_contain_at_most_256_exports() {
    let names: Vec<String> = (0..600).map(|n| format!("s{n}")).collect();
    let pairs: Vec<_> = names.iter().map(|name| (name.as_str(), "1")).collect();
    let mut fixture = Fixture::new(&pairs);
    let mut servers = FakeServers::default();

    let hello = fixture.next().unwrap();
    fixture
        .tracker
        .handle_response(servers.handle(&hello))
        .unwrap();

    let offers = Vec::from_iter(std::iter::from_fn(|| fixture.next()));
    assert_eq!(summary(&offers), ["offer 256", "offer 256", "offer 88"]);

    for offer in &offers {
        fixture
            .tracker
            .handle_response(servers.handle(offer))
            .unwrap();
    }

    let rest = summary(&fixture.send_all());
    assert_eq!(
        (rest.len(), rest[0].as_str(), rest[601].as_str()),
        (602, "bundle", "sync")
    );
}

#[test]
fn slow_server_receives_only_the_latest_state() {
    let mut fixture = Fixture::new(&[]);
    fixture.send_all();

    for label in ["1", "2", "3"] {
        fixture
            .tracker
            .update(publication(&[("a", label), ("b", label)]));
    }

    fixture.tracker.update(publication(&[("a", "3")]));
    assert_eq!(summary(&fixture.send_all()), ["put a 3", "remove b"]);
}

#[test]
fn responses_to_outdated_items_are_ignored() {
    let mut fixture = Fixture::new(&[("a", "1")]);
    let first = fixture.send_all();
    assert_eq!(fixture.tracker.unanswered(), 3);

    fixture.tracker.update(publication(&[("a", "2")]));
    let second = fixture.send_all();

    for request in &first {
        fixture
            .tracker
            .handle_response(committed(request, 7))
            .unwrap();
    }

    assert_eq!(
        fixture.state("a"),
        Some(ItemState::Pending),
        "the response belongs to the previous export"
    );

    assert_eq!(fixture.status.borrow().synced, Some(Revision(7)));
    assert!(matches!(
        fixture.status.borrow().bundle,
        Some(ItemState::Committed { .. })
    ));

    fixture
        .tracker
        .handle_response(committed(&second[0], 8))
        .unwrap();

    let generation = Generation(subject(&second[0]).1);
    assert_eq!(
        fixture.state("a"),
        Some(ItemState::Committed {
            generation,
            revision: Revision(8)
        })
    );
    assert!(generation.0 > subject(&first[2]).1);
    assert_eq!(fixture.tracker.unanswered(), 0);
}

#[test]
fn withdrawn_export_is_listed_until_committed() {
    let mut fixture = Fixture::new(&[("a", "1")]);
    fixture.send_all();
    fixture.tracker.update(publication(&[]));
    assert_eq!(fixture.state("a"), Some(ItemState::Pending));

    let sent = fixture.send_all();
    fixture
        .tracker
        .handle_response(committed(&sent[0], 9))
        .unwrap();
    assert_eq!(fixture.state("a"), None);
}

#[test]
fn new_stream_keeps_generations_and_omits_withdrawn_exports() {
    let mut fixture = Fixture::new(&[("a", "1"), ("b", "1")]);
    let first = fixture.send_all();
    fixture.tracker.update(publication(&[("a", "1")]));
    fixture.tracker.start_stream();

    let again = fixture.send_all();
    assert_eq!(summary(&again), ["hello", "bundle", "put a 1", "sync"]);
    assert_eq!(subject(&again[2]), subject(&first[2]));
    assert_eq!(fixture.state("b"), None);
    assert_eq!(fixture.tracker.unanswered(), 3);
}

#[test]
fn rejected_export_is_retried_with_the_same_generation() {
    let mut fixture = Fixture::new(&[("a", "1")]);
    let sent = fixture.send_all();
    fixture
        .tracker
        .handle_response(refused(&sent[2], "too_many"))
        .unwrap();

    assert!(
        matches!(fixture.state("a"), Some(ItemState::Refused { reason, .. }) if reason == "too_many")
    );
    assert!(fixture.tracker.has_rejected() && !fixture.tracker.has_queued());

    fixture.tracker.retry_rejected();
    assert_eq!(
        subject(&fixture.next().unwrap()),
        subject(&sent[2]),
        "the same generation"
    );
    assert!(!fixture.tracker.has_rejected());
}

#[test]
fn stale_generation_is_replaced_by_a_higher_one() {
    let mut fixture = Fixture::new(&[("a", "1")]);
    let sent = fixture.send_all();
    fixture
        .tracker
        .handle_response(refused(&sent[2], "stale_generation"))
        .unwrap();
    fixture.tracker.retry_rejected();

    let again = fixture
        .tracker
        .next_request(UnixMillis(5), |_| Some(Generation(1_000_000)))
        .unwrap();
    assert_eq!(subject(&again.message.unwrap()).1, 1_000_001);
}

#[test]
fn rejected_registration_ends_the_stream() {
    let mut fixture = Fixture::new(&[]);
    let hello = fixture.next().unwrap();
    let error = fixture
        .tracker
        .handle_response(refused(&hello, "held_by_another"))
        .unwrap_err();

    assert_eq!(error.reason, "held_by_another");
    assert!(matches!(
        &fixture.status.borrow().registration,
        ItemState::Refused { .. }
    ));
}

#[test]
fn invalid_responses_are_ignored() {
    let mut fixture = Fixture::new(&[("a", "1")]);
    let before = fixture.status.borrow().clone();
    let unknown = wire::ServiceId {
        namespace: "UPPER".to_owned(),
        name: String::new(),
    };

    let subjects = [
        None,
        Some(Subject::Export(unknown)),
        Some(Subject::Export((&service("z")).into())),
    ];

    for subject in subjects {
        let subject = Some(wire::Subject { subject });
        let committed = wire::Committed {
            subject,
            generation: 1,
            revision: 1,
            features: vec![7],
        };

        fixture
            .tracker
            .handle_response(wire::PublishResponse {
                message: Some(Response::Committed(committed)),
            })
            .unwrap();
    }

    fixture
        .tracker
        .handle_response(wire::PublishResponse { message: None })
        .unwrap();
    assert_eq!(*fixture.status.borrow(), before);
}

#[test]
fn export_that_a_later_catalog_lacks_is_sent_again() {
    let mut fixture = Fixture::new(&[("web", "a")]);
    for request in fixture.send_all().iter().skip(1) {
        fixture
            .tracker
            .handle_response(committed(request, 5))
            .unwrap();
    }

    let mut view = federation_model::FederationView {
        revision: Revision(4),
        ..Default::default()
    };
    fixture.tracker.repair(&view);
    assert_eq!(fixture.next(), None);

    view.revision = Revision(6);
    fixture.tracker.repair(&view);
    assert!(matches!(fixture.next(), Some(Request::Put(put)) if put.generation == fixture.now));
}
