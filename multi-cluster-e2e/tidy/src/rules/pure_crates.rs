//! Pure crates have no async runtime, clock, randomness or I/O: time and ids are arguments.
//!
//! This rule checks what is linked into them. Clippy checks their code, by the lists in
//! `.clippy-pure.toml`.

use std::path::Path;

use crate::Problem;
use crate::workspace::Member;

/// The pure crates.
const PURE: [&str; 15] = [
    "federation-model",
    "federation-health",
    "agent-policy",
    "agent-ir",
    "agent-ambient",
    "agent-inject",
    "agent-objects",
    "agent-data-plane",
    "agent-exports",
    "agent-view",
    "agent-imports",
    "agent-mcs",
    "agent-translate",
    "east-west-gateway-route",
    "multi-cluster-e2e-history",
];

/// Crates that contain a runtime, sockets or randomness.
const IMPURE: [&str; 15] = [
    "tokio",
    "async-std",
    "smol",
    "async-io",
    "async-executor",
    "futures-executor",
    "mio",
    "socket2",
    "hyper",
    "tonic",
    "reqwest",
    "rand",
    "getrandom",
    "fastrand",
    "uuid",
];

/// Pure crates that link an impure one, or whose `.clippy.toml` is no link to the lists for pure
/// crates.
#[must_use]
pub fn problems(members: &[Member], root: &Path) -> Vec<Problem> {
    let mut problems = Vec::new();
    for member in members
        .iter()
        .filter(|member| PURE.contains(&member.name.as_str()))
    {
        let impure = IMPURE.iter().filter(|name| member.linked.contains(**name));
        problems.extend(
            impure.map(|name| Problem::new(&member.name, format!("is pure, but links {name}"))),
        );

        let lists = root
            .join(&member.directory)
            .join(".clippy.toml")
            .read_link();

        if !lists.is_ok_and(|target| target.ends_with(".clippy-pure.toml")) {
            problems.push(Problem::new(
                &member.name,
                "is pure: link its `.clippy.toml` to `.clippy-pure.toml`",
            ));
        }
    }

    problems
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn linked_runtimes_and_missing_clippy_lists_are_found() {
        let mut member = Member {
            directory: "agent/imports".to_owned(),
            ..Member::sample("agent-imports")
        };
        member.dev_dependencies.insert("tokio".to_owned());
        assert_eq!(
            problems(std::slice::from_ref(&member), &crate::repository::root()),
            []
        );

        member.linked.insert("tokio".to_owned());
        member.directory = "agent/agent".to_owned();
        assert_eq!(problems(&[member], &crate::repository::root()).len(), 2);
    }
}
