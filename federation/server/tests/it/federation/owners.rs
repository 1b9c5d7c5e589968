//! A cluster belongs to the key that redeemed its token.

use federation_api::federation as wire;
use federation_api::federation::federation_client::FederationClient;
use federation_api::federation::publish_request::Message as Request;
use federation_model::testing::parse;
use federation_trust::csr::verify_csr;
use federation_trust::owner::endorse_key;
use federation_trust::{Identity, JoinTokenText, PrivateKey, SharedIdentity, infra};
use tonic::Status;
use tonic::transport::Channel;

use super::reason;
use crate::harness::{Federation, export, hello, identity_from, join_request, lifetime};
use crate::streams::Publisher;

async fn join(federation: &Federation, token: &JoinTokenText) -> Result<Identity, Status> {
    let key = PrivateKey::generate().unwrap();
    let request = join_request(token, token.cluster().as_str(), &key);
    Ok(identity_from(
        federation.anonymous(0).join(request).await?.get_ref(),
        &key,
    ))
}

fn client(federation: &Federation, identity: &Identity) -> FederationClient<Channel> {
    FederationClient::new(federation.channel(0, Some(SharedIdentity::new(identity.clone()))))
}

async fn renew(federation: &Federation, identity: &Identity) -> Result<Identity, Status> {
    let key = PrivateKey::generate().unwrap();
    let request = wire::RenewRequest {
        csr: key.csr().unwrap().0,
        ..Default::default()
    };

    let chain = client(federation, identity)
        .renew(request)
        .await?
        .into_inner()
        .chain;
    Ok(Identity::new(chain.into_iter().map(Into::into).collect(), &key).unwrap())
}

async fn register_east(
    federation: &Federation,
    identity: &Identity,
    instance: char,
) -> Result<Publisher, Status> {
    let mut publisher = Publisher::open(client(federation, identity)).await?;
    publisher
        .request(Request::Hello(hello("east", instance)))
        .await?;
    publisher.commit(Request::Put(export("a", 1, &[]))).await;
    Ok(publisher)
}

/// A certificate as release 0.3 issues it.
fn identity_without_owner(federation: &Federation, cluster: &str) -> Identity {
    let key = PrivateKey::generate().unwrap();
    let csr = verify_csr(&key.csr().unwrap().0).unwrap();
    let id = infra::agent_id(&federation.clusterset, &parse(cluster));
    Identity::new(federation.ca.issue(&csr, &id, lifetime()).unwrap(), &key).unwrap()
}

#[track_caller]
fn assert_refused<T>(result: Result<T, Status>, expected: &str) {
    assert_eq!(result.err().as_ref().map(reason), Some(expected));
}

#[tokio::test(flavor = "multi_thread")]
async fn token_for_an_owned_cluster_needs_the_endorsement_of_its_agent() {
    let federation = Federation::start().await;
    let west = join(&federation, &federation.token("west").await)
        .await
        .unwrap();
    let east = join(&federation, &federation.token("east").await)
        .await
        .unwrap();
    let east = renew(&federation, &east).await.unwrap();

    let token = federation.token("east").await;
    assert_refused(join(&federation, &token).await, "held_by_another");
    let status = federation
        .admin(0)
        .status(wire::StatusRequest {})
        .await
        .unwrap()
        .into_inner();
    assert_eq!(status.refused_agents[0].cluster, "east");

    let key = PrivateKey::generate().unwrap();
    let join_with = async |certificate: &Identity, signer: &Identity, endorsed: &PrivateKey| {
        let request = wire::JoinRequest {
            previous_certificate: certificate.chain()[0].to_vec(),
            endorsement: endorse_key(signer, endorsed.public_hash()).unwrap(),
            ..join_request(&token, "east", &key)
        };
        federation.anonymous(0).join(request).await
    };
    assert_refused(join_with(&west, &west, &key).await, "held_by_another");
    assert_refused(join_with(&east, &west, &key).await, "held_by_another");
    assert_refused(join_with(&east, &east, west.key()).await, "held_by_another");

    let reconnected = identity_from(join_with(&east, &east, &key).await.unwrap().get_ref(), &key);
    register_east(&federation, &reconnected, '1').await.unwrap();
    federation.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn replacement_ends_all_certificates_and_streams_of_the_old_agent() {
    let federation = Federation::start().await;
    let old = join(&federation, &federation.token("east").await)
        .await
        .unwrap();
    let renewed = renew(&federation, &old).await.unwrap();

    let request = wire::CreateTokenRequest {
        cluster: "east".to_owned(),
        replace: true,
        ..Default::default()
    };
    let token = federation
        .admin(0)
        .create_token(request)
        .await
        .unwrap()
        .into_inner()
        .token;
    // The token has no effect until it is redeemed.
    let mut stream = register_east(&federation, &renewed, '1').await.unwrap();
    let new = join(&federation, &parse(&token)).await.unwrap();

    assert_refused(stream.next_response().await, "held_by_another");
    for identity in [&old, &renewed] {
        assert_refused(renew(&federation, identity).await, "held_by_another");
        assert_refused(
            register_east(&federation, identity, '1').await,
            "held_by_another",
        );
    }
    register_east(&federation, &new, '2').await.unwrap();
    federation.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn cluster_that_never_registers_is_listed_and_can_be_removed() {
    let federation = Federation::start().await;
    let spare = join(&federation, &federation.token("spare").await)
        .await
        .unwrap();
    let old = renew(&federation, &identity_without_owner(&federation, "old"))
        .await
        .unwrap();

    let mut admin = federation.admin(0);
    let catalog = admin
        .catalog(wire::CatalogRequest::default())
        .await
        .unwrap()
        .into_inner();
    assert_eq!(catalog.unregistered_clusters, ["old", "spare"]);

    for (cluster, identity) in [("spare", spare), ("old", old)] {
        admin
            .remove_cluster(wire::RemoveClusterRequest {
                cluster: cluster.to_owned(),
            })
            .await
            .unwrap();
        assert_refused(renew(&federation, &identity).await, "cluster_removed");
    }
    federation.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn agent_becomes_the_owner_of_a_stored_cluster_without_one() {
    let federation = Federation::start().await;
    let agent = identity_without_owner(&federation, "east");
    let intruder = identity_without_owner(&federation, "east");
    federation.store_unowned_cluster("east", '1').await;
    let renewed = renew(&federation, &agent).await.unwrap();
    assert_refused(
        join(&federation, &federation.token("east").await).await,
        "held_by_another",
    );

    assert_refused(
        register_east(&federation, &intruder, '2').await,
        "held_by_another",
    );
    register_east(&federation, &agent, '1').await.unwrap();

    // From now on, the instance id does not help.
    assert_refused(
        register_east(&federation, &intruder, '1').await,
        "held_by_another",
    );
    register_east(&federation, &renewed, '1').await.unwrap();
    federation.stop().await;
}
