//! Answers the AdmissionReviews for the resources that the agent reads, and for workloads.

use std::sync::Arc;

use agent_exports::findings::Cluster;
use agent_objects::admission::{self, Objection};
use agent_objects::source_state::{Problem, Severity};
use agent_objects::{fails_closed, fields};
use agent_policy::ClusterDomain;
use agent_translate::analysis::unapplied;
use federation_model::{FederationView, TrustDomain};
use serde_json::{Value, json};
use tokio::sync::watch;

/// What resources are validated against.
#[derive(Debug, Clone)]
pub struct Validator {
    pub cluster_domain: ClusterDomain,
    pub trust_domain: TrustDomain,
    pub view: watch::Receiver<Arc<FederationView>>,
}

enum Decision {
    /// With warnings.
    Allow(Vec<String>),
    Reject(String),
}

impl Validator {
    /// The response to a review; `None` if it is not one. `has_istio` says whether an Istio in the
    /// cluster validates its kinds. It can know newer fields, so nothing of these kinds is rejected
    /// then.
    pub async fn respond(
        &self,
        review: &Value,
        has_istio: impl Future<Output = bool>,
    ) -> Option<Value> {
        let request = review.get("request")?;
        let uid = request.get("uid")?.as_str()?;
        let object = request.get("object")?;
        let old = request.get("oldObject").filter(|old| old.is_object());

        let decision = match admission::review(object, &self.cluster_domain) {
            Some(objection) => {
                // Finalizers and labels of a stored resource must remain editable.
                let is_unchanged = old.is_some_and(|old| old.get("spec") == object.get("spec"));
                let is_rejected = objection.is_certain
                    && !is_unchanged
                    && !(objection.resource.is_of_istio() && has_istio.await);
                decide_about_invalid(&objection, is_rejected)
            }
            None => self.decide_about_decoded(object, old),
        };

        let response = match decision {
            Decision::Allow(warnings) if warnings.is_empty() => {
                json!({ "uid": uid, "allowed": true })
            }
            Decision::Allow(warnings) => {
                let warnings: Vec<String> = warnings
                    .iter()
                    .map(|it| it.replace(char::is_control, " "))
                    .collect();
                json!({ "uid": uid, "allowed": true, "warnings": warnings })
            }
            Decision::Reject(message) => {
                json!({ "uid": uid, "allowed": false, "status": { "code": 400, "message": message } })
            }
        };

        Some(
            json!({ "apiVersion": "admission.k8s.io/v1", "kind": "AdmissionReview", "response": response }),
        )
    }

    /// Rejects only an error that the stored resource does not have.
    fn decide_about_decoded(&self, object: &Value, old: Option<&Value>) -> Decision {
        let view = Arc::clone(&self.view.borrow());
        let cluster = Cluster {
            trust_domain: &self.trust_domain,
            view: &view,
        };
        let check = |object| unapplied::check_one(object, &self.cluster_domain, cluster);

        let problems = check(object);
        if let Some(error) = problems
            .iter()
            .find(|problem| problem.severity == Severity::Error)
            && !old.is_some_and(|old| check(old).contains(error))
        {
            return Decision::Reject(error.cause());
        }

        let mut causes: Vec<String> = problems.iter().map(Problem::cause).collect();
        causes.extend(
            unapplied::check_metadata(object)
                .iter()
                .map(ToString::to_string),
        );
        causes.extend(fields::ignored(object).iter().map(ToString::to_string));
        Decision::Allow(
            causes
                .iter()
                .map(|cause| format!("Isthmus: {cause}"))
                .collect(),
        )
    }
}

fn decide_about_invalid(objection: &Objection, is_rejected: bool) -> Decision {
    let Objection {
        resource, finding, ..
    } = objection;
    if is_rejected {
        return Decision::Reject(finding.to_string());
    }

    let effect = if fails_closed(resource) {
        "fails closed"
    } else {
        "ignores it"
    };
    Decision::Allow(vec![format!(
        "Isthmus cannot use this {}, and keeps its last valid version or {effect}: {finding}",
        resource.title()
    )])
}
