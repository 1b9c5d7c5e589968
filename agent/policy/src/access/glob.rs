//! Texts with a wildcard, for Envoy.

use agent_data_plane::client_rules::Glob;

/// A regular expression for the same texts, in which `any` stands for the characters that `*`
/// includes.
pub fn glob_regex(glob: &Glob, any: &str) -> String {
    match glob {
        Glob::Exact(text) => regex::escape(text),
        Glob::Prefix(text) => format!("{}{any}*", regex::escape(text)),
        Glob::Suffix(text) => format!("{any}*{}", regex::escape(text)),
        Glob::Any => format!("{any}+"),
    }
}
