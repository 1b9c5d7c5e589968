//! What Kubernetes calls a kind.

use crate::ObjectKey;
use crate::cni_policy::{ANTREA, AWS, CALICO};

/// A kind and where the API server serves it.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Resource {
    /// In manifests: `EndpointSlice`.
    pub kind: &'static str,
    /// The plural of `kind`: `EndpointSlices`.
    pub plural: &'static str,
    /// API group; empty for the core group.
    pub group: &'static str,
    /// The versions that are read, the preferred one first. Their schemas must be compatible.
    pub versions: &'static [&'static str],
    /// Whether its objects are in namespaces.
    pub namespaced: bool,
    /// What does not work while the CRD is not installed, for a warning. `None` if the kind is
    /// optional or part of Kubernetes itself.
    pub without_crd: Option<&'static str>,
}

impl Resource {
    /// A namespaced kind that is optional or part of Kubernetes.
    pub(crate) const fn namespaced(
        group: &'static str,
        versions: &'static [&'static str],
        kind: &'static str,
        plural: &'static str,
    ) -> Self {
        Self {
            kind,
            plural,
            group,
            versions,
            namespaced: true,
            without_crd: None,
        }
    }

    /// The resource in URLs and roles: `endpointslices`.
    pub fn name(&self) -> String {
        self.plural.to_ascii_lowercase()
    }

    /// The kind in messages. It names the vendor if another group has the same kind.
    pub fn title(&self) -> &'static str {
        match (self.group, self.kind) {
            ("networking.istio.io", "Gateway") => "Istio Gateway",
            (CALICO, "NetworkPolicy") => "Calico NetworkPolicy",
            (ANTREA, "NetworkPolicy") => "Antrea NetworkPolicy",
            (ANTREA, "ClusterNetworkPolicy") => "Antrea ClusterNetworkPolicy",
            (AWS, "ClusterNetworkPolicy") => "AWS ClusterNetworkPolicy",
            _ => self.kind,
        }
    }

    /// The value of metric labels: `endpoint_slices`, `http_routes`.
    pub fn label(&self) -> String {
        let mut label = match self.title().split_once(' ') {
            Some((vendor, _)) => format!("{}_", vendor.to_ascii_lowercase()),
            None => String::new(),
        };

        let mut chars = self.plural.chars().peekable();
        let mut after_lowercase = false;

        while let Some(c) = chars.next() {
            let word_begins = c.is_uppercase()
                && (after_lowercase || chars.peek().is_some_and(|c| c.is_lowercase()));
            if word_begins && !label.is_empty() && !label.ends_with('_') {
                label.push('_');
            }
            label.push(c.to_ascii_lowercase());
            after_lowercase = c.is_lowercase();
        }

        label
    }

    /// The path of all its objects in `version`.
    pub fn path(&self, version: &str) -> String {
        match self.group {
            "" => format!("/api/{version}/{}", self.name()),
            group => format!("/apis/{group}/{version}/{}", self.name()),
        }
    }

    /// The path of one object in `version`.
    pub fn object_path(&self, version: &str, key: &ObjectKey) -> String {
        let all = self.path(version);
        match all.rsplit_once('/') {
            Some((api, name)) if self.namespaced => {
                format!("{api}/namespaces/{}/{name}/{}", key.namespace, key.name)
            }
            _ => format!("{all}/{}", key.name),
        }
    }

    /// `apiVersion` in manifests.
    pub fn api_version(&self, version: &str) -> String {
        if self.group.is_empty() {
            version.to_owned()
        } else {
            format!("{}/{version}", self.group)
        }
    }

    /// Whether it belongs to Istio's APIs.
    pub fn is_of_istio(&self) -> bool {
        self.group.ends_with(".istio.io")
    }

    /// Whether it belongs to the API of Isthmus.
    pub fn is_of_isthmus(&self) -> bool {
        self.group == "isthmus.dev"
    }

    /// Whether every API server has it. Other kinds come with CRDs.
    pub fn is_built_in(&self) -> bool {
        matches!(
            self.group,
            "" | "admissionregistration.k8s.io"
                | "apiregistration.k8s.io"
                | "apps"
                | "discovery.k8s.io"
                | "networking.k8s.io"
        )
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn names_follow_from_the_plural() {
        for (plural, name, label) in [
            ("Nodes", "nodes", "nodes"),
            ("EndpointSlices", "endpointslices", "endpoint_slices"),
            ("HTTPRoutes", "httproutes", "http_routes"),
        ] {
            let resource = Resource {
                kind: "",
                plural,
                group: "example.com",
                versions: &["v1"],
                namespaced: true,
                without_crd: None,
            };

            assert_eq!(
                (resource.name().as_str(), resource.label().as_str()),
                (name, label)
            );
            assert_eq!(resource.path("v1"), format!("/apis/example.com/v1/{name}"));

            let object = resource.object_path("v1", &ObjectKey::from("demo/a".to_owned()));
            assert_eq!(
                object,
                format!("/apis/example.com/v1/namespaces/demo/{name}/a")
            );
        }
    }
}
