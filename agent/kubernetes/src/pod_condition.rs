//! Records in the status of a pod whether the node proxy redirects its connections. All replicas of
//! the agent read it from there.

use agent_inject::ambient::CONDITION;
use kube::Client;
use serde_json::json;

use crate::apply::FIELD_MANAGER;
use crate::call::{self, RequestError};

/// Sets the condition.
///
/// # Errors
/// Also if the pod with this name has another UID by now.
pub async fn set(
    client: &Client,
    namespace: &str,
    name: &str,
    uid: &str,
    is_redirected: bool,
) -> Result<(), RequestError> {
    let path =
        format!("/api/v1/namespaces/{namespace}/pods/{name}/status?fieldManager={FIELD_MANAGER}");
    let condition =
        json!({ "type": CONDITION, "status": if is_redirected { "True" } else { "False" } });
    let patch = json!({ "metadata": { "uid": uid }, "status": { "conditions": [condition] } });
    call::patch(client, &path, call::STRATEGIC, &patch)
        .await?
        .require_success()
        .map(drop)
}
