//! RateLimitPolicies at a sidecar.

use federation_testkit::namespace::with_connection_tracking;
use serde_json::{Value, json};

use super::gateway::Edge;
use super::{Caller, Target};
use federation_testkit::addresses::unused_address;

fn policy(limits: &Value) -> Value {
    json!({
        "apiVersion": "isthmus.dev/v1alpha1", "kind": "RateLimitPolicy",
        "metadata": { "name": "limits" }, "spec": { "limits": limits },
    })
}

#[test]
fn requests_over_the_limit_are_refused() {
    with_connection_tracking(async {
        let mut target = Target::start().await;
        let east = target.east();
        let [web, other] = [
            "spiffe://east.lab/ns/shop/sa/web",
            "spiffe://east.lab/ns/shop/sa/other",
        ]
        .map(|id| Caller::Workload(&east, id));

        let limits = json!([
            { "requests": 3, "seconds": 3600, "perClient": true, "methods": ["GET"], "paths": ["/a*"] },
            { "requests": 2, "seconds": 3600, "paths": ["/sum"] },
        ]);
        target.apply_with(&[], &[policy(&limits)]).await;

        let accepted = async |caller, request: &str| {
            let mut accepted = 0;
            while !target
                .send(caller, request)
                .await
                .starts_with("HTTP/1.1 429")
            {
                accepted += 1;
                assert!(accepted < 10, "{request} has no limit");
            }

            accepted
        };

        for caller in [web, other, Caller::Plain] {
            assert_eq!(accepted(caller, "GET /a?b").await, 3);
            assert_eq!(
                accepted(caller, "GET /ab").await,
                0,
                "the limit is for all paths together"
            );

            for request in ["POST /a", "GET /b"] {
                for _ in 0..5 {
                    assert!(target.allows(caller, request).await, "{request}");
                }
            }
        }

        assert_eq!(accepted(web, "GET /sum").await, 2);
        assert_eq!(
            accepted(other, "GET /sum").await,
            0,
            "the limit is for all clients together"
        );
    });
}

#[test]
fn agent_counts_requests_for_limits_of_several_pods() {
    with_connection_tracking(async {
        let mut target = Target::start().await;
        let east = target.east();
        let [web, other] = [
            "spiffe://east.lab/ns/shop/sa/web",
            "spiffe://east.lab/ns/shop/sa/other",
        ]
        .map(|id| Caller::Workload(&east, id));

        let limit = |scope: &str, path: &str, on_failure: &str| {
            json!({
                "requests": 2, "seconds": 60, "perClient": true, "paths": [path], "scope": scope, "onFailure": on_failure,
            })
        };

        let limits = json!([
            limit("Cluster", "/cluster", "Refuse"),
            limit("ClusterSet", "/all", "Allow"),
            limit("ClusterSet", "/strict", "Refuse"),
        ]);

        target.apply_with(&[], &[policy(&limits)]).await;

        for (caller, path) in [(web, "/cluster"), (other, "/cluster"), (web, "/all")] {
            for _ in 0..2 {
                assert!(
                    target.allows(caller, &format!("GET {path}")).await,
                    "{path}"
                );
            }

            let response = target.send(caller, &format!("GET {path}")).await;
            assert!(
                response.starts_with("HTTP/1.1 429") && response.contains("retry-after: 60"),
                "{response}"
            );
        }

        // No federation server runs.
        let response = target.send(web, "GET /strict").await;
        assert!(response.starts_with("HTTP/1.1 503"), "{response}");
        assert!(target.allows(web, "GET /").await);
    });
}

#[tokio::test(flavor = "multi_thread")]
async fn gateways_limit_the_requests_of_each_address() {
    let mut edge = Edge::start().await;
    edge.gateway.add_service("web", &[("web", "v1")]).await;

    let limits = json!([
        { "requests": 3, "seconds": 3600, "perClient": true },
        { "requests": 2, "seconds": 60, "perClient": true, "paths": ["/all"], "scope": "Cluster" },
    ]);
    edge.apply(&[policy(&limits)]).await;

    for (path, expected) in [("/all", [200, 200, 429]), ("/", [429; 3])] {
        for status in expected {
            assert_eq!(edge.get_path(path).await.status, status, "{path}");
        }
    }

    assert_eq!(
        edge.status_for(unused_address()).await,
        200,
        "another address has a limit of its own"
    );
}
