//! Changes of request headers that do not depend on a route.

use agent_envoy_api::envoy::config::common::mutation_rules::v3::HeaderMutation;
use agent_envoy_api::envoy::config::common::mutation_rules::v3::header_mutation::{
    Action, RemoveOnMatch,
};
use agent_envoy_api::envoy::config::core::v3::{
    HeaderValue, HeaderValueOption, TypedExtensionConfig,
};
use agent_envoy_api::envoy::extensions::http::early_header_mutation::header_mutation::v3::HeaderMutation as EarlyMutation;

use crate::common::messages::{extension, regex};

pub(crate) use agent_envoy_api::envoy::config::core::v3::header_value_option::HeaderAppendAction;

/// Sets a header, unless the format string results in an empty value.
pub(crate) fn set(name: &str, format: &str, when: HeaderAppendAction) -> HeaderMutation {
    let header = Some(HeaderValue {
        key: name.to_owned(),
        value: format.to_owned(),
    });

    HeaderMutation {
        action: Some(Action::Append(HeaderValueOption {
            header,
            append_action: when.into(),
        })),
    }
}

pub(crate) fn remove(name: &str) -> HeaderMutation {
    HeaderMutation {
        action: Some(Action::Remove(name.to_owned())),
    }
}

/// Removes the headers whose names match a regular expression.
pub(crate) fn remove_matching(names: &str) -> HeaderMutation {
    HeaderMutation {
        action: Some(Action::RemoveOnMatch(RemoveOnMatch {
            key_matcher: Some(regex(names.to_owned())),
        })),
    }
}

pub(crate) fn early(mutations: Vec<HeaderMutation>) -> TypedExtensionConfig {
    extension(
        "envoy.http.early_header_mutation.header_mutation",
        &EarlyMutation { mutations },
    )
}
