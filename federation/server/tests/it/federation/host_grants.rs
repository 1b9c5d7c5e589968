//! Grants of global hosts.

use federation_api::federation as wire;
use federation_model::global_host::HostGrant;
use federation_model::testing::parse;

use super::agents::{Agent, registration};
use super::reason;
use crate::harness::Federation;

fn request(host: &str, cluster: &str, weight: u32) -> wire::GrantHostRequest {
    let grant = wire::HostGrant {
        priority: 1,
        weight: Some(weight),
    };
    wire::GrantHostRequest {
        host: host.to_owned(),
        grants: [(cluster.to_owned(), grant)].into(),
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn operator_grants_and_revokes_a_host() {
    let federation = Federation::start().await;
    let _east = Agent::start(&federation, 0, registration("east"), &[]).await;
    let mut admin = federation.admin(1);

    for (request, expected) in [
        (request("*.com", "east", 1), "bad_host"),
        (request("a b.example.com", "east", 1), "bad_host"),
        (request("example.com", "East!", 1), "bad_cluster"),
        (request("example.com", "south", 1), "unknown_cluster"),
        (request("example.com", "east", 0), "bad_grant"),
    ] {
        assert_eq!(
            reason(&admin.grant_host(request).await.unwrap_err()),
            expected
        );
    }

    let wait_for_grant = async |expected: Option<HostGrant>| {
        let host = parse("*.example.com");
        federation
            .wait_for_state(|state| {
                state
                    .clusters()
                    .all(|it| it.host_grants.get(&host) == expected.as_ref())
            })
            .await;
    };

    admin
        .grant_host(request("*.Example.com.", "east", 3))
        .await
        .unwrap();

    wait_for_grant(Some(HostGrant {
        priority: 1,
        weight: Some(3),
    }))
    .await;

    admin
        .grant_host(wire::GrantHostRequest {
            host: "*.example.com".to_owned(),
            ..Default::default()
        })
        .await
        .unwrap();

    wait_for_grant(None).await;
    federation.stop().await;
}
