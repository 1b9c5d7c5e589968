//! Calls of operators.

use std::convert::Infallible;

use federation_api::federation as wire;
use federation_client::admin_streams::StreamError;
use federation_client::{AdminClient, ClientError, Servers};
use federation_model::{Bundle, Item, Revision, UnixMillis};
use federation_trust::infra::admin_id;
use federation_trust::{Identity, JoinTokenText};
use tonic::Code;

use federation_testkit::fake_federation::{Federation, clusterset, servers, timing};

fn client(federation: &Federation, list: Servers, identity: Identity) -> AdminClient {
    AdminClient::connect(list, identity, &federation.bundle(), timing()).unwrap()
}

fn operator(federation: &Federation) -> Identity {
    federation.identity(&admin_id(&clusterset(), "ana").unwrap(), 600)
}

#[tokio::test]
async fn operator_calls_are_answered_by_any_running_server() {
    let federation = Federation::new();
    let one = federation.start(1).await;
    let two = federation.start(2).await;
    let west = Bundle::new("west.lab".parse().unwrap(), vec![], 1, 1);
    federation.catalog.send_modify(|catalog| {
        catalog.put(Item::Bundle(west.clone()));
    });
    let client = client(&federation, servers(&[&one, &two]), operator(&federation));
    assert_eq!(client.status().await.unwrap().server_id, 1);
    drop(one);
    assert_eq!(client.status().await.unwrap().server_id, 2);
    assert_eq!(
        client.status_of(&two.address).await.unwrap().clusterset,
        "lab"
    );
    assert_eq!(client.members().await.unwrap().len(), 1);

    let add = wire::AddMemberRequest {
        id: 4,
        ..wire::AddMemberRequest::default()
    };
    assert_eq!(client.add_member(&add).await.unwrap().leader_id, 2);
    let check = wire::PromoteMemberRequest {
        id: 4,
        only_check: true,
    };
    assert!(!client.promote_member(&check).await.unwrap().changed);
    let transfer = wire::TransferLeadershipRequest { to: Some(4) };
    assert_eq!(
        client
            .transfer_leadership(&transfer)
            .await
            .unwrap()
            .leader_id,
        4
    );
    let unknown = client
        .remove_member(&wire::RemoveMemberRequest { id: 5 })
        .await
        .unwrap_err();
    assert_eq!(unknown.refusal(), Some(Code::NotFound));

    let created = client
        .create_token(&"east".parse().unwrap(), 0)
        .await
        .unwrap();
    let token: JoinTokenText = created.token.parse().unwrap();
    assert_eq!(token.ca_sha256(), &federation.ca.fingerprint());
    assert_eq!(created.expires, UnixMillis(99));

    let catalog = client.catalog(None).await.unwrap();
    assert_eq!(catalog.view.bundles.values().collect::<Vec<_>>(), [&west]);
    assert_eq!(
        (catalog.view.revision, catalog.leader_time),
        (Revision(1), UnixMillis(5))
    );
}

#[tokio::test]
async fn earlier_server_is_recognized_while_another_one_is_down() {
    let federation = Federation::new();
    let one = federation.start(1).await;
    let two = federation.start(2).await;
    let client = client(&federation, servers(&[&one, &two]), operator(&federation));
    let stopped = two.address.clone();
    drop(two);
    assert!(client.drains().await.unwrap_err().is_unimplemented());

    assert!(
        !client
            .status_of(&stopped)
            .await
            .unwrap_err()
            .is_unimplemented()
    );
}

#[tokio::test]
async fn servers_reject_agents_and_unknown_clients() {
    let federation = Federation::new();
    let server = federation.start(1).await;
    let agent = federation.agent("east", 600).get().unwrap();
    let error = client(&federation, servers(&[&server]), (*agent).clone())
        .status()
        .await
        .unwrap_err();
    assert_eq!(error.refusal(), Some(Code::PermissionDenied));

    let unknown = operator(&Federation::new());
    let error = client(&federation, servers(&[&server]), unknown)
        .status()
        .await
        .unwrap_err();
    assert!(matches!(error, ClientError::Unreachable { .. }), "{error}");
}

#[tokio::test]
async fn operator_rejects_a_server_of_another_ca() {
    let federation = Federation::new();
    let impostor = Federation::new();
    let server = impostor.start(1).await;
    let error = client(&federation, servers(&[&server]), operator(&federation))
        .status()
        .await
        .unwrap_err();

    assert!(
        error.chain().contains("is of another clusterset"),
        "{}",
        error.chain()
    );
}

#[tokio::test]
async fn streams_are_complete_and_followed_audit_logs_resume() {
    let federation = Federation::new();
    let server = federation.start(1).await;
    let client = client(&federation, servers(&[&server]), operator(&federation));

    let mut backup = Vec::new();
    let done = client.backup(|piece| {
        backup.extend_from_slice(piece);
        Ok::<_, Infallible>(())
    });
    done.await.unwrap();
    assert_eq!(backup, b"one two");
    let full = client
        .backup(|_| Err("the disk is full"))
        .await
        .unwrap_err();
    assert!(matches!(full, StreamError::Callback("the disk is full")));

    let mut numbers = Vec::new();
    let done = client.audit(7, |record| {
        numbers.push(record.number);
        Ok::<_, Infallible>(())
    });
    done.await.unwrap();
    assert_eq!(numbers, [8, 9]);
    // The server interrupts the stream after two records.
    let mut numbers = Vec::new();
    let followed = client.follow_audit(0, |record| {
        numbers.push(record.number);
        if numbers.len() < 7 {
            Ok(())
        } else {
            Err("enough")
        }
    });
    assert!(matches!(
        followed.await,
        Err(StreamError::Callback("enough"))
    ));
    assert_eq!(numbers, [1, 2, 3, 4, 5, 6, 7]);
}
