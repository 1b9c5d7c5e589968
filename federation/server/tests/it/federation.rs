//! The gRPC services of three servers over TLS.

mod agents;
mod backup;
mod bundle_endpoint;
mod connections;
mod declaration;
mod demand;
mod drains;
mod endpoint_lists;
mod federated_bundles;
mod host_grants;
mod limits;
mod membership;
mod owners;
mod partner;
mod publish;
mod releases;
mod request_counts;
mod revocation;
mod trust_domains;
mod watch;

use federation_api::federation as wire;
use federation_api::federation::admin_client::AdminClient;
use federation_api::federation::publish_request::Message as Request;
use federation_model::{FederationView, Revision};
use federation_server::Config;
use federation_server::config::VipConfig;
use federation_testkit::eventually;
use federation_trust::{DomainCa, JoinTokenText, PrivateKey, SharedIdentity, infra};
use tonic::{Code, Status};

use crate::harness::{self, Federation, LONG, export, hello, identity_from, join_request, service};
use crate::streams::{Publisher, Watcher};

fn reason(status: &Status) -> &str {
    status
        .metadata()
        .get("isthmus-reason")
        .map_or("", |value| value.to_str().unwrap())
}

#[tokio::test(flavor = "multi_thread")]
async fn token_admits_one_key_and_refusals_have_reasons() {
    let federation = Federation::start().await;
    let token = federation.token("east").await;
    let key = PrivateKey::generate().unwrap();
    let follower = federation.follower().await;
    let mut client = federation.anonymous(follower);

    let answer = client
        .join(join_request(&token, "east", &key))
        .await
        .unwrap()
        .into_inner();
    assert_eq!(
        (answer.clusterset.as_str(), answer.servers.len()),
        ("lab", 3)
    );
    let identity = identity_from(&answer, &key);
    assert_eq!(identity.id().to_string(), "spiffe://lab/isthmus/agent/east");
    // The response may have been lost, so any server accepts the same key again.
    let again = federation
        .anonymous(federation.leader().await)
        .join(join_request(&token, "east", &key))
        .await;
    assert!(again.is_ok());
    let renewed = renew(&federation, &identity).await;
    assert_eq!(renewed.unwrap().chain.len(), 2);

    let other = PrivateKey::generate().unwrap();
    let west = federation.token("west").await;
    let forged = JoinTokenText::generate("east".parse().unwrap(), federation.ca.fingerprint());
    let mut bad_csr = join_request(&west, "west", &other);
    bad_csr.csr.truncate(40);
    let mut bad_secret = join_request(&west, "west", &other);
    bad_secret.token_secret = "short".to_owned();
    let cases = [
        (
            join_request(&token, "east", &other),
            Code::PermissionDenied,
            "token_used",
        ),
        (
            join_request(&west, "south", &other),
            Code::PermissionDenied,
            "token_for_another",
        ),
        (
            join_request(&forged, "east", &other),
            Code::PermissionDenied,
            "unknown_token",
        ),
        (
            join_request(&west, "West!", &other),
            Code::InvalidArgument,
            "bad_cluster",
        ),
        (bad_csr, Code::InvalidArgument, "bad_csr"),
        (bad_secret, Code::InvalidArgument, "bad_token"),
    ];
    for (request, code, expected) in cases {
        let refusal = client.join(request).await.unwrap_err();
        assert_eq!(
            (refusal.code(), reason(&refusal)),
            (code, expected),
            "{refusal}"
        );
    }
    assert_eq!(
        federation.servers[follower]
            .metrics
            .refusal_count("token_used"),
        1
    );
    federation.stop().await;
}

async fn renew(
    federation: &Federation,
    identity: &federation_trust::Identity,
) -> Result<wire::RenewResponse, Status> {
    let channel = federation.channel(0, Some(SharedIdentity::new(identity.clone())));
    let mut client = federation_api::federation::federation_client::FederationClient::new(channel);
    let csr = PrivateKey::generate().unwrap().csr().unwrap().0;
    client
        .renew(wire::RenewRequest {
            csr,
            ..Default::default()
        })
        .await
        .map(tonic::Response::into_inner)
}

#[tokio::test(flavor = "multi_thread")]
async fn role_comes_from_the_certificate() {
    let federation = Federation::start().await;
    let agent = infra::agent_id(&federation.clusterset, &"east".parse().unwrap());
    let mut as_admin = AdminClient::new(federation.channel(0, Some(federation.identity(&agent))));
    let refusal = as_admin.status(wire::StatusRequest {}).await.unwrap_err();
    assert_eq!(
        (refusal.code(), reason(&refusal)),
        (Code::PermissionDenied, "not_an_admin")
    );
    let mut anonymous = AdminClient::new(federation.channel(0, None));
    let refusal = anonymous
        .members(wire::MembersRequest {})
        .await
        .unwrap_err();
    assert_eq!(
        (refusal.code(), reason(&refusal)),
        (Code::Unauthenticated, "no_certificate")
    );

    let admin = infra::admin_id(&federation.clusterset, "ana").unwrap();
    let operator = federation.identity(&admin);
    let mut as_agent = federation_api::federation::federation_client::FederationClient::new(
        federation.channel(0, Some(operator)),
    );
    let refusal = as_agent
        .watch(wire::WatchRequest::default())
        .await
        .unwrap_err();
    assert_eq!(
        (refusal.code(), reason(&refusal)),
        (Code::PermissionDenied, "not_an_agent")
    );
    let refusal = Publisher::open(federation.anonymous(0))
        .await
        .err()
        .unwrap();
    assert_eq!(
        (refusal.code(), reason(&refusal)),
        (Code::Unauthenticated, "no_certificate")
    );
    assert_eq!(
        federation.servers[0].metrics.refusal_count("not_an_admin"),
        1
    );

    // A certificate with the right name from another CA fails in the handshake.
    let outdated = DomainCa::create(&federation.clusterset, harness::lifetime()).unwrap();
    let key = PrivateKey::generate().unwrap();
    let csr = federation_trust::csr::verify_csr(&key.csr().unwrap().0).unwrap();
    let chain = outdated.issue(&csr, &agent, harness::lifetime()).unwrap();
    let forged = SharedIdentity::new(federation_trust::Identity::new(chain, &key).unwrap());
    let refusal = AdminClient::new(federation.channel(0, Some(forged)))
        .status(wire::StatusRequest {})
        .await;
    // In TLS 1.3 the client finishes the handshake before it is refused, and sees the error in its
    // first call.
    let refusal = refusal.unwrap_err();
    assert!(
        [Code::Unavailable, Code::Cancelled, Code::Unknown].contains(&refusal.code()),
        "{refusal}"
    );
    federation.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn operators_can_read_status_members_and_catalog() {
    let federation = Federation::start().await;
    let follower = federation.follower().await;
    let mut east = Publisher::open(federation.agent(follower, "east"))
        .await
        .unwrap();
    east.commit(Request::Hello(hello("east", '1'))).await;
    let revision = east
        .commit(Request::Put(export("a", 1, &["east".parse().unwrap()])))
        .await;
    let mut admin = federation.admin(follower);
    let node = &federation.servers[follower].node;
    assert!(node.wait_applied(Revision(revision), LONG).await);

    let status = admin
        .status(wire::StatusRequest {})
        .await
        .unwrap()
        .into_inner();
    assert_eq!(
        (status.clusters, status.clusters_alive, status.exports),
        (1, 1, 1)
    );
    assert!(status.leader_id.is_some() && status.revision >= revision);
    assert!(
        status.disk_bytes > 0 && status.leader_unix_millis > 0,
        "{status:?}"
    );
    let members = admin
        .members(wire::MembersRequest {})
        .await
        .unwrap()
        .into_inner()
        .members;
    assert_eq!(members.len(), 3);
    let catalog = async |as_cluster: &str| {
        let request = wire::CatalogRequest {
            as_cluster: as_cluster.to_owned(),
        };

        federation
            .admin(follower)
            .catalog(request)
            .await
            .unwrap()
            .into_inner()
            .items
            .len()
    };
    assert_eq!(
        (
            catalog("").await,
            catalog("east").await,
            catalog("west").await
        ),
        (3, 3, 1)
    );
    let too_long = wire::CreateTokenRequest {
        cluster: "east".to_owned(),
        ttl_seconds: 8 * 24 * 3_600,
        ..Default::default()
    };
    assert_eq!(
        reason(&admin.create_token(too_long).await.unwrap_err()),
        "bad_ttl"
    );
    let status = admin
        .status(wire::StatusRequest {})
        .await
        .unwrap()
        .into_inner();
    assert_eq!(status.refused.get("bad_ttl"), Some(&1));

    let page = async |path: &str| {
        let url = format!("http://{}{path}", federation.servers[follower].http);
        let answer = reqwest::get(url).await.unwrap();
        (answer.status().as_u16(), answer.text().await.unwrap())
    };
    assert_eq!(page("/livez").await.0, 200);
    eventually(LONG, async || page("/readyz").await.0 == 200)
        .await
        .unwrap();
    let mut watcher = Watcher::open(
        federation.agent(follower, "east"),
        FederationView::default(),
    )
    .await
    .unwrap();
    watcher.wait_for_revision(revision).await;
    let (_, metrics) = page("/metrics").await;
    for name in [
        "isthmus_raft_term ",
        "isthmus_raft_disk_bytes ",
        "isthmus_exports 1",
        "isthmus_publishers 1",
        "isthmus_raft_apply_seconds_count ",
        "isthmus_raft_snapshot_timestamp_seconds ",
        "isthmus_leases_ending 0",
        "isthmus_watch_sent_bytes_total ",
        "isthmus_watch_queue{cluster=\"east\"} 0",
        "isthmus_watch_lag_seconds{cluster=\"east\"} 0",
    ] {
        assert!(metrics.contains(name), "{name} is missing:\n{metrics}");
    }
    let (_, status) = page("/status").await;
    let status: serde_json::Value = serde_json::from_str(&status).unwrap();
    assert_eq!(status["clusters"][0]["id"], "east");
    federation.stop().await;
}

#[tokio::test]
async fn join_tokens_are_listed_and_revoked() {
    let federation = Federation::start().await;
    let token = federation.token("east").await;
    let other = federation.token("west").await;
    let mut admin = federation.admin(federation.leader().await);
    let mut list = async || {
        admin
            .list_tokens(wire::ListTokensRequest {})
            .await
            .unwrap()
            .into_inner()
            .tokens
    };
    let listed = list().await;
    assert_eq!(
        listed
            .iter()
            .map(|token| token.cluster.as_str())
            .collect::<Vec<_>>(),
        ["east", "west"]
    );
    let shown = format!("{listed:?}");
    assert!(
        !shown.contains(token.secret_text().as_str())
            && !shown.contains(other.secret_text().as_str())
    );

    let id = listed[0].id[..8].to_owned();
    let revoke = async |id: &str| {
        let request = wire::RevokeTokenRequest { id: id.to_owned() };
        federation
            .admin(federation.follower().await)
            .revoke_token(request)
            .await
    };
    assert_eq!(revoke(&id).await.unwrap().into_inner().cluster, "east");
    assert_eq!(reason(&revoke(&id).await.unwrap_err()), "unknown_token");
    assert_eq!(reason(&revoke("").await.unwrap_err()), "unknown_token");
    assert_eq!(list().await.len(), 1);
    let key = PrivateKey::generate().unwrap();
    let joined = federation
        .anonymous(0)
        .join(join_request(&token, "east", &key))
        .await;
    assert_eq!(reason(&joined.unwrap_err()), "unknown_token");
    federation.stop().await;
}

#[tokio::test]
async fn vip_of_a_withdrawn_service_is_released() {
    // The servers of the tests release VIPs after a second.
    let federation = Federation::start().await;
    let leader = federation.leader().await;
    let mut east = Publisher::open(federation.agent(leader, "east"))
        .await
        .unwrap();
    east.commit(Request::Hello(hello("east", '1'))).await;
    east.commit(Request::Put(export("a", 1, &[]))).await;
    east.commit(Request::Put(export("b", 1, &[]))).await;

    east.commit(Request::Remove(wire::RemoveExport {
        service: Some(service("a")),
        generation: 2,
    }))
    .await;

    let node = &federation.servers[leader].node;
    let vips = || {
        node.read(|state, _| {
            state
                .vips()
                .map(|(id, _)| id.name.to_string())
                .collect::<Vec<_>>()
        })
    };

    eventually(LONG, async || vips() == ["b"]).await.unwrap();
    federation.stop().await;
}

#[tokio::test]
async fn withdrawn_exports_use_up_no_vips_of_other_clusters() {
    let vips = VipConfig {
        v4: Some("127.240.0.0/30".parse().unwrap()),
        ..VipConfig::default()
    };
    let federation = Federation::start_configured(|config| Config { vips, ..config }).await;
    let leader = federation.leader().await;
    let node = &federation.servers[leader].node;
    eventually(LONG, async || {
        node.read(|state, _| state.vip_ranges() == vips.ranges())
    })
    .await
    .unwrap();
    let mut east = Publisher::open(federation.agent(leader, "east"))
        .await
        .unwrap();
    east.commit(Request::Hello(hello("east", '1'))).await;
    east.commit(Request::Put(export("a", 1, &[]))).await;
    east.commit(Request::Put(export("b", 1, &[]))).await;
    let mut west = Publisher::open(federation.agent(leader, "west"))
        .await
        .unwrap();
    west.commit(Request::Hello(hello("west", '2'))).await;
    assert_eq!(
        west.refused(Request::Put(export("c", 1, &[]))).await,
        "vips_exhausted"
    );

    east.commit(Request::Remove(wire::RemoveExport {
        service: Some(service("a")),
        generation: 2,
    }))
    .await;
    eventually(LONG, async || {
        node.read(|state, _| state.vips().count() == 1)
    })
    .await
    .unwrap();
    west.commit(Request::Put(export("c", 1, &[]))).await;
    federation.stop().await;
}
