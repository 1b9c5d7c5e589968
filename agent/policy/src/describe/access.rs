//! Describes authorization policies.

use std::fmt;

use super::quoted;
use crate::{Attribute, AuthorizationRule, Condition, Glob, IpRange, PolicyAction, Text};

impl AuthorizationRule {
    /// The clients that it is about.
    pub fn describe_clients(&self) -> String {
        describe(&self.from, "all clients")
    }

    /// The requests that it is about, and further conditions.
    pub fn describe_requests(&self) -> String {
        let when: Vec<String> = self.when.iter().map(ToString::to_string).collect();
        match (self.to.is_empty(), when.is_empty()) {
            (true, true) => "all requests".to_owned(),
            (true, false) => when.join(", "),
            (false, true) => describe(&self.to, ""),
            (false, false) => format!("{}, and {}", describe(&self.to, ""), when.join(", ")),
        }
    }
}

/// The entries, one of which must be fulfilled.
fn describe(entries: &[Vec<Condition>], all: &str) -> String {
    if entries.is_empty() {
        return all.to_owned();
    }

    let entry = |entry: &Vec<Condition>| {
        entry
            .iter()
            .map(ToString::to_string)
            .collect::<Vec<_>>()
            .join(", ")
    };
    entries.iter().map(entry).collect::<Vec<_>>().join(" or ")
}

impl fmt::Display for PolicyAction {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Allow => f.write_str("allow"),
            Self::Deny => f.write_str("refuse"),
            Self::Custom(authorizer) => write!(f, "ask {}", quoted(authorizer)),
            Self::Audit => f.write_str("log"),
        }
    }
}

impl fmt::Display for Condition {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let globs =
            |globs: &[Glob]| list(globs.iter().map(|glob| quoted(&String::from(glob.clone()))));

        let ranges = |ranges: &[IpRange]| list(ranges.iter().map(|range| String::from(*range)));
        let (name, values) = match &self.attribute {
            Attribute::Identity(clients) => ("client", list(clients)),
            Attribute::Address(all) => ("address", ranges(all)),
            Attribute::ForwardedAddress(all) => ("forwarded address", ranges(all)),
            Attribute::Destination(all) => ("address of the pod", ranges(all)),
            Attribute::Port(ports) => ("port", list(ports)),
            Attribute::ServerName(names) => ("SNI", globs(names)),
            Attribute::Host(hosts) => ("host", globs(hosts)),
            Attribute::Method(methods) => ("method", globs(methods)),
            Attribute::Path(paths) => ("path", list(paths.iter().map(path))),
            Attribute::Header(name, values) => {
                let not = if self.is_negated { "not " } else { "" };
                return write!(f, "header {} {not}{}", quoted(name), globs(values));
            }
            Attribute::TokenSubject(subjects) => ("token of", globs(subjects)),
            Attribute::Claim(names, values) => {
                let not = if self.is_negated { "not " } else { "" };
                return write!(
                    f,
                    "claim {} {not}{}",
                    quoted(&names.join(".")),
                    globs(values)
                );
            }
        };

        write!(
            f,
            "{name} {}{values}",
            if self.is_negated { "not " } else { "" }
        )
    }
}

fn list<T: fmt::Display>(values: impl IntoIterator<Item = T>) -> String {
    values
        .into_iter()
        .map(|value| value.to_string())
        .collect::<Vec<_>>()
        .join(" or ")
}

fn path(path: &Text) -> String {
    match path {
        Text::Exact(text) => quoted(text),
        Text::Prefix(text) => quoted(&format!("{text}*")),
        Text::Regex(pattern) => quoted(pattern.as_str()),
    }
}
