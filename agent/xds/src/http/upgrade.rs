//! Upgrades to any protocol. Envoy rejects those that are not in its list, which has no wildcard.
//! So the protocol has a listed name while Envoy checks it. Envoy forwards further data only after
//! the server has accepted the upgrade.

use agent_envoy_api::envoy::config::common::mutation_rules::v3::HeaderMutation;
use agent_envoy_api::envoy::extensions::filters::http::header_mutation::v3 as filter;
use agent_envoy_api::envoy::extensions::filters::network::http_connection_manager::v3::http_connection_manager::UpgradeConfig;

use super::composite;
use super::mutation::HeaderAppendAction::{OverwriteIfExists, OverwriteIfExistsOrAdd};
use super::mutation::{remove, set};
use crate::common::matcher::{self, FieldMatcher};

/// The header that keeps the original name.
const SAVED: &str = "x-isthmus-upgrade";
/// The name of all protocols except WebSocket, which routes often match.
const OTHER: &str = "other";

pub(super) fn allowed() -> Vec<UpgradeConfig> {
    let allow = |name: &str| UpgradeConfig {
        upgrade_type: name.to_owned(),
        ..UpgradeConfig::default()
    };
    ["websocket", "CONNECT", OTHER].map(allow).into()
}

pub(super) fn rename() -> [HeaderMutation; 2] {
    let is_other =
        "has(request.headers.upgrade) && !request.headers.upgrade.matches('(?i)^websocket$')";
    [
        set(SAVED, "%REQ(upgrade)%", OverwriteIfExistsOrAdd),
        set(
            "upgrade",
            &format!("%CEL({is_other} ? '{OTHER}' : '')%"),
            OverwriteIfExists,
        ),
    ]
}

/// The case of a composite filter, which must precede the filters that read the header.
pub(super) fn restore() -> FieldMatcher {
    let request_mutations = vec![
        set("upgrade", &format!("%REQ({SAVED})%"), OverwriteIfExists),
        remove(SAVED),
    ];
    let mutations = Some(filter::Mutations {
        request_mutations,
        ..filter::Mutations::default()
    });
    let restore = composite::run("upgrade", &filter::HeaderMutation { mutations });
    matcher::if_header("upgrade", restore)
}
