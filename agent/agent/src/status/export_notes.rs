//! The settings of exports that can make their connections fail or go astray, for `isthmus explain`.

use agent_exports::LocalView;
use agent_exports::local::LocalExport;
use agent_objects::LocalObjects;
use federation_health::diagnostics::{ExportNote, MAX_NOTES};
use federation_model::ServiceId;

/// The notes with a next step come first, so that the limit drops them last.
pub(super) fn export_notes(local: &LocalView, objects: &LocalObjects) -> Vec<ExportNote> {
    let exports = || local.exports.iter().filter(|(id, own)| **id == own.source);

    let mtls = exports().filter_map(|(id, own)| missing_proxies(id, own));
    let selectors = exports().filter_map(|(id, own)| unmatched_selector(id, own, objects));
    let headers = exports().filter_map(|(id, own)| proxy_protocol(id, own));
    let routes = local.route_notes.iter().map(|(id, text)| ExportNote {
        service: id.clone(),
        text: text.clone(),
        next_step: None,
    });
    mtls.chain(selectors)
        .chain(routes)
        .chain(headers)
        .take(MAX_NOTES)
        .collect()
}

fn missing_proxies(service: &ServiceId, own: &LocalExport) -> Option<ExportNote> {
    if !own.export.mtls.is_end_to_end() || own.is_mtls_automatic || own.has_pod_with_proxy {
        return None;
    }

    Some(ExportNote {
        service: service.clone(),
        text: "the export has isthmus.dev/mtls: EndToEnd, but no pod has a proxy that terminates mTLS"
            .to_owned(),
        next_step: Some(
            "remove the annotation isthmus.dev/mtls from the ServiceExport, or give the pods a sidecar"
                .to_owned(),
        ),
    })
}

fn unmatched_selector(
    service: &ServiceId,
    own: &LocalExport,
    objects: &LocalObjects,
) -> Option<ExportNote> {
    if own.export.total() > 0 {
        return None;
    }

    let spec = objects.services.get(service)?.spec.as_ref()?;
    let labels = spec.selector.as_ref().filter(|it| !it.is_empty())?.iter();
    let labels: Vec<String> = labels
        .map(|(key, value)| format!("{key}={value}"))
        .collect();

    Some(ExportNote {
        service: service.clone(),
        text: format!(
            "the selector {} of the Service matches no running pod",
            labels.join(",")
        ),
        next_step: Some(format!(
            "compare the selector with the labels of the pods: kubectl -n {} get pods --show-labels",
            service.namespace
        )),
    })
}

fn proxy_protocol(service: &ServiceId, own: &LocalExport) -> Option<ExportNote> {
    if !own.proxy_protocol {
        return None;
    }

    Some(ExportNote {
        service: service.clone(),
        text: "the export has isthmus.dev/proxy-protocol, so each connection from another cluster begins with a \
               PROXY header; a server that does not expect it responds with status 400 or closes the connection"
            .to_owned(),
        next_step: None,
    })
}
