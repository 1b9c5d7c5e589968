//! Answers the AdmissionReviews for the resources that the agent reads, and for workloads.

use std::sync::Arc;

use agent_exports::findings::Cluster;
use agent_objects::admission::{self, Objection};
use agent_objects::source_state::{Problem, Severity};
use agent_objects::{Document, fails_closed, fields};
use agent_policy::ClusterDomain;
use agent_translate::analysis::unapplied;
use federation_model::TrustDomain;
use serde_json::{Value, json};

use super::label_preview::Change;
use crate::label_state::LabelState;

const STORED_INVALID_EXPORT: &str = "the service is not exported until you correct this \
    ServiceExport; it is stored so that no label exports the service to all clusters";

/// What resources are validated against.
#[derive(Debug, Clone)]
pub struct Validator {
    pub cluster_domain: ClusterDomain,
    pub trust_domain: TrustDomain,
    pub labels: LabelState,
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
            None => self.decide_about_decoded(Change {
                object,
                old,
                is_dry_run: request.get("dryRun") == Some(&Value::Bool(true)),
            }),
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
    fn decide_about_decoded(&self, change: Change<'_>) -> Decision {
        let Change { object, old, .. } = change;
        let view = Arc::clone(&self.labels.view.borrow());
        let cluster = Cluster {
            trust_domain: &self.trust_domain,
            view: &view,
        };
        let check = |object| unapplied::check_one(object, &self.cluster_domain, cluster);

        let problems = check(object);
        let mut causes: Vec<String> = problems.iter().map(Problem::cause).collect();
        if let Some(error) = problems
            .iter()
            .find(|problem| problem.severity == Severity::Error)
            && !old.is_some_and(|old| check(old).contains(error))
        {
            if old.is_some() || !self.blocks_generated_export(object) {
                return Decision::Reject(error.cause());
            }
            causes.push(STORED_INVALID_EXPORT.to_owned());
        }

        if change.needs_preview()
            && let Some(inventory) = self.labels.inventory()
        {
            causes.extend(change.warnings(&inventory, &self.labels.failovers()));
        }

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

    /// Whether `object` is a ServiceExport in whose absence a label would export the Service, to
    /// all clusters. An agent that has not listed the labels yet assumes that.
    fn blocks_generated_export(&self, object: &Value) -> bool {
        if object.get("kind").and_then(Value::as_str) != Some("ServiceExport") {
            return false;
        }

        let id = Document::from_value(object).and_then(|document| document.service_id());
        let inventory = self.labels.inventory();
        id.is_ok_and(|id| inventory.is_none_or(|it| it.may_generate_export(&id)))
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
