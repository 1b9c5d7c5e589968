//! Istio's `x-forwarded-client-cert`: each proxy appends its client, so an application also learns
//! the client of an ingress gateway.

use agent_envoy_api::envoy::extensions::filters::network::http_connection_manager::v3::HttpConnectionManager;
use agent_envoy_api::envoy::extensions::filters::network::http_connection_manager::v3::http_connection_manager::{ForwardClientCertDetails, SetCurrentClientCertDetails};
use federation_model::SpiffeId;

use crate::http::mutation::HeaderAppendAction::OverwriteIfExistsOrAdd;
use crate::http::mutation::{early, remove, set};

const HEADER: &str = "x-forwarded-client-cert";
/// Keeps the value while the connection manager removes all spellings of the header.
const SAVED: &str = "x-isthmus-client-cert";
/// Values that close each quote. An open one would hide the appended element from a parser.
const WELL_FORMED: &str = r#"^([^"\\]|"([^"\\]|\\.)*")*$"#;

/// Keeps the elements that a workload with mTLS has sent. An east-west gateway forwards what
/// clients without an identity have written, so their elements are removed.
pub(super) fn append(manager: &mut HttpConnectionManager) {
    let is_gateway = format!(
        "connection.uri_san_peer_certificate.endsWith('{}')",
        SpiffeId::GATEWAY_PATH
    );

    let sent = format!("request.headers['{HEADER}']");
    let is_kept = format!(
        "'{HEADER}' in request.headers && !{is_gateway} && {sent}.matches(r'{WELL_FORMED}')"
    );
    let value = format!("%CEL({is_kept} ? {sent} : '')%");
    let mutations = &mut manager.early_header_mutation_extensions;

    mutations.insert(
        0,
        early(vec![
            remove(SAVED),
            set(SAVED, &value, OverwriteIfExistsOrAdd),
        ]),
    );

    mutations.push(early(vec![
        set(HEADER, &format!("%REQ({SAVED})%"), OverwriteIfExistsOrAdd),
        remove(SAVED),
    ]));
    manager.set_forward_client_cert_details(ForwardClientCertDetails::AppendForward);

    // Envoy does not quote DNS names, so a CA could append an element with any identity.
    manager.set_current_client_cert_details = Some(SetCurrentClientCertDetails {
        subject: Some(true),
        cert: false,
        dns: false,
        uri: true,
    });
}
