//! Fetching bundles of federated trust domains: which endpoints and responses are accepted.

use federation_api::federation as wire;
use federation_api::federation::publish_request::Message as Request;
use federation_model::{Bundle, EndpointProfile, Item, ItemKey, Relationship, TrustDomain};
use federation_server::federated_bundles::{FetchError, Fetcher};
use federation_testkit::eventually;
use federation_testkit::web::WebCa;
use federation_trust::jwks::to_jwks;
use tonic::Code;

use super::partner::{MockEndpoint, MockResponse};
use crate::harness::{Federation, LONG, hello};
use crate::streams::Publisher;

fn by_web(partner: &MockEndpoint) -> Relationship {
    Relationship {
        endpoint: partner.url("/").parse().unwrap(),
        profile: EndpointProfile::HttpsWeb,
    }
}

fn by_spiffe(partner: &MockEndpoint, endpoint_id: &str) -> Relationship {
    let profile = EndpointProfile::HttpsSpiffe {
        endpoint_id: endpoint_id.parse().unwrap(),
    };
    Relationship {
        profile,
        ..by_web(partner)
    }
}

fn reason(fetched: Result<Bundle, FetchError>) -> &'static str {
    fetched.as_ref().map_or_else(FetchError::reason, |_| "ok")
}

#[tokio::test(flavor = "multi_thread")]
async fn spiffe_endpoint_is_verified_and_limited_to_its_domain() {
    let partner = MockEndpoint::start("partner.example").await;
    let domain = partner.domain.clone();
    let bundle = partner.bundle(3);
    let fetcher = Fetcher::new(None).unwrap();
    let relationship = by_spiffe(&partner, "spiffe://partner.example/spire/server");
    let fetch = async |relationship: &Relationship, endpoint_bundle: Option<&Bundle>| {
        fetcher.fetch(&domain, relationship, endpoint_bundle).await
    };
    partner.set_response(MockResponse::Json(to_jwks(&bundle)));
    assert_eq!(fetch(&relationship, Some(&bundle)).await.unwrap(), bundle);

    // The endpoint has another SPIFFE ID, is signed by another CA, or cannot be verified without a
    // bundle.
    let other = by_spiffe(&partner, "spiffe://partner.example/other");
    assert_eq!(reason(fetch(&other, Some(&bundle)).await), "unreachable");
    let forged = MockEndpoint::start("partner.example").await;
    assert_eq!(
        reason(fetch(&relationship, Some(&forged.bundle(3))).await),
        "unreachable"
    );
    assert_eq!(reason(fetch(&relationship, None).await), "no_bundle");
    // The profile `https_web` does not accept a SPIFFE certificate.
    assert_eq!(reason(fetch(&by_web(&partner), None).await), "unreachable");

    // Invalid responses.
    let other_endpoint = MockEndpoint::start("other.example").await;
    let twice = to_jwks(&bundle).replacen("\"keys\"", "\"keys\": [], \"keys\"", 1);
    for (answer, expected) in [
        (
            MockResponse::Json(to_jwks(&other_endpoint.bundle(3))),
            "not_a_bundle",
        ),
        (MockResponse::Json(twice), "not_a_bundle"),
        (MockResponse::Json("{".to_owned()), "not_a_bundle"),
        (
            MockResponse::Json("{\"keys\": [\"\u{0}\"]}".to_owned()),
            "not_a_bundle",
        ),
        (MockResponse::Megabytes(100), "too_large"),
        (MockResponse::Status("404 Not Found"), "status"),
        (MockResponse::Status("500 Internal Server Error"), "status"),
        (
            MockResponse::Redirect(partner.url("/").replace("https", "http")),
            "bad_redirect",
        ),
        (
            MockResponse::Redirect(partner.url("/").replace("https://", "https://ann:secret@")),
            "bad_redirect",
        ),
        // An endless redirect.
        (MockResponse::Redirect(partner.url("/")), "bad_redirect"),
        // A redirect to an endpoint with another identity.
        (
            MockResponse::Redirect(other_endpoint.url("/")),
            "unreachable",
        ),
    ] {
        let case = format!("{answer:?}");
        partner.set_response(answer);
        assert_eq!(
            reason(fetch(&relationship, Some(&bundle)).await),
            expected,
            "{case}"
        );
    }
    // A redirect to another endpoint with the same identity is followed.
    let moved = MockEndpoint::same_identity(&partner).await;
    moved.set_response(MockResponse::Json(to_jwks(&bundle)));
    partner.set_response(MockResponse::Redirect(moved.url("/elsewhere")));
    assert_eq!(fetch(&relationship, Some(&bundle)).await.unwrap(), bundle);
}

#[tokio::test(flavor = "multi_thread")]
async fn web_endpoint_is_verified_by_host_name() {
    let web = WebCa::generate();
    let roots = tempfile::NamedTempFile::new().unwrap();
    std::fs::write(&roots, web.pem()).unwrap();
    let domain: TrustDomain = "partner.example".parse().unwrap();
    let partner = MockEndpoint::web(&web, "localhost").await;
    let other_host = MockEndpoint::web(&web, "elsewhere").await;
    let fetcher = Fetcher::new(Some(roots.path())).unwrap();

    for served in [&partner, &other_host] {
        served.set_response(MockResponse::Json(to_jwks(&partner.bundle(1))));
    }

    assert_eq!(
        fetcher
            .fetch(&domain, &by_web(&partner), None)
            .await
            .unwrap(),
        partner.bundle(1)
    );

    assert_eq!(
        reason(fetcher.fetch(&domain, &by_web(&other_host), None).await),
        "unreachable"
    );

    partner.set_response(MockResponse::Redirect(other_host.url("/")));
    assert_eq!(
        reason(fetcher.fetch(&domain, &by_web(&partner), None).await),
        "unreachable"
    );
}

#[tokio::test(flavor = "multi_thread")]
async fn last_valid_bundle_stays_until_replaced_or_relationship_ends() {
    let federation = Federation::start().await;
    let partner = MockEndpoint::start("partner.example").await;
    partner.set_response(MockResponse::Json(to_jwks(&partner.bundle(3))));
    let mut admin = federation.admin(0);
    let request = |url: String| wire::FederateRequest {
        trust_domain: "partner.example".to_owned(),
        endpoint_url: url,
        endpoint_spiffe_id: "spiffe://partner.example/spire/server".to_owned(),
        bundle: None,
    };
    // Without a bundle the endpoint cannot be verified.
    let refused = admin.federate(request(partner.url("/"))).await.unwrap_err();
    assert_eq!(
        (refused.code(), super::reason(&refused)),
        (Code::FailedPrecondition, "no_bundle")
    );
    for (domain, reason) in [("lab", "own_trust_domain"), ("Partner", "bad_trust_domain")] {
        let request = wire::FederateRequest {
            trust_domain: domain.to_owned(),
            ..request(partner.url("/"))
        };
        assert_eq!(
            super::reason(&admin.federate(request).await.unwrap_err()),
            reason
        );
    }
    let bootstrap = wire::FederateRequest {
        bundle: Some((&partner.bundle(9)).into()),
        ..request(partner.url("/"))
    };
    admin.federate(bootstrap).await.unwrap();

    // The bundle as a cluster sees it.
    let seen = |sequence: u64, authorities: usize| {
        let key = ItemKey::Bundle(partner.domain.clone());
        let node = &federation.servers[1].node;
        move || {
            let item = node.read(|state, _| state.visible(&"east".parse().unwrap(), &key));
            let found = match item {
                Some(Item::Bundle(bundle)) => {
                    assert!(bundle.federated);
                    (bundle.sequence, bundle.authorities.len()) == (sequence, authorities)
                }
                _ => false,
            };
            std::future::ready(found)
        }
    };
    eventually(LONG, seen(3, 1)).await.unwrap();

    // An older bundle is ignored. The URL changes only to trigger a fetch at once.
    partner.set_response(MockResponse::Json(to_jwks(&Bundle {
        authorities: vec![],
        ..partner.bundle(2)
    })));
    admin
        .federate(request(partner.url("/?again")))
        .await
        .unwrap();
    let status_with_problem = async || {
        let answer = admin
            .clone()
            .relationships(wire::RelationshipsRequest {})
            .await
            .unwrap()
            .into_inner();

        let partner = answer.relationships.into_iter().next().unwrap();
        if partner.problem.contains("is not newer than 3") {
            Some(partner)
        } else {
            None
        }
    };
    let partner_status = eventually(LONG, status_with_problem).await.unwrap();
    assert_eq!(partner_status.endpoint_url, partner.url("/?again"));
    assert!(seen(3, 1)().await);
    assert!(federation.servers[0].metrics.fetch_count("stale_bundle") > 0);

    // A bundle without CAs is valid and revokes the domain.
    partner.set_response(MockResponse::Json(to_jwks(&Bundle {
        authorities: vec![],
        ..partner.bundle(4)
    })));
    admin
        .federate(request(partner.url("/?once more")))
        .await
        .unwrap();
    eventually(LONG, seen(4, 0)).await.unwrap();

    // No cluster can register a federated trust domain.
    let claim = wire::Registration {
        trust_domain: "partner.example".to_owned(),
        ..hello("east", '1')
    };
    let mut east = Publisher::open(federation.agent(0, "east")).await.unwrap();
    assert_eq!(
        east.refused(Request::Hello(claim)).await,
        "trust_domain_federated"
    );
    let end = wire::EndRelationshipRequest {
        trust_domain: "partner.example".to_owned(),
    };
    admin.end_relationship(end.clone()).await.unwrap();
    let is_removed = || {
        let bundle = federation.servers[1]
            .node
            .read(|state, _| state.bundle(&partner.domain).cloned());
        std::future::ready(bundle.is_none())
    };
    eventually(LONG, is_removed).await.unwrap();
    assert_eq!(
        super::reason(&admin.end_relationship(end).await.unwrap_err()),
        "not_federated"
    );
    federation.stop().await;
}
