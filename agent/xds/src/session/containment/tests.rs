#![allow(clippy::unwrap_used, reason = "a test fails by panicking")]

use std::collections::VecDeque;

use agent_envoy_api::envoy::config::route::v3::{Route, VirtualHost};
use agent_envoy_api::google::rpc::Status;

use super::*;
use crate::resource::{Resource, Resources};
use crate::session::fixture::{error_detail, format_resource, snapshot};

const KIND: ResourceType = ResourceType::Endpoint;

/// An Envoy that drops each response with a resource whose content is `bad`. Returns what it has
/// applied.
fn react(session: &mut Containment, responses: Vec<DeltaDiscoveryResponse>) -> Vec<String> {
    let mut queue = VecDeque::from(responses);

    let mut applied = Vec::new();
    while let Some(response) = queue.pop_front() {
        let bodies = response
            .resources
            .iter()
            .filter_map(|resource| resource.resource.as_ref());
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
    session
        .rejections()
        .into_iter()
        .map(|rejection| rejection.name)
        .collect()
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
    let mut request = DeltaDiscoveryRequest {
        type_url: kind.type_url(),
        ..DeltaDiscoveryRequest::default()
    };
    let first = session.on_request(request.clone()).responses;
    react(&mut session, first);

    let [change] = session
        .on_snapshot(snapshot(&[(kind, "new=bad")]))
        .try_into()
        .unwrap();
    assert_eq!(
        (change.resources.len(), change.removed_resources),
        (1, vec!["old".to_owned()])
    );
    request.response_nonce = change.nonce;
    request.error_detail = error_detail();
    let [again] = session.on_request(request).responses.try_into().unwrap();
    assert_eq!(
        (again.resources.len(), again.removed_resources),
        (0, vec!["old".to_owned()])
    );
}

#[test]
fn route_that_changes_during_its_search_is_left_out_too() {
    let kind = ResourceType::VirtualHost;
    let with_route = |name: &str| {
        let route = |name: &str| Route {
            name: name.to_owned(),
            ..Route::default()
        };
        let host = VirtualHost {
            routes: vec![route("HTTPRoute shop/web"), route(name)],
            ..VirtualHost::default()
        };

        Arc::new(Snapshot::new([(
            kind,
            Resources::shared([("host".to_owned(), Resource::new(&host))].into()),
        )]))
    };

    // Envoy rejects each probe. It names the nonce if nothing else is wrong.
    let answer = |response: DeltaDiscoveryResponse| {
        let bodies = response
            .resources
            .iter()
            .filter_map(|resource| resource.resource.as_ref());
        let is_bad = bodies
            .into_iter()
            .any(|body| String::from_utf8_lossy(&body.value).contains("invalid"));
        let is_probe = response.type_url != kind.type_url();

        let message = if is_bad {
            "no".to_owned()
        } else {
            response.nonce.clone()
        };

        DeltaDiscoveryRequest {
            error_detail: (is_bad || is_probe).then(|| Status {
                message,
                ..Status::default()
            }),
            type_url: response.type_url,
            response_nonce: response.nonce,
            ..DeltaDiscoveryRequest::default()
        }
    };

    let mut session = Containment::new(with_route("HTTPRoute team/a, invalid 1"));
    let request = DeltaDiscoveryRequest {
        type_url: kind.type_url(),
        ..DeltaDiscoveryRequest::default()
    };
    let [first] = session.on_request(request).responses.try_into().unwrap();
    let mut queue = VecDeque::from(session.on_request(answer(first)).responses);
    queue.extend(session.on_snapshot(with_route("HTTPRoute team/a, invalid 2")));

    while let Some(response) = queue.pop_front() {
        queue.extend(session.on_request(answer(response)).responses);
    }

    let parts = Vec::from_iter(
        session
            .rejections()
            .into_iter()
            .map(|rejection| rejection.part),
    );

    assert_eq!(parts, [Some("HTTPRoute team/a".to_owned())]);
    assert!(session.is_accepted());
}
