//! Changes of the pods of agents and gateways.

use http::Method;
use k8s_openapi::apimachinery::pkg::apis::meta::v1::Time;
use k8s_openapi::jiff::Timestamp;
use kube::Client;
use serde_json::{Value, json};

use super::report::{self, NetworkReport};
use crate::call::{self, JSON, RequestError};

/// Removes a pod from its Services, as the node controller does after its grace period. A running
/// kubelet reverts this.
///
/// # Errors
/// [`RequestError`].
pub async fn mark_not_ready(
    client: &Client,
    namespace: &str,
    pod: &str,
    message: &str,
) -> Result<(), RequestError> {
    let condition = json!({
        "type": "Ready", "status": "False", "reason": "Unresponsive", "message": message,
        "lastTransitionTime": Time(Timestamp::now()),
    });
    set_condition(client, namespace, pod, condition).await
}

/// Writes the report of an agent into its pod, or ends the report.
///
/// # Errors
/// [`RequestError`].
pub async fn write_report(
    client: &Client,
    namespace: &str,
    pod: &str,
    report: Option<&NetworkReport>,
) -> Result<(), RequestError> {
    set_condition(client, namespace, pod, report::condition(report)).await
}

/// Terminates a pod gracefully, so that its Deployment replaces it.
///
/// # Errors
/// Also if the PodDisruptionBudget does not allow it.
pub async fn evict(client: &Client, namespace: &str, pod: &str) -> Result<(), RequestError> {
    let path = format!("/api/v1/namespaces/{namespace}/pods/{pod}/eviction");
    let eviction = json!({
        "apiVersion": "policy/v1", "kind": "Eviction",
        "metadata": { "name": pod, "namespace": namespace },
    });

    let body = eviction.to_string().into_bytes();
    let response = call::call(client, Method::POST, &path, JSON, JSON, body).await?;
    response.require_success().map(drop)
}

async fn set_condition(
    client: &Client,
    namespace: &str,
    pod: &str,
    condition: Value,
) -> Result<(), RequestError> {
    let path = format!("/api/v1/namespaces/{namespace}/pods/{pod}/status");
    let body = json!({ "status": { "conditions": [condition] } });

    let response = call::patch(client, &path, call::STRATEGIC, &body).await?;
    response.require_success().map(drop)
}
