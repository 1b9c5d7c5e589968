//! What a policy applies to.

use std::collections::BTreeMap;

use agent_policy::Selection;
use serde::Deserialize;

use crate::{FieldPath, Finding};

/// Istio's `WorkloadSelector`.
#[derive(Default, Deserialize)]
#[serde(default, rename_all = "camelCase", deny_unknown_fields)]
pub(crate) struct Selector {
    pub(crate) match_labels: BTreeMap<String, String>,
}

/// Istio's `PolicyTargetReference`.
#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
pub(crate) struct TargetRef {
    #[serde(default)]
    group: String,
    kind: String,
    name: String,
}

impl From<Selector> for Selection {
    fn from(selector: Selector) -> Self {
        Self::Pods(selector.match_labels)
    }
}

/// Pods with labels, or Gateways.
pub(crate) fn selection(
    selector: Option<Selector>,
    target: Option<TargetRef>,
    targets: Vec<TargetRef>,
) -> Result<Selection, Finding> {
    let field = FieldPath::of(&["spec", "targetRefs"]);
    let targets: Vec<TargetRef> = target.into_iter().chain(targets).collect();
    if targets.is_empty() {
        return Ok(selector.unwrap_or_default().into());
    }
    if selector.is_some() {
        return Err(Finding::new(field, "cannot be combined with selector"));
    }
    let name = |(index, target): (usize, TargetRef)| {
        if target.group == "gateway.networking.k8s.io" && target.kind == "Gateway" {
            return Ok(target.name);
        }
        let message = "is not supported: only Gateways of the group gateway.networking.k8s.io are";
        Err(Finding::new(field.clone().index(index).key("kind"), message))
    };
    Ok(Selection::Gateways(targets.into_iter().enumerate().map(name).collect::<Result<_, _>>()?))
}
