//! How metrics, logs and traces name a workload.

use std::collections::BTreeMap;

use federation_model::ids::{MAX_WORKLOAD_NAME, is_name_character};
use federation_model::{ClusterId, SpiffeId, TrustDomain};
use serde::{Deserialize, Serialize};

/// The values of Istio's standard labels for a workload. An empty one is unknown.
#[derive(Debug, Clone, Default, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct WorkloadInfo {
    /// The name of its Deployment or other controller.
    pub name: String,
    pub namespace: String,
    /// The label `app`.
    pub app: String,
    /// The label `version`.
    pub version: String,
    /// The application that it is a version of.
    pub canonical_service: String,
    /// That version.
    pub canonical_revision: String,
}

impl WorkloadInfo {
    /// Reads the labels of a pod, with Istio's precedence.
    pub fn new(name: &str, namespace: &str, labels: &BTreeMap<String, String>) -> Self {
        let first = |keys: &[&str], default: &str| {
            keys.iter()
                .find_map(|key| labels.get(*key))
                .map_or(default, String::as_str)
                .to_owned()
        };

        Self {
            name: name.to_owned(),
            namespace: namespace.to_owned(),
            app: first(&["app"], ""),
            version: first(&["version"], ""),
            canonical_service: first(
                &[
                    "service.istio.io/canonical-name",
                    "app.kubernetes.io/name",
                    "app",
                ],
                name,
            ),
            canonical_revision: first(
                &[
                    "service.istio.io/canonical-revision",
                    "app.kubernetes.io/version",
                    "version",
                ],
                "latest",
            ),
        }
    }

    /// All values and the cluster, each followed by `:`. Proxies learn this text from the
    /// certificate of their peer, so the format is the same in all releases. It has only letters,
    /// digits and `._-:`.
    pub fn description(&self, cluster: &ClusterId) -> String {
        let Self {
            name,
            namespace,
            app,
            version,
            canonical_service,
            canonical_revision,
        } = self;

        let values = [
            name,
            namespace,
            app,
            version,
            canonical_service,
            canonical_revision,
        ];

        let mut text = String::new();

        for value in values
            .map(String::as_str)
            .into_iter()
            .chain([cluster.as_str()])
        {
            text.extend(
                value
                    .chars()
                    .filter(|c| is_name_character(*c))
                    .take(MAX_WORKLOAD_NAME)
                    .chain([':']),
            );
        }

        text
    }

    /// The workload and the cluster of a peer. Its verified `id` overrides its `description`, and
    /// an invalid description is ignored.
    pub fn identify(
        description: Option<&str>,
        id: Option<&SpiffeId>,
        clusters: &BTreeMap<TrustDomain, ClusterId>,
    ) -> (Self, Option<ClusterId>) {
        let (mut workload, cluster) = description.and_then(Self::parse).unwrap_or_default();
        if let Some(namespace) = id.and_then(SpiffeId::namespace) {
            namespace.clone_into(&mut workload.namespace);
        }

        (
            workload,
            id.and_then(|id| clusters.get(id.trust_domain()).cloned())
                .or(cluster),
        )
    }

    fn parse(description: &str) -> Option<(Self, Option<ClusterId>)> {
        let valid = |value: &str| {
            if value.len() <= MAX_WORKLOAD_NAME && value.chars().all(is_name_character) {
                Some(value.to_owned())
            } else {
                None
            }
        };

        let values: Vec<String> = description
            .strip_suffix(':')?
            .splitn(7, ':')
            .map(valid)
            .collect::<Option<_>>()?;

        let [
            name,
            namespace,
            app,
            version,
            canonical_service,
            canonical_revision,
            cluster,
        ] = values.try_into().ok()?;

        Some((
            Self {
                name,
                namespace,
                app,
                version,
                canonical_service,
                canonical_revision,
            },
            cluster.parse().ok(),
        ))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn identity_overrides_the_description() {
        use federation_model::testing::parse;

        let id = parse("spiffe://west.lab/ns/demo/sa/a");
        let clusters = [(parse("west.lab"), parse("west"))].into();
        for (description, name) in [
            ("web:bank:::web:v1:east:", "web"),
            ("w\"b:demo:::::west:", ""),
            ("web:", ""),
        ] {
            let (workload, cluster) =
                WorkloadInfo::identify(Some(description), Some(&id), &clusters);
            assert_eq!(
                (&*workload.name, &*workload.namespace, cluster),
                (name, "demo", Some(parse("west")))
            );
        }
    }

    #[test]
    fn description_follows_the_precedence_of_labels() {
        let cases: [(&[(&str, &str)], &str); 4] = [
            (&[], "web-v2:shop:::web-v2:latest:east:"),
            (
                &[("app", "web"), ("version", "v2")],
                "web-v2:shop:web:v2:web:v2:east:",
            ),
            (
                &[
                    ("app", "a"),
                    ("app.kubernetes.io/name", "b"),
                    ("service.istio.io/canonical-revision", "3"),
                ],
                "web-v2:shop:a::b:3:east:",
            ),
            (
                &[("app", "/ns/a:\"b\"")],
                "web-v2:shop:nsab::nsab:latest:east:",
            ),
        ];

        for (labels, expected) in cases {
            let labels = labels
                .iter()
                .map(|(key, value)| ((*key).to_owned(), (*value).to_owned()))
                .collect();
            let info = WorkloadInfo::new("web-v2", "shop", &labels);
            assert_eq!(info.description(&"east".parse().unwrap()), expected);
        }
    }
}
