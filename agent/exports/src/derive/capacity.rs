//! The annotation `isthmus.dev/capacity`. If it has no effect, the export stays valid.

use agent_objects::ServiceExport;
use federation_model::{Export, ExportKind, Rate};
use k8s_openapi::api::core::v1::Service;

use super::annotations::{CAPACITY, metadata_keys};
use super::shorten;

/// The capacity of one endpoint, or a warning that says why the annotation has no effect.
pub(crate) fn declared(
    export: &ServiceExport,
    service: Option<&Service>,
) -> Result<Option<Rate>, String> {
    let Some(text) = export.annotations.get(CAPACITY) else {
        let mut of_service = service.into_iter().flat_map(metadata_keys);
        if export.own_labels.contains(CAPACITY) || of_service.any(|(_, key)| key == CAPACITY) {
            return Err(ignored("it must be an annotation of the ServiceExport"));
        }

        return Ok(None);
    };

    let invalid = |error| ignored(&format!("{:?} is invalid, {error}", shorten(text)));
    text.parse().map(Some).map_err(invalid)
}

/// The same for the endpoints of `derived`.
pub(super) fn effective(
    export: &ServiceExport,
    service: &Service,
    derived: &Export,
) -> Result<Option<Rate>, String> {
    let Some(rate) = declared(export, Some(service))? else {
        return Ok(None);
    };

    if derived.kind == ExportKind::Headless {
        return Err(ignored(
            "the clients of a headless service select its endpoints themselves",
        ));
    }

    if derived.session_affinity.is_client_ip() {
        return Err(ignored(
            "with sessionAffinity ClientIP, clients keep their endpoints",
        ));
    }

    Ok(Some(rate))
}

fn ignored(cause: &str) -> String {
    format!("{CAPACITY} has no effect: {cause}")
}
