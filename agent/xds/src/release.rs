//! Finds Envoys of an untested release. Policies depend on runtime guards and on details of
//! certificate validation, which Envoy changes between minor releases.

use std::collections::BTreeMap;

use crate::status::Nodes;

/// The minor release of Envoy that the tests use.
pub const TESTED: &str = "1.40";

/// One message with the next step for each untested version among the connected Envoys.
pub fn untested(nodes: &Nodes) -> Vec<String> {
    let mut examples = BTreeMap::new();
    // Node proxies report the version of Isthmus, and acknowledge no xDS resources.
    let envoys = nodes.iter().filter(|(_, status)| !status.acked.is_empty());
    for (node, status) in envoys {
        if let Some(version) = &status.version
            && version
                .rsplit_once('.')
                .is_none_or(|(minor, _patch)| minor != TESTED)
        {
            examples.entry(version).or_insert(node);
        }
    }

    let describe = |(version, node)| {
        format!(
            "proxies such as {node} run Envoy {version}; use Envoy {TESTED} (sidecars.image), and restart them"
        )
    };
    examples.into_iter().map(describe).collect()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::NodeStatus;

    #[test]
    fn only_envoys_of_another_minor_release_are_reported() {
        let node_proxy = |version: &str| NodeStatus {
            version: Some(version.to_owned()),
            ..NodeStatus::default()
        };
        let envoy = |version| NodeStatus {
            acked: [("cds", String::new())].into(),
            ..node_proxy(version)
        };
        let nodes = [
            ("demo/a", envoy("1.40.2")),
            ("demo/b", envoy("1.41.0")),
            ("demo/c", envoy("1.41.0")),
            ("kube-system/node", node_proxy("0.3.0")),
        ];

        let found = untested(&nodes.map(|(name, status)| (name.to_owned(), status)).into());
        assert_eq!(
            found,
            [
                "proxies such as demo/b run Envoy 1.41.0; use Envoy 1.40 (sidecars.image), and restart them"
            ]
        );
    }
}
