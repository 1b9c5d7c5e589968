//! Gives a connection at most one identity: the only URI name of a verified certificate.
//!
//! Envoy's SPIFFE validator selects the CAs by the first URI name, and accepts any further names.
//! So each filter chain with mesh mTLS begins with [`require_identity`]. After it, rules, logs and
//! headers see the same identity, whether Envoy gives them the first URI name or all.

use agent_envoy_api::envoy::config::core::v3::TypedExtensionConfig;
use agent_envoy_api::envoy::config::listener::v3::Filter;
use agent_envoy_api::envoy::config::rbac::v3::permission::Rule;
use agent_envoy_api::envoy::config::rbac::v3::principal::Identifier;
use agent_envoy_api::envoy::config::rbac::v3::rbac::Action;
use agent_envoy_api::envoy::config::rbac::v3::{Principal, Rbac};
use agent_envoy_api::envoy::extensions::filters::common::set_filter_state::v3::FilterStateValue;
use agent_envoy_api::envoy::extensions::filters::network::rbac::v3::Rbac as NetworkRbac;
use agent_envoy_api::envoy::extensions::filters::network::set_filter_state::v3::Config;
use agent_envoy_api::envoy::extensions::rbac::principals::mtls_authenticated::v3::Config as MtlsAuthenticated;
use agent_envoy_api::envoy::r#type::matcher::v3::{
    FilterStateMatcher, StringMatcher, filter_state_matcher,
};
use federation_model::Serial;
use federation_model::spiffe_id::MAX_SPIFFE_ID;

use super::PEER;
use super::logic::{policy, principal};
use crate::common::listener::{REFUSED, filter};
use crate::common::messages::{exact, extension, prefix};
use crate::common::{filter_state, tls};

/// In CEL: the first URI name of the client's certificate.
pub(super) const FIRST_URI: &str = "connection.uri_san_peer_certificate";
/// In CEL: whether the client has a verified certificate with a URI name. An ingress gateway can
/// also accept unverified certificates.
pub(super) const HAS_VERIFIED_URI: &str =
    "has(connection.uri_san_peer_certificate) && connection.peer_certificate_valid";

/// The filter state with all URI names, separated by commas.
const URIS: &str = "isthmus.client_uris";
/// The filter state with the identity, or with [`NO_IDENTITY`].
const IDENTITY: &str = "isthmus.client_id";
const NO_IDENTITY: &str = "none";
/// The format of that state.
pub(crate) const VERIFIED_CLIENT: &str = "%FILTER_STATE(isthmus.client_id:PLAIN)%";
/// The filter state with the serial number of the certificate.
const SERIAL: &str = "isthmus.client_serial";

/// A SPIFFE id, whose segments are neither `.` nor `..`. It has no separator of
/// `x-forwarded-client-cert`, ALPN lists or statistics.
const SPIFFE_ID: &str = r"^spiffe://[a-z0-9._-]+(/(\.?\.?[\w-]|\.\.\.)[\w.-]*)+$";

/// Closes the connections of clients without exactly one identity.
///
/// The filters are part of their chain. Discovered rules also apply to the connections of older
/// chains, which can lack the filter state.
pub(crate) fn require_identity() -> [Filter; 2] {
    // RBAC decides only at the first byte of the client, so a TCP proxy also needs a gate.
    let gate = format!("%CEL(filter_state['{IDENTITY}'] == b'{NO_IDENTITY}' ? '{REFUSED}' : '')%");
    let mut values = identity_values();
    values.push(filter_state::string(SERIAL, "%DOWNSTREAM_PEER_SERIAL%"));
    values.push(filter_state::cluster_value(&gate));

    let identified = policy(
        Rule::Any(true),
        state(IDENTITY, prefix("spiffe://".to_owned())),
    );
    let rules = Rbac {
        action: Action::Allow.into(),
        policies: [("one identity".to_owned(), identified)].into(),
    };
    let rbac = NetworkRbac {
        rules: Some(rules),
        stat_prefix: "client_identity.".to_owned(),
        ..NetworkRbac::default()
    };

    [after_handshake(values), filter("client_identity", &rbac)]
}

/// For clients from outside of the mesh, whose certificates need not have an identity.
pub(crate) fn derive_identity() -> Filter {
    after_handshake(identity_values())
}

fn identity_values() -> Vec<FilterStateValue> {
    // Filter state has the type `bytes`, which CEL does not compare with a string. Each further
    // name adds at least a comma.
    let is_alone = format!("size(filter_state['{URIS}']) == size({FIRST_URI})");
    let is_spiffe_id =
        format!("size({FIRST_URI}) <= {MAX_SPIFFE_ID} && {FIRST_URI}.matches(r'{SPIFFE_ID}')");
    let identity = format!(
        "%CEL({HAS_VERIFIED_URI} && {is_alone} && {is_spiffe_id} ? {FIRST_URI} : '{NO_IDENTITY}')%"
    );

    // An error of the expression sets nothing, and then both the gate and RBAC deny the client.
    vec![
        filter_state::string(URIS, PEER),
        filter_state::non_empty_string(IDENTITY, &identity),
    ]
}

fn after_handshake(values: Vec<FilterStateValue>) -> Filter {
    filter_state::set(&Config {
        on_downstream_tls_handshake: values,
        ..Config::default()
    })
}

/// Clients whose verified certificate has a matching URI name. Envoy's principal `authenticated`
/// would also match DNS names, the subject, and unverified certificates.
pub(super) fn authenticated(id: StringMatcher) -> Principal {
    let config = MtlsAuthenticated {
        san_matcher: Some(tls::uri(id)),
    };
    principal(Identifier::Custom(extension(
        "envoy.rbac.principals.mtls_authenticated",
        &config,
    )))
}

/// The argument of [`authenticated`]. `None` for another extension.
pub(super) fn id_matcher(custom: &TypedExtensionConfig) -> Option<StringMatcher> {
    let config: MtlsAuthenticated = custom.typed_config.as_ref()?.to_msg().ok()?;
    config.san_matcher?.matcher
}

/// Clients for which [`derive_identity`] has found no identity.
pub(super) fn without_identity() -> Principal {
    state(IDENTITY, exact(NO_IDENTITY.to_owned()))
}

/// Clients whose certificate has this serial number.
pub(super) fn with_serial(serial: &Serial) -> Principal {
    let digits = serial.to_string();

    // Envoy writes two digits for each byte, except for the number zero.
    state(
        SERIAL,
        exact(if digits == "00" {
            "0".to_owned()
        } else {
            digits
        }),
    )
}

fn state(key: &str, value: StringMatcher) -> Principal {
    let matcher = Some(filter_state_matcher::Matcher::StringMatch(value));
    principal(Identifier::FilterState(FilterStateMatcher {
        key: key.to_owned(),
        matcher,
    }))
}
