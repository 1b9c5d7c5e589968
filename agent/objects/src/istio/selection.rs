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

const GATEWAY_API: &str = "gateway.networking.k8s.io";

/// The same as [`selection`] for a security policy, which can also name Services and the class of
/// waypoints.
pub(crate) fn policy_selection(
    selector: Option<Selector>,
    target: Option<TargetRef>,
    targets: Vec<TargetRef>,
) -> Result<Selection, Finding> {
    let targets: Vec<TargetRef> = target.into_iter().chain(targets).collect();
    if selector.is_some() || targets.iter().all(|target| target.kind == "Gateway") {
        return selection(selector, None, targets);
    }

    let mut gateways = Vec::new();
    let mut services = Vec::new();
    let mut all_waypoints = false;

    for (index, TargetRef { group, kind, name }) in targets.into_iter().enumerate() {
        match (group.as_str(), kind.as_str()) {
            (GATEWAY_API, "Gateway") => gateways.push(name),
            (GATEWAY_API, "GatewayClass") if name == "istio-waypoint" => all_waypoints = true,
            ("" | "core", "Service") => services.push(name),
            _ => {
                let field = FieldPath::of(&["spec", "targetRefs"])
                    .index(index)
                    .key("kind");
                let message = "is not supported: only Services, Gateways and the GatewayClass istio-waypoint are";
                return Err(Finding::new(field, message));
            }
        }
    }

    Ok(Selection::Attached {
        gateways,
        services,
        all_waypoints,
    })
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
        if target.group == GATEWAY_API && target.kind == "Gateway" {
            return Ok(target.name);
        }
        let message = "is not supported: only Gateways of the group gateway.networking.k8s.io are";
        Err(Finding::new(
            field.clone().index(index).key("kind"),
            message,
        ))
    };

    Ok(Selection::Gateways(
        targets
            .into_iter()
            .enumerate()
            .map(name)
            .collect::<Result<_, _>>()?,
    ))
}
