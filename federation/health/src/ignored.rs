//! Resources that an agent ignores, in whole or in part.

use std::fmt;

use federation_model::ServiceId;
use federation_model::policy::Scope;
use federation_model::spelling::{nearest, nearest_service};
use serde::Serialize;

/// Maximum number of them in a report.
pub const MAX_IGNORED: usize = 100;

/// Maximum number of [`IgnoredResource::services`].
pub const MAX_SCOPES: usize = 8;

/// The kind of a manifest that cannot be read.
pub const FILE: &str = "File";

/// One cause for which a resource does not apply as it is written.
#[derive(Debug, Clone, Default, PartialEq, Eq, PartialOrd, Ord, Serialize)]
pub struct IgnoredResource {
    /// For example `ServiceExport`, or [`FILE`].
    pub kind: String,
    /// `namespace/name`, a name, or a file.
    pub name: String,
    /// The code of the cause, as in `isthmus analyze`.
    pub reason: String,
    /// The field, and what is wrong with it.
    pub cause: String,
    /// The services that it names, or applies to.
    #[serde(skip)]
    pub services: Vec<Scope>,
    /// Whether these services do not exist, so that it is probably meant for similar ones.
    #[serde(skip)]
    pub is_unresolved: bool,
    /// Whether the problem `policy_not_enforced` lists it.
    #[serde(skip)]
    pub is_security_policy: bool,
}

impl IgnoredResource {
    /// Whether it can be the reason why requests to `service` do not go as expected.
    pub fn concerns(&self, service: &ServiceId) -> bool {
        let is_meant = |scope: &Scope| match scope {
            Scope::All => true,
            Scope::Service(named) => nearest_service(named, [service]).is_some(),
            // A resource without a namespace ends up in `default`.
            Scope::Namespace(named) => {
                named.as_str() == "default"
                    || nearest(named.as_str(), [service.namespace.as_str()]).is_some()
            }
        };

        self.services
            .iter()
            .any(|scope| scope.includes(service) || (self.is_unresolved && is_meant(scope)))
    }

    /// The command that shows it. Operators copy it to a shell, so it has only plain names.
    pub fn command(&self) -> String {
        let is_plain = |text: &str| {
            let is_allowed = |c: char| c.is_ascii_alphanumeric() || "-._".contains(c);
            text.starts_with(|c: char| c.is_ascii_alphanumeric()) && text.chars().all(is_allowed)
        };

        let kind = self.kind.to_ascii_lowercase();
        match self.name.split_once('/') {
            _ if self.kind == FILE => "isthmus analyze DIRECTORY".to_owned(),
            Some((namespace, name)) if [&kind, namespace, name].into_iter().all(is_plain) => {
                format!("kubectl -n {namespace} describe {kind} {name}")
            }
            None if is_plain(&kind) && is_plain(&self.name) => {
                format!("kubectl describe {kind} {}", self.name)
            }
            _ => "kubectl events -A --types=Warning".to_owned(),
        }
    }
}

impl fmt::Display for IgnoredResource {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} {}: {}", self.kind, self.name, self.cause)
    }
}

#[cfg(test)]
mod tests {
    use federation_model::testing::parse;

    use super::*;

    #[test]
    fn only_an_unresolved_name_concerns_similar_services() {
        for (scope, is_unresolved, expected) in [
            ("demo/echo", false, true),
            ("demo/*", false, true),
            ("demo/ecoh", false, false),
            ("demo/ecoh", true, true),
            ("default/echo", true, true),
            ("default/*", true, true),
            ("dmeo/*", true, true),
            ("shop/*", true, false),
        ] {
            let resource = IgnoredResource {
                services: vec![parse(scope)],
                is_unresolved,
                ..IgnoredResource::default()
            };
            assert_eq!(resource.concerns(&parse("demo/echo")), expected, "{scope}");
        }
    }

    #[test]
    fn command_has_no_text_that_a_shell_would_run() {
        let command = |name: &str| {
            let resource = IgnoredResource {
                kind: "ServiceExport".to_owned(),
                name: name.to_owned(),
                ..IgnoredResource::default()
            };
            resource.command()
        };

        assert_eq!(
            command("demo/echo"),
            "kubectl -n demo describe serviceexport echo"
        );
        for name in ["demo/a;reboot", "demo/--server=x", "$(id)"] {
            assert_eq!(command(name), "kubectl events -A --types=Warning");
        }
    }
}
