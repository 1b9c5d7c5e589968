//! Answers the AdmissionReviews (admission.k8s.io/v1) for new pods.

use agent_inject::NotInjected;
use agent_kubernetes::pod_events::PodWithoutSidecar;
use base64::Engine;
use base64::prelude::BASE64_STANDARD;
use serde_json::{Value, json};

/// The response to a review; `None` if it is not one. A pod that cannot have a sidecar starts
/// without one, with a warning for the client, and is passed to `report`. A pod with an invalid
/// annotation or the user of the sidecar is rejected.
pub fn respond(
    mut review: Value,
    inject: impl FnOnce(&mut Value) -> Result<(), NotInjected>,
    report: impl FnOnce(PodWithoutSidecar),
) -> Option<Value> {
    let request = review.get_mut("request")?;
    let uid = request.get("uid")?.as_str()?.to_owned();
    let pod = request.get_mut("object")?.take();
    let mut injected = pod.clone();

    let response = match inject(&mut injected) {
        Ok(()) => {
            let patch = json_patch::diff(&pod, &injected).to_string();
            json!({ "uid": uid, "allowed": true, "patchType": "JSONPatch", "patch": BASE64_STANDARD.encode(patch) })
        }
        Err(invalid) if invalid.rejects_pod() => {
            json!({ "uid": uid, "allowed": false, "status": { "code": 400, "message": invalid.to_string() } })
        }
        Err(reason) if reason.is_expected() => json!({ "uid": uid, "allowed": true }),
        Err(reason) => {
            let reason = reason.to_string();
            let response = json!({
                "uid": uid, "allowed": true, "warnings": [format!("the pod gets no Isthmus sidecar: {reason}")],
            });

            let namespace = request
                .get("namespace")
                .and_then(Value::as_str)
                .unwrap_or_default()
                .to_owned();

            if request.get("dryRun") != Some(&Value::Bool(true)) {
                report(PodWithoutSidecar {
                    pod,
                    namespace,
                    reason,
                });
            }

            response
        }
    };

    Some(
        json!({ "apiVersion": "admission.k8s.io/v1", "kind": "AdmissionReview", "response": response }),
    )
}

#[cfg(test)]
mod tests {
    use agent_inject::{Settings, inject};

    use super::*;

    fn answer(pod: &Value, report: impl FnOnce(PodWithoutSidecar)) -> Value {
        let settings = Settings {
            cluster: "east".parse().unwrap(),
            trust_domain: "east.lab".parse().unwrap(),
            agent: "isthmus-agent.isthmus-system.svc:15012".to_owned(),
            ca_config_map: "isthmus-ca".to_owned(),
            proxy_image: "envoy:1".to_owned(),
            capture_image: Some("isthmus:1".to_owned()),
            istio_annotations: false,
            istio_semantics: false,
            telemetry: false,
            pull_secrets: Vec::new(),
            resources: Default::default(),
            client_address: Default::default(),
            version: None,
            user: Default::default(),
            salt: String::new(),
        };

        let review = json!({ "kind": "AdmissionReview", "request": { "uid": "7", "object": pod } });
        let response =
            respond(review, |pod| inject(pod, &settings), report).unwrap()["response"].take();
        assert_eq!(response["uid"], "7");

        response
    }

    #[test]
    fn response_contains_a_patch_for_the_sidecar() {
        let mut pod = json!({ "metadata": {}, "spec": { "containers": [{ "name": "app" }] } });
        let response = answer(&pod, |_| unreachable!("it has a sidecar"));
        assert_eq!(response["allowed"], true);

        let patch = BASE64_STANDARD
            .decode(response["patch"].as_str().unwrap())
            .unwrap();

        json_patch::patch(
            &mut pod,
            &serde_json::from_slice::<json_patch::Patch>(&patch).unwrap(),
        )
        .unwrap();
        assert_eq!(pod["spec"]["initContainers"][1]["name"], "isthmus-proxy");
    }

    #[test]
    fn unsuitable_pod_starts_with_a_warning_and_an_invalid_one_is_rejected() {
        let mut reported = None;
        let response = answer(&json!({ "spec": { "hostNetwork": true } }), |pod| {
            reported = Some(pod.reason)
        });
        assert!(reported.unwrap().contains("hostNetwork"));
        assert_eq!(
            (&response["allowed"], response.get("patch")),
            (&json!(true), None)
        );

        assert!(
            response["warnings"][0]
                .as_str()
                .unwrap()
                .contains("hostNetwork")
        );

        let annotations = json!({ "isthmus.dev/exclude-inbound-ports": "all" });
        let invalid = json!({ "metadata": { "annotations": annotations }, "spec": {} });
        let response = answer(&invalid, |_| unreachable!("it is rejected"));
        assert_eq!(response["allowed"], false);

        assert!(
            response["status"]["message"]
                .as_str()
                .unwrap()
                .contains("exclude-inbound-ports")
        );
    }
}
