//! Requests and snapshots with the expected responses. `cds a=1 b=1` stands for a response with the
//! clusters `a` and `b`.

#![allow(
    clippy::unwrap_used,
    clippy::indexing_slicing,
    reason = "a test fails by panicking"
)]

use ResourceType::{Cluster, Endpoint, Listener, Route};
use agent_envoy_api::envoy::service::discovery::v3::{DiscoveryRequest, DiscoveryResponse};

use super::super::fixture::{error_detail, format_resource, snapshot};
use super::super::{Acknowledgement, Session};
use super::Sotw;
use crate::resource::ResourceType;

const NO_RESPONSE: [&str; 0] = [];

fn format_response(response: &DiscoveryResponse) -> String {
    let kind = ResourceType::from_type_url(&response.type_url)
        .unwrap()
        .short_name();
    let all = response
        .resources
        .iter()
        .map(|body| format!(" {}", format_resource(&body.value)));
    format!("{kind}{}", all.collect::<String>())
}

/// A stream, and the nonces of the last responses by type.
struct Stream {
    session: Sotw,
    nonces: std::collections::BTreeMap<ResourceType, String>,
}

impl Stream {
    fn new(types: &[(ResourceType, &str)]) -> Self {
        Self {
            session: Sotw::new(snapshot(types)),
            nonces: Default::default(),
        }
    }

    fn send(&mut self, request: DiscoveryRequest) -> (Vec<String>, Option<Acknowledgement>) {
        let outcome = self.session.on_request(request);
        (self.lines(&outcome.responses), outcome.acknowledgement)
    }

    fn lines(&mut self, responses: &[DiscoveryResponse]) -> Vec<String> {
        for response in responses {
            self.nonces.insert(
                ResourceType::from_type_url(&response.type_url).unwrap(),
                response.nonce.clone(),
            );
        }
        responses.iter().map(format_response).collect()
    }

    fn request(&self, kind: ResourceType, names: &str) -> DiscoveryRequest {
        DiscoveryRequest {
            type_url: kind.type_url(),
            resource_names: names.split_whitespace().map(str::to_owned).collect(),
            response_nonce: self.nonces.get(&kind).cloned().unwrap_or_default(),
            ..DiscoveryRequest::default()
        }
    }

    fn subscribe(&mut self, kind: ResourceType, names: &str) -> Vec<String> {
        self.send(self.request(kind, names)).0
    }

    fn set_snapshot(&mut self, types: &[(ResourceType, &str)]) -> Vec<String> {
        let responses = self.session.on_snapshot(snapshot(types));
        self.lines(&responses)
    }
}

#[test]
fn empty_request_subscribes_to_all_clusters_until_names_are_given() {
    let mut stream = Stream::new(&[(Cluster, "a=1 b=1")]);
    assert_eq!(stream.subscribe(Cluster, ""), ["cds a=1 b=1"]);
    assert_eq!(
        stream.subscribe(Cluster, ""),
        NO_RESPONSE,
        "an ACK gets no response"
    );

    assert_eq!(
        stream.set_snapshot(&[(Cluster, "a=2 b=1")]),
        ["cds a=2 b=1"],
        "Envoy deletes missing clusters"
    );

    assert_eq!(
        stream.subscribe(Cluster, "a"),
        NO_RESPONSE,
        "Envoy has it already"
    );

    assert_eq!(
        stream.subscribe(Cluster, ""),
        NO_RESPONSE,
        "an empty list now subscribes to nothing"
    );
    assert_eq!(stream.set_snapshot(&[(Cluster, "a=3 b=1")]), NO_RESPONSE);
    assert_eq!(stream.subscribe(Cluster, "*"), ["cds a=3 b=1"]);
}

#[test]
fn subscription_to_missing_clusters_and_listeners_gets_a_response() {
    let mut stream = Stream::new(&[]);
    assert_eq!(stream.subscribe(Cluster, ""), ["cds"]);
    assert_eq!(
        stream.subscribe(Listener, "x"),
        ["lds"],
        "the response shows that the listener does not exist"
    );

    assert_eq!(stream.subscribe(Endpoint, "x"), NO_RESPONSE);
    assert_eq!(
        stream.set_snapshot(&[(Endpoint, "x=1 y=1"), (Listener, "x=1")]),
        ["eds x=1", "lds x=1"]
    );
}

#[test]
fn endpoint_responses_contain_only_outdated_resources() {
    let mut stream = Stream::new(&[(Endpoint, "a=1 b=1 c=1")]);
    assert_eq!(stream.subscribe(Endpoint, "a b"), ["eds a=1 b=1"]);
    assert_eq!(stream.subscribe(Endpoint, "a b c"), ["eds c=1"]);
    assert_eq!(
        stream.set_snapshot(&[(Endpoint, "a=1 b=2 c=1")]),
        ["eds b=2"]
    );

    assert_eq!(stream.subscribe(Endpoint, "a"), NO_RESPONSE);
    assert_eq!(
        stream.subscribe(Endpoint, "a b"),
        ["eds b=2"],
        "Envoy may have dropped it after unsubscribing"
    );

    assert_eq!(
        stream.set_snapshot(&[(Endpoint, "a=1")]),
        NO_RESPONSE,
        "a removal causes no response"
    );
    assert_eq!(stream.set_snapshot(&[(Endpoint, "a=1 b=2")]), ["eds b=2"]);
}

#[test]
fn request_with_a_stale_nonce_is_ignored() {
    let mut stream = Stream::new(&[(Endpoint, "a=1 b=1")]);
    stream.subscribe(Endpoint, "a");

    let stale = stream.request(Endpoint, "a b");
    stream.set_snapshot(&[(Endpoint, "a=2 b=1")]);
    assert_eq!(stream.send(stale), (Vec::new(), None));
    assert_eq!(
        stream.subscribe(Endpoint, "a b"),
        ["eds b=1"],
        "the next request repeats the subscription"
    );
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
        stream.send(stream.request(Cluster, "")).1,
        Some(Acknowledgement::Ack {
            kind: Cluster,
            version
        })
    );
    assert!(stream.session.is_accepted());
    assert_eq!(stream.send(stream.request(Cluster, "")), (Vec::new(), None));
}

#[test]
fn rejected_resources_are_sent_again_with_the_next_change_of_their_type() {
    let mut stream = Stream::new(&[(Endpoint, "a=1 b=1")]);
    stream.subscribe(Endpoint, "a b");

    let nack = DiscoveryRequest {
        error_detail: error_detail(),
        ..stream.request(Endpoint, "a b")
    };

    let rejected = Acknowledgement::Nack {
        kind: Endpoint,
        error: "no".to_owned(),
    };
    assert_eq!(stream.send(nack), (Vec::new(), Some(rejected)));
    assert!(!stream.session.is_accepted());

    assert_eq!(
        stream.set_snapshot(&[(Endpoint, "a=1 b=1"), (Route, "r=1")]),
        NO_RESPONSE
    );

    assert!(
        !stream.session.is_accepted(),
        "Envoy still has no usable endpoints"
    );
    assert_eq!(
        stream.set_snapshot(&[(Endpoint, "a=1 b=2")]),
        ["eds a=1 b=2"]
    );
}

#[test]
fn endpoints_of_a_modified_cluster_are_sent_again() {
    let mut stream = Stream::new(&[(Cluster, "a=1 b=1"), (Endpoint, "a=1 b=1")]);
    stream.subscribe(Cluster, "");
    stream.subscribe(Endpoint, "a b");
    assert_eq!(
        stream.set_snapshot(&[(Cluster, "a=2 b=1"), (Endpoint, "a=1 b=1")]),
        ["cds a=2 b=1", "eds a=1"]
    );
}

#[test]
fn clusters_are_deleted_after_the_routes_to_them() {
    let mut stream = Stream::new(&[(Cluster, "a=1 b=1"), (Listener, "l=1 m=1"), (Route, "r=1")]);
    stream.subscribe(Cluster, "");
    stream.subscribe(Listener, "");
    stream.subscribe(Route, "r");

    assert_eq!(
        stream.set_snapshot(&[(Cluster, "b=1 c=1"), (Listener, "l=1"), (Route, "r=2")]),
        ["cds b=1 c=1 a=1", "lds l=1", "rds r=2", "cds b=1 c=1"]
    );
    assert_eq!(
        stream.set_snapshot(&[(Cluster, "c=1"), (Listener, "l=1"), (Route, "r=3")]),
        ["rds r=3", "cds c=1"]
    );
}

#[test]
fn long_error_messages_are_truncated() {
    let mut stream = Stream::new(&[(Cluster, "a=1")]);
    stream.subscribe(Cluster, "");

    let mut nack = DiscoveryRequest {
        error_detail: error_detail(),
        ..stream.request(Cluster, "")
    };
    nack.error_detail.as_mut().unwrap().message = "ü".repeat(10_000);

    let Some(Acknowledgement::Nack { error, .. }) = stream.send(nack).1 else {
        panic!("expected a NACK")
    };

    assert_eq!(error, "ü".repeat(super::super::MAX_ERROR_BYTES / 2));
}
