//! The status of ServiceExports.

use std::sync::Arc;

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
    let export = meta::observed_object(
        &object.metadata,
        (MANAGED_BY, MANAGED_BY_VALUE),
        Some(observed),
    );
    Some((meta::service_id(&object.metadata)?, export))
}
