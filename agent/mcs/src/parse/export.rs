//! The status of ServiceExports.

use std::sync::Arc;

use agent_objects::service_labels::is_applied_by_user;
use federation_model::ServiceId;

use super::{conditions, meta};
use crate::content::ConditionKind;
use crate::crd::ServiceExport;
use crate::names::{MANAGED_BY, MANAGED_BY_VALUE};
use crate::observed::{ObservedCondition, ObservedObject};

/// Parses the conditions of a ServiceExport.
pub fn export(
    object: &ServiceExport,
) -> Option<(ServiceId, Arc<ObservedObject<Vec<ObservedCondition>>>)> {
    let given = object
        .status
        .known()
        .and_then(|status| status.conditions.as_ref());

    let kinds = [
        ConditionKind::Valid,
        ConditionKind::Ready,
        ConditionKind::Conflict,
    ];

    let observed = conditions::conditions(given, &kinds);
    let mut export = meta::observed_object(
        &object.metadata,
        (MANAGED_BY, MANAGED_BY_VALUE),
        Some(observed),
    );
    Arc::make_mut(&mut export).managed &= !is_applied_by_user(&object.metadata);
    Some((meta::service_id(&object.metadata)?, export))
}
