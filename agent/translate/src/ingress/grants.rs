//! References between namespaces, which need a ReferenceGrant.

use agent_objects::{ReferenceGrant, Table};
use agent_policy::{Destination, Domain};
use federation_model::Namespace;

const GROUP: &str = "gateway.networking.k8s.io";

/// The kind and the namespace of an object that refers to another one.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Referrer<'a> {
    pub(crate) kind: &'a str,
    pub(crate) namespace: &'a str,
}

/// The ReferenceGrants of the cluster.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Grants<'a>(pub(crate) &'a Table<ReferenceGrant>);

impl Grants<'_> {
    /// Whether an object of the Gateway API can refer to `name` of the kind `to` (with its API
    /// group) in `namespace`.
    pub(crate) fn allow(
        self,
        from: Referrer<'_>,
        to: (&str, &str),
        namespace: &str,
        name: &str,
    ) -> bool {
        self.allow_group(GROUP, from, to, namespace, name)
    }

    /// The same for an object of any API group.
    pub(crate) fn allow_group(
        self,
        group: &str,
        from: Referrer<'_>,
        to: (&str, &str),
        namespace: &str,
        name: &str,
    ) -> bool {
        let Ok(own) = from.namespace.parse::<Namespace>() else {
            return false;
        };

        let of_namespace = self
            .0
            .iter()
            .filter(|(key, _)| *key.namespace == *namespace);

        own.as_str() == namespace
            || of_namespace
                .into_iter()
                .any(|(_, grant)| grant.allows((group, from.kind), &own, to, name))
    }

    /// Whether a route can send requests to a service.
    pub(super) fn allow_destination(self, from: Referrer<'_>, to: &Destination) -> bool {
        let kind = match to.service.domain {
            Some(Domain::Clusterset) => ("multicluster.x-k8s.io", "ServiceImport"),
            Some(Domain::External) => return true,
            _ => ("", "Service"),
        };
        let id = &to.service.id;
        self.allow(from, kind, id.namespace.as_str(), id.name.as_str())
    }
}
