//! Changes of headers.

use agent_envoy_api::envoy::config::core::v3::header_value_option::HeaderAppendAction;
use agent_envoy_api::envoy::config::core::v3::{HeaderValue, HeaderValueOption};
use agent_policy::HeaderChanges;

pub(super) fn options(changes: &HeaderChanges) -> Vec<HeaderValueOption> {
    let option = |append_action: HeaderAppendAction| {
        move |(name, value): &(String, String)| HeaderValueOption {
            // Envoy would replace what is between two percent signs.
            header: Some(HeaderValue {
                key: name.clone(),
                value: if changes.has_variables {
                    value.clone()
                } else {
                    value.replace('%', "%%")
                },
            }),
            append_action: append_action.into(),
        }
    };

    let set = changes
        .set
        .iter()
        .map(option(HeaderAppendAction::OverwriteIfExistsOrAdd));

    set.chain(
        changes
            .add
            .iter()
            .map(option(HeaderAppendAction::AppendIfExistsOrAdd)),
    )
    .collect()
}
