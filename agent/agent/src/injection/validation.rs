//! Answers the AdmissionReviews for mesh resources.

use agent_objects::admission::{self, Objection};
use agent_objects::{fields, is_security_policy};
use agent_policy::ClusterDomain;
use serde_json::{Value, json};

/// The response to a review; `None` if it is not one. `has_istio` says whether an Istio in the
/// cluster validates its kinds. It can know newer fields, so nothing of these kinds is rejected
/// then.
pub async fn respond(
    review: &Value,
    has_istio: impl Future<Output = bool>,
    cluster_domain: &ClusterDomain,
) -> Option<Value> {
    let request = review.get("request")?;
    let uid = request.get("uid")?.as_str()?;
    let object = request.get("object")?;

    // Finalizers and labels of a stored resource must remain editable.
    let is_unchanged = request
        .get("oldObject")
        .is_some_and(|old| old.is_object() && old.get("spec") == object.get("spec"));

    let response = match admission::review(object, cluster_domain) {
        None => {
            let ignored = fields::ignored(object).into_iter();
            let warnings: Vec<_> = ignored
                .map(|finding| format!("Isthmus: {finding}").replace(char::is_control, " "))
                .collect();

            if warnings.is_empty() {
                json!({ "uid": uid, "allowed": true })
            } else {
                json!({ "uid": uid, "allowed": true, "warnings": warnings })
            }
        }
        Some(Objection {
            resource,
            finding,
            is_certain,
        }) => {
            if is_certain && !is_unchanged && !(resource.is_of_istio() && has_istio.await) {
                json!({ "uid": uid, "allowed": false, "status": { "code": 400, "message": finding.to_string() } })
            } else {
                let effect = if is_security_policy(resource) {
                    "fails closed"
                } else {
                    "ignores it"
                };

                let warning = format!(
                    "Isthmus cannot use this {}, and keeps its last valid version or {effect}: {finding}",
                    resource.title()
                );
                json!({ "uid": uid, "allowed": true, "warnings": [warning.replace(char::is_control, " ")] })
            }
        }
    };

    Some(
        json!({ "apiVersion": "admission.k8s.io/v1", "kind": "AdmissionReview", "response": response }),
    )
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn ignored_field_is_allowed_with_a_warning() {
        let rule = json!({
            "apiVersion": "networking.istio.io/v1", "kind": "DestinationRule",
            "metadata": { "namespace": "shop", "name": "web" },
            "spec": { "host": "web", "trafficPolicy": { "loadBalancer": { "backendUtilization": {} } } },
        });

        let review = json!({ "request": { "uid": "1", "object": rule } });
        let response = &respond(&review, async { false }, &ClusterDomain::default())
            .await
            .unwrap()["response"];
        let warning = response["warnings"][0].as_str().unwrap();
        assert!(
            response["allowed"] == true && warning.contains("backendUtilization: has no effect"),
            "{response}"
        );
    }

    #[tokio::test]
    async fn invalid_resource_is_rejected_unless_it_is_stored_or_istio_decides() {
        let policy = |mode: &str| {
            json!({
                "apiVersion": "security.istio.io/v1", "kind": "PeerAuthentication",
                "metadata": { "namespace": "shop", "name": "web" }, "spec": { "mtls": { "mode": mode } },
            })
        };

        // Whether it is allowed, and whether there is a warning.
        for (mode, old, has_istio, expected) in [
            ("STRICT", None, false, (true, false)),
            ("STRIKT", None, false, (false, false)),
            ("STRIKT", Some("STRICT"), false, (false, false)),
            ("STRIKT", Some("STRIKT"), false, (true, true)),
            ("STRIKT", None, true, (true, true)),
        ] {
            let review = json!({ "request": { "uid": "1", "object": policy(mode), "oldObject": old.map(policy) } });
            let response = &respond(&review, async { has_istio }, &ClusterDomain::default())
                .await
                .unwrap()["response"];
            assert_eq!(
                (response["allowed"] == true, response["warnings"].is_array()),
                expected,
                "{response}"
            );
        }
    }
}
