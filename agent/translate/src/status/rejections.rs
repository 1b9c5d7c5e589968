//! The condition of a Gateway API resource that an Envoy rejects.
//!
//! `Accepted` stays true: other controllers act on it, and any pod can claim a rejection.

use std::collections::BTreeMap;

use agent_objects::source_state::{Problem, Reason, Subject};
use serde_json::Value;

use super::conditions::{Cause, Condition};
use crate::cluster::RouteKey;

/// The resources that Envoys reject, with the messages.
#[derive(Debug, Default)]
pub struct Rejections(BTreeMap<RouteKey, String>);

impl Rejections {
    /// Selects the rejections among the problems of a cluster.
    pub fn new(problems: &[Problem]) -> Self {
        let rejections = problems.iter().filter_map(|problem| match &problem.object {
            Some(Subject::Object(kind, key)) if problem.reason == Reason::RejectedByProxy => {
                Some(((*kind, key.clone()), problem.message.clone()))
            }
            _ => None,
        });
        Self(rejections.collect())
    }

    /// Adds the condition to the `conditions` of a status or of an entry in one, if the resource is
    /// rejected.
    pub fn add_to(&self, mut status: Value, key: &RouteKey, generation: i64) -> Value {
        if let Some(message) = self.0.get(key)
            && let Some(Value::Array(conditions)) = status.get_mut("conditions")
        {
            let cause = Cause::new("RejectedByProxy", message);
            conditions.push(Condition::new("isthmus.dev/Valid", &Err(cause)).render(generation));
        }
        status
    }
}
