//! Why `kubectl` or Helm has failed. Both tell that only in their text, which no other module reads.

use crate::failure::{Failure, Kind};

/// The causes that a command handles or explains.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum ToolError {
    /// The object does not exist.
    NotFound,
    /// The API server has no such kind, for example without its CRD.
    UnknownKind,
    /// Helm has no release with this name.
    UnknownRelease,
    /// RBAC, or a proxy before the API server, denies the request.
    NotPermitted,
    /// The pod violates the pod security standard of its namespace.
    PodSecurity,
    /// The object exceeds a ResourceQuota.
    Quota,
    Other,
}

impl ToolError {
    /// Classifies what the program has printed. Among several errors, the first one in the order of
    /// the variants counts.
    pub(crate) fn classify(output: &str) -> Self {
        if output.contains("(NotFound)") {
            Self::NotFound
        } else if output.contains("doesn't have a resource type") {
            Self::UnknownKind
        } else if output.contains("release: not found") {
            Self::UnknownRelease
        } else if output.contains("forbidden: User ") || output.contains("connection: Forbidden") {
            Self::NotPermitted
        } else if output.contains("violates PodSecurity") {
            Self::PodSecurity
        } else if output.contains("exceeded quota") {
            Self::Quota
        } else {
            Self::Other
        }
    }

    /// The failure of a command that does not handle this error.
    pub(super) fn into_failure(self, cause: String) -> Failure {
        let kind = match self {
            Self::NotFound => Kind::NotFound,
            _ => Kind::Unreachable,
        };
        Failure::new(kind, cause).with_tool_error(self)
    }
}

#[cfg(test)]
mod tests {
    use super::ToolError::{self, *};

    #[rustfmt::skip]
    const OUTPUTS: &[(ToolError, &str)] = &[
        (NotFound, r#"Error from server (NotFound): pods "a" not found"#),
        (UnknownKind, r#"error: the server doesn't have a resource type "gatewayclasses""#),
        (UnknownRelease, "Error: release: not found"),
        (NotPermitted, r#"Error from server (Forbidden): users "a" is forbidden: User "b" cannot impersonate resource "users""#),
        (NotPermitted, r#"error: error upgrading connection: pods "a" is forbidden: User "b" cannot create resource "pods/portforward""#),
        (NotPermitted, "error: error upgrading connection: Forbidden"),
        (PodSecurity, r#"Error from server (Forbidden): pods "a" is forbidden: violates PodSecurity "baseline:latest""#),
        (Quota, r#"Error from server (Forbidden): pods "a" is forbidden: exceeded quota: compute"#),
        (Other, r#"Error from server (Forbidden): admission webhook "a" denied the request: requests are forbidden"#),
        (Other, "Unable to connect to the server: dial tcp 192.0.2.1:6443: i/o timeout"),
    ];

    #[test]
    fn each_output_has_its_cause() {
        for (expected, output) in OUTPUTS {
            assert_eq!(ToolError::classify(output), *expected, "{output}");
        }
    }
}
