//! Filters that run only for some requests. Each composite filter costs every request about as much
//! as a simple filter, so unrelated cases share one.

use agent_envoy_api::envoy::extensions::filters::http::composite::v3::{
    Composite, ExecuteFilterAction,
};
use agent_envoy_api::envoy::extensions::filters::network::http_connection_manager::v3::HttpFilter;
use prost::{Message, Name};

use super::http_filter;
use crate::common::matcher::{self, FieldMatcher, OnMatch};
use crate::common::messages::extension;

/// Runs the filter of the first case that matches.
pub(super) fn filter(name: &str, cases: impl IntoIterator<Item = FieldMatcher>) -> HttpFilter {
    let matcher = Some(matcher::first_of(cases));
    http_filter(name, &Composite { matcher })
}

/// The action of a case.
pub(super) fn run<M: Message + Name>(name: &str, config: &M) -> OnMatch {
    let typed_config = Some(extension(name, config));
    matcher::action(name, &ExecuteFilterAction { typed_config })
}
