//! Dependencies between crates point one way.

use std::collections::{BTreeMap, BTreeSet};

use crate::Problem;
use crate::workspace::Member;

/// Each crate with the crates of the workspace that it may depend on; `docs/ARCHITECTURE.md` has
/// the reasons.
const ALLOWED: &[(&str, &[&str])] = &[
    ("federation-model", &[]),
    ("federation-health", &["federation-model"]),
    ("federation-trust", &["federation-model"]),
    ("federation-api", &["federation-health", "federation-model"]),
    ("federation-kit", &["federation-model"]),
    (
        "federation-raft",
        &[
            "federation-api",
            "federation-kit",
            "federation-model",
            "federation-trust",
        ],
    ),
    (
        "federation-client",
        &[
            "federation-api",
            "federation-health",
            "federation-kit",
            "federation-model",
            "federation-trust",
        ],
    ),
    (
        "federation-server",
        &[
            "federation-api",
            "federation-client",
            "federation-health",
            "federation-kit",
            "federation-model",
            "federation-raft",
            "federation-trust",
        ],
    ),
    (
        "federation-cli",
        &[
            "agent-data-plane",
            "agent-dns",
            "agent-exports",
            "agent-imports",
            "agent-inject",
            "agent-ir",
            "agent-manifests",
            "agent-objects",
            "agent-policy",
            "agent-translate",
            "federation-api",
            "federation-client",
            "federation-health",
            "federation-model",
            "federation-trust",
        ],
    ),
    (
        "federation-testkit",
        &[
            "federation-api",
            "federation-client",
            "federation-health",
            "federation-kit",
            "federation-model",
            "federation-trust",
        ],
    ),
    (
        "agent-testkit",
        &[
            "agent-ambient",
            "agent-data-plane",
            "agent-diagnostics",
            "agent-envoy-api",
            "agent-inject",
            "agent-ir",
            "agent-manifests",
            "agent-mcs",
            "agent-objects",
            "agent-policy",
            "agent-translate",
            "agent-xds",
            "federation-kit",
            "federation-model",
            "federation-testkit",
            "federation-trust",
        ],
    ),
    (
        "agent-harness",
        &[
            "agent-agent",
            "agent-data-plane",
            "agent-ir",
            "agent-testkit",
            "agent-xds",
            "federation-client",
            "federation-kit",
            "federation-model",
            "federation-testkit",
            "federation-trust",
        ],
    ),
    (
        "agent-golden",
        &[
            "agent-ambient",
            "agent-data-plane",
            "agent-envoy-api",
            "agent-exports",
            "agent-imports",
            "agent-inject",
            "agent-ir",
            "agent-objects",
            "agent-policy",
            "agent-translate",
            "agent-view",
            "agent-xds",
            "federation-model",
        ],
    ),
    (
        "agent-diagnostics",
        &[
            "agent-ambient",
            "agent-data-plane",
            "agent-inject",
            "agent-ir",
            "agent-objects",
            "agent-policy",
            "agent-translate",
            "agent-xds",
            "federation-health",
            "federation-model",
            "federation-trust",
        ],
    ),
    ("agent-policy", &["agent-data-plane", "federation-model"]),
    (
        "agent-ir",
        &["agent-data-plane", "agent-policy", "federation-model"],
    ),
    (
        "agent-ambient",
        &[
            "agent-data-plane",
            "agent-ir",
            "agent-policy",
            "federation-model",
        ],
    ),
    (
        "agent-objects",
        &["agent-data-plane", "agent-policy", "federation-model"],
    ),
    ("agent-inject", &["agent-data-plane", "federation-model"]),
    (
        "agent-manifests",
        &[
            "agent-objects",
            "agent-policy",
            "agent-translate",
            "federation-model",
            "federation-trust",
        ],
    ),
    ("agent-data-plane", &["federation-model"]),
    (
        "agent-api",
        &["agent-data-plane", "federation-api", "federation-model"],
    ),
    (
        "agent-exports",
        &[
            "agent-data-plane",
            "agent-ir",
            "agent-objects",
            "agent-policy",
            "federation-model",
        ],
    ),
    (
        "agent-view",
        &["agent-exports", "agent-ir", "federation-model"],
    ),
    (
        "agent-imports",
        &[
            "agent-data-plane",
            "agent-exports",
            "agent-ir",
            "agent-objects",
            "federation-model",
        ],
    ),
    (
        "agent-mcs",
        &[
            "agent-data-plane",
            "agent-exports",
            "agent-imports",
            "agent-objects",
            "federation-model",
        ],
    ),
    (
        "agent-translate",
        &[
            "agent-data-plane",
            "agent-exports",
            "agent-inject",
            "agent-ir",
            "agent-objects",
            "agent-policy",
            "federation-model",
        ],
    ),
    (
        "agent-dns",
        &["agent-ir", "federation-kit", "federation-model"],
    ),
    ("agent-envoy-api", &[]),
    (
        "agent-xds",
        &[
            "agent-data-plane",
            "agent-envoy-api",
            "agent-inject",
            "agent-ir",
            "agent-policy",
            "east-west-gateway-route",
            "federation-kit",
            "federation-model",
            "federation-trust",
        ],
    ),
    (
        "agent-kubernetes",
        &[
            "agent-data-plane",
            "agent-exports",
            "agent-imports",
            "agent-inject",
            "agent-mcs",
            "agent-objects",
            "agent-translate",
            "federation-kit",
            "federation-model",
        ],
    ),
    (
        "agent-agent",
        &[
            "agent-ambient",
            "agent-api",
            "agent-data-plane",
            "agent-diagnostics",
            "agent-dns",
            "agent-envoy-api",
            "agent-exports",
            "agent-imports",
            "agent-inject",
            "agent-ir",
            "agent-kubernetes",
            "agent-manifests",
            "agent-mcs",
            "agent-objects",
            "agent-policy",
            "agent-translate",
            "agent-view",
            "agent-xds",
            // Only its tests.
            "east-west-gateway-route",
            "federation-api",
            "federation-client",
            "federation-health",
            "federation-kit",
            "federation-model",
            "federation-trust",
        ],
    ),
    (
        "east-west-gateway-route",
        &["agent-data-plane", "federation-model"],
    ),
    (
        "east-west-gateway-data-path",
        &[
            "agent-data-plane",
            "east-west-gateway-route",
            "federation-kit",
            "federation-model",
            "federation-trust",
        ],
    ),
    (
        "east-west-gateway-gateway",
        &[
            "agent-api",
            "agent-data-plane",
            "east-west-gateway-data-path",
            "east-west-gateway-route",
            "federation-api",
            "federation-kit",
            "federation-model",
            "federation-trust",
        ],
    ),
    (
        "east-west-gateway-node",
        &[
            "agent-ambient",
            "agent-api",
            "agent-data-plane",
            "agent-inject",
            "east-west-gateway-data-path",
            "east-west-gateway-route",
            "federation-kit",
            "federation-model",
            "federation-trust",
        ],
    ),
];

/// Prefix of end-to-end crates. They may depend on any crate, and no other crate may depend on
/// them.
const END_TO_END: &str = "multi-cluster-e2e-";

/// Depends on all third-party crates, but uses none.
const FEATURES: &str = "multi-cluster-e2e-features";

/// The tests of each crate may depend on these crates.
const FOR_TESTS: [&str; 4] = [
    FEATURES,
    "federation-testkit",
    "agent-testkit",
    "agent-harness",
];

/// The tests of the node proxy configure it with a real agent, so they may use the agent's crates.
const NODE_PROXY: &str = "east-west-gateway-node";

/// Third-party crates that only one crate of the workspace may use.
const CONFINED: [(&str, &str); 3] = [
    ("openraft", "federation-raft"),
    ("sled", "federation-raft"),
    ("kube", "agent-kubernetes"),
];

/// Dependencies that are not allowed, including those of tests.
#[must_use]
pub fn problems(members: &[Member]) -> Vec<Problem> {
    let allowed: BTreeMap<&str, &[&str]> = ALLOWED.iter().copied().collect();
    let workspace: BTreeSet<&str> = members.iter().map(|member| member.name.as_str()).collect();
    let mut problems = Vec::new();

    for member in members {
        for name in member.dependencies.union(&member.dev_dependencies) {
            if let Some((confined, owner)) = CONFINED.iter().find(|(confined, _)| confined == name)
                && ![*owner, FEATURES].contains(&member.name.as_str())
                && !(member.name.starts_with(END_TO_END) && *confined == "kube")
            {
                problems.push(Problem::new(
                    &member.name,
                    format!("only {owner} may depend on {confined}"),
                ));
            }

            if !workspace.contains(name.as_str()) {
                continue;
            }

            let is_for_tests = FOR_TESTS.contains(&name.as_str())
                || (member.name == NODE_PROXY && name.starts_with("agent-"));
            if is_for_tests && !member.dependencies.contains(name) {
                continue;
            }

            if name.starts_with(END_TO_END) && !member.name.starts_with(END_TO_END) {
                problems.push(Problem::new(
                    &member.name,
                    format!("only end-to-end tests may depend on {name}"),
                ));
            } else if !member.name.starts_with(END_TO_END)
                && !allowed
                    .get(member.name.as_str())
                    .is_some_and(|may| may.contains(&name.as_str()))
            {
                problems.push(Problem::new(
                    &member.name,
                    format!("may not depend on {name}"),
                ));
            }
        }

        if !member.name.starts_with(END_TO_END) && !allowed.contains_key(member.name.as_str()) {
            problems.push(Problem::new(
                &member.name,
                "is missing in the list of allowed dependencies",
            ));
        }
    }

    problems
}

#[cfg(test)]
mod tests {
    use super::*;

    fn member(name: &str, dependencies: &[&str], dev_dependencies: &[&str]) -> Member {
        let set = |names: &[&str]| names.iter().map(|name| (*name).to_owned()).collect();
        Member {
            dependencies: set(dependencies),
            dev_dependencies: set(dev_dependencies),
            ..Member::sample(name)
        }
    }

    #[test]
    fn forbidden_dependencies_are_found() {
        let members = [
            member("federation-model", &["serde"], &["federation-kit"]),
            member("federation-kit", &["tokio"], &[]),
            member("federation-server", &["sled", "multi-cluster-e2e-lab"], &[]),
            member("multi-cluster-e2e-lab", &["federation-server"], &[]),
            member("federation-surprise", &[], &[]),
        ];

        let found: Vec<String> = problems(&members).iter().map(ToString::to_string).collect();
        assert_eq!(
            found,
            [
                "federation-model: may not depend on federation-kit",
                "federation-server: only end-to-end tests may depend on multi-cluster-e2e-lab",
                "federation-server: only federation-raft may depend on sled",
                "federation-surprise: is missing in the list of allowed dependencies",
            ]
        );
    }

    #[test]
    fn allowed_dependencies_are_accepted() {
        let members = [
            member("federation-model", &[], &[]),
            member("federation-raft", &["federation-model", "openraft"], &[]),
        ];
        assert_eq!(problems(&members), []);
    }
}
