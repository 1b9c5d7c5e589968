#![allow(clippy::unwrap_used, reason = "a test fails by panicking")]

use std::collections::VecDeque;

use super::*;
use crate::session::fixture::{error_detail, format_resource, snapshot};

const KIND: ResourceType = ResourceType::Endpoint;

/// An Envoy that drops each response with a resource whose content is `bad`. Returns what it has applied.
fn react(session: &mut Containment, responses: Vec<DeltaDiscoveryResponse>) -> Vec<String> {
    let (mut queue, mut applied) = (VecDeque::from(responses), Vec::new());
    while let Some(response) = queue.pop_front() {
        let bodies = response.resources.iter().filter_map(|resource| resource.resource.as_ref());
        let resources: Vec<String> = bodies.map(|body| format_resource(&body.value)).collect();
        let is_valid = !resources.iter().any(|resource| resource.ends_with("=bad"));
        if is_valid {
            applied.extend(resources);
        }
        let request = DeltaDiscoveryRequest {
            type_url: response.type_url,
            response_nonce: response.nonce,
            error_detail: if is_valid { None } else { error_detail() },
            ..DeltaDiscoveryRequest::default()
        };
        queue.extend(session.on_request(request).responses);
    }
    applied.sort();
    applied
}

fn rejected(session: &Containment) -> Vec<String> {
    assert!(!session.is_narrowing());
    session.rejections().into_iter().map(|rejection| rejection.name).collect()
}

#[test]
fn rejected_resources_do_not_block_the_others_of_their_response() {
    let mut session = Containment::new(snapshot(&[(KIND, "a=1 b=bad c=1 d=1 e=bad")]));
    let request = DeltaDiscoveryRequest {
        type_url: KIND.type_url(),
        resource_names_subscribe: ["a", "b", "c", "d", "e"].map(String::from).into(),
        ..DeltaDiscoveryRequest::default()
    };
    let first = session.on_request(request).responses;
    assert_eq!(react(&mut session, first), ["a=1", "c=1", "d=1"]);
    assert_eq!(rejected(&session), ["b", "e"]);

    let change = session.on_snapshot(snapshot(&[(KIND, "a=2 b=bad c=1 d=1 e=2")]));
    assert_eq!(react(&mut session, change), ["a=2", "e=2"]);
    assert_eq!(rejected(&session), ["b"]);

    let removal = session.on_snapshot(snapshot(&[(KIND, "a=2 c=1 d=1 e=2")]));
    react(&mut session, removal);
    assert!(rejected(&session).is_empty() && session.is_accepted());
}

#[test]
fn virtual_host_is_removed_with_the_response_that_replaces_it_and_again_after_a_rejection() {
    let kind = ResourceType::VirtualHost;
    let mut session = Containment::new(snapshot(&[(kind, "old=1")]));
    let mut request = DeltaDiscoveryRequest { type_url: kind.type_url(), ..DeltaDiscoveryRequest::default() };
    let first = session.on_request(request.clone()).responses;
    react(&mut session, first);

    let [change] = session.on_snapshot(snapshot(&[(kind, "new=bad")])).try_into().unwrap();
    assert_eq!((change.resources.len(), change.removed_resources), (1, vec!["old".to_owned()]));
    (request.response_nonce, request.error_detail) = (change.nonce, error_detail());
    let [again] = session.on_request(request).responses.try_into().unwrap();
    assert_eq!((again.resources.len(), again.removed_resources), (0, vec!["old".to_owned()]));
}
