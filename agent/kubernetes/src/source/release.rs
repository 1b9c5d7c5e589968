//! Follows the uid of the agent's ClusterRole, which owns the failover endpoints. Each way to
//! uninstall deletes that role, also one that runs no hooks.

use agent_mcs::names::RELEASE_ROLE;
use k8s_openapi::apimachinery::pkg::apis::meta::v1::ObjectMeta;
use kube::Client;
use serde::Deserialize;
use tokio::sync::mpsc;

use super::message::Message;
use crate::call;
use crate::changes::Changes;

const ROLES: &str = "/apis/rbac.authorization.k8s.io/v1/clusterroles";

#[derive(Deserialize)]
struct Role {
    metadata: ObjectMeta,
}

/// Runs until the publisher has ended. The uid is unknown after any error, because the garbage
/// collector would delete each object that names an outdated one.
pub(super) async fn follow(client: Client, out: mpsc::Sender<Message>) {
    let mut changes = Changes::of_name(client.clone(), ROLES, RELEASE_ROLE);
    loop {
        changes.next().await;
        if out
            .send(Message::Release(uid(&client).await))
            .await
            .is_err()
        {
            return;
        }
    }
}

async fn uid(client: &Client) -> Option<String> {
    let response = call::get(client, &format!("{ROLES}/{RELEASE_ROLE}")).await;
    let Role { metadata } = response.ok()?.require_success().ok()?.object().ok()?;
    if metadata.deletion_timestamp.is_some() {
        return None;
    }
    metadata.uid
}
