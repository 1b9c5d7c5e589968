//! Requests and snapshots with the expected responses. `cds +a=1 -b` stands for a response that
//! adds `a` and removes `b`.

#![allow(
    clippy::unwrap_used,
    clippy::indexing_slicing,
    reason = "a test fails by panicking"
)]

use std::collections::BTreeMap;
use std::sync::Arc;

use ResourceType::{Cluster, Endpoint, Listener};
use agent_envoy_api::envoy::service::discovery::v3::{
    DeltaDiscoveryRequest, DeltaDiscoveryResponse,
};
use proptest::prelude::*;

use super::super::fixture::{error_detail, format_resource, resource, snapshot};
use super::super::{Acknowledgement, Session};
use super::Delta;
use crate::resource::{ByName, ResourceType, Resources, Snapshot};

fn format_response(response: &DeltaDiscoveryResponse) -> String {
    let kind = ResourceType::from_type_url(&response.type_url)
        .unwrap()
        .short_name();

    let added = response.resources.iter().map(|one| {
        let body = format_resource(&one.resource.as_ref().unwrap().value);
        assert_eq!(body.split('=').next(), Some(one.name.as_str()));
        format!(" +{body}")
    });

    let removed = response
        .removed_resources
        .iter()
        .map(|name| format!(" -{name}"));
    format!("{kind}{}", added.chain(removed).collect::<String>())
}

/// A stream, and the nonce of its last response.
struct Stream {
    session: Delta,
    nonce: String,
}

impl Stream {
    fn new(types: &[(ResourceType, &str)]) -> Self {
        Self {
            session: Delta::new(snapshot(types)),
            nonce: String::new(),
        }
    }

    fn send(&mut self, request: DeltaDiscoveryRequest) -> (Vec<String>, Option<Acknowledgement>) {
        let outcome = self.session.on_request(request);
        (self.lines(&outcome.responses), outcome.acknowledgement)
    }

    fn lines(&mut self, responses: &[DeltaDiscoveryResponse]) -> Vec<String> {
        if let Some(last) = responses.last() {
            self.nonce.clone_from(&last.nonce);
        }
        responses.iter().map(format_response).collect()
    }

    /// Subscribes to `a`, or unsubscribes from `-a`.
    fn subscribe(&mut self, kind: ResourceType, names: &str) -> Vec<String> {
        self.send(request(kind, names)).0
    }

    fn ack(&mut self, kind: ResourceType) -> Option<Acknowledgement> {
        let response_nonce = self.nonce.clone();
        let (responses, acknowledgement) = self.send(DeltaDiscoveryRequest {
            response_nonce,
            ..request(kind, "")
        });
        assert_eq!(responses, [""; 0], "an ACK gets no response");
        acknowledgement
    }

    fn nack(&mut self, kind: ResourceType) -> Option<Acknowledgement> {
        let response_nonce = self.nonce.clone();
        let request = DeltaDiscoveryRequest {
            response_nonce,
            error_detail: error_detail(),
            ..request(kind, "")
        };

        let (responses, acknowledgement) = self.send(request);
        assert_eq!(
            responses, [""; 0],
            "rejected resources are not sent again unchanged"
        );

        acknowledgement
    }

    fn set_snapshot(&mut self, types: &[(ResourceType, &str)]) -> Vec<String> {
        let responses = self.session.on_snapshot(snapshot(types));
        self.lines(&responses)
    }
}

fn request(kind: ResourceType, names: &str) -> DeltaDiscoveryRequest {
    let (unsubscribe, subscribe): (Vec<&str>, Vec<&str>) = names
        .split_whitespace()
        .partition(|name| name.starts_with('-'));

    DeltaDiscoveryRequest {
        type_url: kind.type_url(),
        resource_names_subscribe: subscribe.into_iter().map(str::to_owned).collect(),
        resource_names_unsubscribe: unsubscribe
            .into_iter()
            .map(|name| name[1..].to_owned())
            .collect(),
        ..DeltaDiscoveryRequest::default()
    }
}

const NO_RESPONSE: [&str; 0] = [];

#[test]
fn first_request_without_names_subscribes_to_all_clusters() {
    let mut stream = Stream::new(&[(Cluster, "a=1 b=1"), (Endpoint, "a=1")]);
    assert_eq!(stream.subscribe(Cluster, ""), ["cds +a=1 +b=1"]);
    assert_eq!(
        stream.subscribe(Cluster, ""),
        NO_RESPONSE,
        "only the first request does"
    );

    assert_eq!(
        stream.subscribe(Endpoint, ""),
        NO_RESPONSE,
        "endpoints have no wildcard by default"
    );

    assert_eq!(
        stream.set_snapshot(&[(Cluster, "a=2 b=1 c=1"), (Endpoint, "a=1")]),
        ["cds +a=2 +c=1"]
    );
    assert_eq!(
        stream.set_snapshot(&[(Cluster, "a=2"), (Endpoint, "a=1")]),
        ["cds -b -c"]
    );
}

#[test]
fn empty_wildcard_subscription_gets_a_response() {
    let mut stream = Stream::new(&[]);
    assert_eq!(stream.subscribe(Listener, ""), ["lds"]);
    assert_eq!(
        stream.subscribe(Endpoint, "a"),
        ["eds -a"],
        "a missing resource is reported as removed"
    );

    assert_eq!(
        stream.set_snapshot(&[(Endpoint, "a=1")]),
        ["eds +a=1"],
        "the subscription to it remains"
    );
    assert_eq!(stream.set_snapshot(&[(Endpoint, "a=1 b=1")]), NO_RESPONSE);
}

#[test]
fn legacy_wildcard_remains_after_names_are_added() {
    let mut stream = Stream::new(&[(Cluster, "a=1")]);
    assert_eq!(stream.subscribe(Cluster, ""), ["cds +a=1"]);
    assert_eq!(stream.subscribe(Cluster, "x"), ["cds -x"]);
    assert_eq!(stream.set_snapshot(&[(Cluster, "a=1 b=1")]), ["cds +b=1"]);
}

#[test]
fn wildcard_can_be_subscribed_and_unsubscribed() {
    let mut stream = Stream::new(&[(Cluster, "a=1 b=1")]);
    assert_eq!(stream.subscribe(Cluster, "a"), ["cds +a=1"]);
    assert_eq!(stream.subscribe(Cluster, "*"), ["cds +b=1"]);
    // The wildcard still includes `a`, so that unsubscribing from its name gets a response.
    assert_eq!(stream.subscribe(Cluster, "-a"), ["cds +a=1"]);
    assert_eq!(stream.subscribe(Cluster, "-*"), NO_RESPONSE);
    assert_eq!(stream.set_snapshot(&[(Cluster, "a=2 b=2")]), NO_RESPONSE);
}

#[test]
fn resource_is_sent_again_after_a_repeated_subscription() {
    let mut stream = Stream::new(&[(Endpoint, "a=1")]);
    assert_eq!(stream.subscribe(Endpoint, "a"), ["eds +a=1"]);
    assert_eq!(stream.subscribe(Endpoint, "a"), ["eds +a=1"]);
    assert_eq!(stream.subscribe(Endpoint, "-a"), NO_RESPONSE);
    assert_eq!(stream.set_snapshot(&[(Endpoint, "a=2")]), NO_RESPONSE);
    assert_eq!(stream.subscribe(Endpoint, "a"), ["eds +a=2"]);

    assert_eq!(
        stream.subscribe(Endpoint, "x -a"),
        ["eds -x"],
        "one request subscribes and unsubscribes"
    );
}

#[test]
fn subscription_with_a_stale_nonce_is_accepted() {
    let mut stream = Stream::new(&[(Endpoint, "a=1 b=1")]);
    assert_eq!(stream.subscribe(Endpoint, "a"), ["eds +a=1"]);
    let stale = DeltaDiscoveryRequest {
        response_nonce: "77".to_owned(),
        ..request(Endpoint, "b")
    };
    assert_eq!(stream.send(stale), (vec!["eds +b=1".to_owned()], None));
}

#[test]
fn reconnected_envoy_gets_only_outdated_resources() {
    let versions = |resources: &[(&str, &str)]| {
        resources
            .iter()
            .map(|(name, content)| {
                (
                    (*name).to_owned(),
                    resource(name, content).version.to_string(),
                )
            })
            .collect()
    };

    let mut stream = Stream::new(&[(Cluster, "a=1 b=2"), (Endpoint, "a=1 b=2")]);
    let initial_resource_versions = versions(&[("a", "1"), ("b", "1"), ("gone", "1")]);
    let first = DeltaDiscoveryRequest {
        initial_resource_versions,
        ..request(Cluster, "")
    };
    assert_eq!(stream.send(first).0, ["cds +b=2 -gone"]);

    let initial_resource_versions = versions(&[("a", "1"), ("other", "1")]);
    let first = DeltaDiscoveryRequest {
        initial_resource_versions,
        ..request(Endpoint, "a b")
    };

    assert_eq!(
        stream.send(first).0,
        ["eds +b=2"],
        "resources without a subscription are ignored"
    );

    // A replaced cluster needs its endpoints again, also if Envoy has them.
    for endpoints_first in [false, true] {
        let mut stream = Stream::new(&[(Cluster, "a=2"), (Endpoint, "a=1")]);
        let clusters = DeltaDiscoveryRequest {
            initial_resource_versions: versions(&[("a", "1")]),
            ..request(Cluster, "")
        };
        let endpoints = DeltaDiscoveryRequest {
            initial_resource_versions: versions(&[("a", "1")]),
            ..request(Endpoint, "a")
        };

        if endpoints_first {
            assert_eq!(stream.send(endpoints).0, NO_RESPONSE);
            assert_eq!(stream.send(clusters).0, ["cds +a=2", "eds +a=1"]);
        } else {
            assert_eq!(stream.send(clusters).0, ["cds +a=2"]);
            assert_eq!(stream.send(endpoints).0, ["eds +a=1"]);
        }
    }

    // Without changes there is no response.
    let mut stream = Stream::new(&[(Cluster, "a=1")]);
    let initial_resource_versions = versions(&[("a", "1")]);
    let first = DeltaDiscoveryRequest {
        initial_resource_versions,
        ..request(Cluster, "")
    };
    assert_eq!(stream.send(first).0, NO_RESPONSE);
    assert_eq!(stream.set_snapshot(&[(Cluster, "a=2")]), ["cds +a=2"]);
}

#[test]
fn response_is_acknowledged_once() {
    let mut stream = Stream::new(&[(Cluster, "a=1")]);
    stream.subscribe(Cluster, "");
    assert!(!stream.session.is_accepted());

    let version = stream
        .session
        .snapshot
        .resources(Cluster)
        .version()
        .to_string();

    assert_eq!(
        stream.ack(Cluster),
        Some(Acknowledgement::Ack {
            kind: Cluster,
            version
        })
    );
    assert!(stream.session.is_accepted());
    assert_eq!(stream.ack(Cluster), None);
}

#[test]
fn rejected_resources_are_sent_again_with_the_next_change_of_their_type() {
    let mut stream = Stream::new(&[(Cluster, "a=1 b=1"), (Listener, "l=1")]);
    stream.subscribe(Cluster, "");

    let rejected = Acknowledgement::Nack {
        kind: Cluster,
        error: "no".to_owned(),
    };
    assert_eq!(stream.nack(Cluster), Some(rejected));
    assert!(!stream.session.is_accepted());

    stream.subscribe(Listener, "");
    assert_eq!(
        stream.set_snapshot(&[(Cluster, "a=1 b=1"), (Listener, "l=2")]),
        ["lds +l=2"]
    );

    assert_eq!(
        stream.set_snapshot(&[(Cluster, "a=1 b=2"), (Listener, "l=2")]),
        ["cds +a=1 +b=2"]
    );
    assert_eq!(
        stream.set_snapshot(&[(Cluster, "a=1 b=3"), (Listener, "l=2")]),
        ["cds +b=3"]
    );
}

#[test]
fn endpoints_of_a_modified_cluster_are_sent_again() {
    let mut stream = Stream::new(&[(Cluster, "a=1 b=1"), (Endpoint, "a=1 b=1")]);
    stream.subscribe(Cluster, "");
    stream.subscribe(Endpoint, "a b");
    assert_eq!(
        stream.set_snapshot(&[(Cluster, "a=2 b=1 c=1"), (Endpoint, "a=1 b=1 c=1")]),
        ["cds +a=2 +c=1", "eds +a=1"],
        "Envoy subscribes to the endpoints of the new cluster itself"
    );
}

#[test]
fn updates_are_sent_before_removals() {
    let mut stream = Stream::new(&ResourceType::ALL.map(|kind| (kind, "x=1 y=1")));
    for kind in ResourceType::ALL {
        stream.subscribe(kind, "*");
    }

    assert_eq!(
        stream.set_snapshot(&ResourceType::ALL.map(|kind| (kind, "x=2"))),
        [
            "cds +x=2",
            "eds +x=2",
            "lds +x=2",
            "ecds +x=2",
            "rds +x=2",
            "vhds +x=2 -y",
            "sds +x=2", //
            "lds -y",
            "ecds -y",
            "rds -y",
            "cds -y",
            "eds -y",
            "sds -y",
        ]
    );
}

#[test]
fn unknown_types_and_excess_names_are_ignored() {
    let mut stream = Stream::new(&[(Endpoint, "a=1")]);
    let unknown = DeltaDiscoveryRequest {
        type_url: "type.googleapis.com/x".to_owned(),
        ..request(Endpoint, "a")
    };
    assert_eq!(stream.send(unknown).0, NO_RESPONSE);

    let many: String = (0..super::MAX_NAMES + 10)
        .map(|n| format!("n{n} "))
        .collect();
    assert_eq!(stream.subscribe(Endpoint, &many).len(), 1);
    assert_eq!(
        stream.subscribe(Endpoint, "a"),
        NO_RESPONSE,
        "the limit is reached"
    );
}

#[test]
fn equal_snapshot_causes_no_response() {
    let same: Arc<Snapshot> = snapshot(&[(Cluster, "a=1"), (Endpoint, "a=1")]);
    let mut stream = Stream {
        session: Delta::new(Arc::clone(&same)),
        nonce: String::new(),
    };
    stream.subscribe(Cluster, "");
    stream.subscribe(Endpoint, "a");
    assert!(stream.session.on_snapshot(same).is_empty());
}

/// Resources with the names `a` to `d` and the contents 0 or 1.
fn any_resources() -> impl Strategy<Value = BTreeMap<char, u8>> {
    prop::collection::btree_map(prop::char::range('a', 'd'), 0_u8..2, 0..4)
}

proptest! {
    /// A stream that knows what has changed sends the same as one that compares everything, also if
    /// it misses a version.
    #[test]
    fn known_changes_do_not_change_the_responses(
        versions in prop::collection::vec((any_resources(), any::<bool>()), 1..8),
    ) {
        let mut last = Resources::default();
        let mut streams = [(); 2].map(|()| Stream::new(&[(Cluster, ""), (Endpoint, "")]));
        for stream in &mut streams {
            stream.subscribe(Cluster, "*");
            stream.subscribe(Endpoint, "a b");
        }
        for (resources, is_missed) in versions {
            let by_name: ByName = resources
                .iter()
                .map(|(name, content)| (name.to_string(), resource(&name.to_string(), &content.to_string())))
                .collect();
            let all = Resources::shared(by_name.into());
            last.advance(&all);
            let with_changes = last.clone();
            if !is_missed {
                let [one, other] = [with_changes, all].map(|all| {
                    Arc::new(Snapshot::new([(Cluster, all.clone()), (Endpoint, all)]))
                });
                let [first, second] = &mut streams;
                let responses = first.session.on_snapshot(one);
                let expected = second.session.on_snapshot(other);
                prop_assert_eq!(first.lines(&responses), second.lines(&expected));
            }
        }
    }
}
