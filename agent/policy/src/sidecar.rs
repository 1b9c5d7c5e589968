//! What sidecars may connect to.

use std::collections::BTreeMap;
use std::net::SocketAddr;

use agent_data_plane::sidecars::OutboundTrafficPolicy;
use federation_model::{AppProtocol, Namespace};
use serde::{Deserialize, Serialize};

use crate::{Client, ConnectionLimits, Hostname, RootNamespaces, Semantics, Source};

/// What one resource says about the connections of sidecars.
#[derive(Debug, Clone, Default, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct Sidecar {
    /// Labels of the pods that it applies to. Empty: all pods of its scope.
    pub selector: BTreeMap<String, String>,
    /// What happens to connections to unknown destinations; `None`: the setting of the mesh.
    pub outbound: Option<OutboundTrafficPolicy>,
    /// The known destinations; `None`: all.
    pub hosts: Option<Vec<EgressHost>>,
    /// Exceptions from `hosts`.
    #[serde(default)]
    pub excluded: Vec<EgressHost>,
    /// Ports of the pod whose connections go to another address.
    #[serde(default)]
    pub ingress: BTreeMap<u16, IngressListener>,
    /// Limits for the connections to the application.
    pub inbound_limits: Option<ConnectionLimits>,
    /// When it was created, in RFC 3339. The oldest of several in the same scope applies.
    pub created: String,
}

/// Hosts that a sidecar may connect to.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct EgressHost {
    /// Where the Service or ServiceEntry is.
    pub namespace: EgressNamespace,
    pub host: Hostname,
    /// `None`: all ports that no other entry names.
    pub port: Option<u16>,
}

/// A port of a pod.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct IngressListener {
    /// Its protocol.
    pub app: AppProtocol,
    /// Where the application listens: a loopback address, or the unspecified one for that of the
    /// pod.
    pub endpoint: Option<SocketAddr>,
}

/// The namespace of an [`EgressHost`].
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub enum EgressNamespace {
    Any,
    /// That of the client.
    OfClient,
    /// This one.
    Named(Namespace),
}

/// The resources of all namespaces.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Sidecars {
    /// By namespace, the oldest first.
    pub by_namespace: BTreeMap<Namespace, Vec<(Source, Sidecar)>>,
    /// Their resources without a selector apply to namespaces without any.
    pub root: RootNamespaces,
    /// With Istio's, `hosts` also applies with `ALLOW_ANY`.
    pub semantics: Semantics,
}

impl Sidecars {
    /// The resource for a client: of its pod, or else of its namespace, or else of all namespaces.
    pub fn select(&self, client: Client<'_>) -> Option<&(Source, Sidecar)> {
        let in_namespace = |namespace| self.by_namespace.get(namespace).into_iter().flatten();
        let selects = |(_, sidecar): &&(Source, Sidecar)| {
            !sidecar.selector.is_empty() && crate::matches_labels(&sidecar.selector, client.labels)
        };
        let is_for_all = |(_, sidecar): &&(Source, Sidecar)| sidecar.selector.is_empty();
        let own = || client.namespace.into_iter().flat_map(in_namespace);

        let of_root = || self.root.iter().flat_map(in_namespace).find(is_for_all);
        own()
            .find(selects)
            .or_else(|| own().find(is_for_all))
            .or_else(of_root)
    }
}

impl Sidecar {
    /// What [`Self::knows`] reads, so that resources with the same hosts are equal.
    #[must_use]
    pub fn only_hosts(&self) -> Self {
        Self {
            hosts: self.hosts.clone(),
            excluded: self.excluded.clone(),
            ..Self::default()
        }
    }

    /// Whether a host of this namespace is a known destination for a client.
    pub fn knows(
        &self,
        client: Client<'_>,
        namespace: &Namespace,
        host: &Hostname,
        port: u16,
    ) -> bool {
        let is_in = |allowed: &EgressNamespace| match allowed {
            EgressNamespace::Any => true,
            EgressNamespace::OfClient => client.namespace == Some(namespace),
            EgressNamespace::Named(name) => name == namespace,
        };

        let Some(hosts) = &self.hosts else {
            return true;
        };

        let port = Some(port).filter(|port| {
            hosts
                .iter()
                .chain(&self.excluded)
                .any(|entry| entry.port == Some(*port))
        });

        let matches = |entry: &EgressHost| {
            entry.port == port && is_in(&entry.namespace) && entry.host.covers(host)
        };
        hosts.iter().any(matches) && !self.excluded.iter().any(matches)
    }
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used, reason = "a test fails by panicking")]

    use super::*;

    fn sidecar(selector: &[(&str, &str)], hosts: &[(EgressNamespace, &str)]) -> Sidecar {
        let host = |(namespace, host): &(EgressNamespace, &str)| EgressHost {
            namespace: namespace.clone(),
            host: (*host).to_owned().try_into().unwrap(),
            port: None,
        };

        Sidecar {
            selector: selector
                .iter()
                .map(|(name, value)| ((*name).to_owned(), (*value).to_owned()))
                .collect(),
            outbound: None,
            hosts: Some(hosts.iter().map(host).collect()),
            created: String::new(),
            excluded: Default::default(),
            inbound_limits: None,
            ingress: Default::default(),
        }
    }

    #[test]
    fn smallest_scope_applies() {
        let [shop, demo, root] =
            ["shop", "demo", "isthmus-system"].map(|name| name.parse().unwrap());
        let of_pod = sidecar(&[("app", "web")], &[(EgressNamespace::Any, "a.com")]);
        let of_shop = sidecar(&[], &[(EgressNamespace::Any, "b.com")]);
        let of_all = sidecar(&[], &[(EgressNamespace::Any, "c.com")]);
        let selected_in_root = sidecar(&[("app", "web")], &[]);

        let all = Sidecars {
            by_namespace: [
                (shop, vec![of_shop.clone(), of_pod.clone()]),
                (root, vec![selected_in_root, of_all.clone()]),
            ]
            .map(|(namespace, all)| {
                (
                    namespace,
                    all.into_iter()
                        .map(|it| (Source::new("Sidecar", "a/b"), it))
                        .collect(),
                )
            })
            .into(),
            root: "isthmus-system".parse().unwrap(),
            semantics: Default::default(),
        };

        let shop = "shop".parse().unwrap();

        for (namespace, app, expected) in [
            (&shop, "web", of_pod),
            (&shop, "db", of_shop),
            (&demo, "web", of_all),
        ] {
            let labels = [("app".to_owned(), app.to_owned())].into();
            assert_eq!(
                all.select(Client {
                    namespace: Some(namespace),
                    labels: &labels
                })
                .unwrap()
                .1,
                expected
            );
        }
    }

    #[test]
    fn hosts_are_known_by_namespace_and_name() {
        let [shop, demo]: [Namespace; 2] = ["shop", "demo"].map(|name| name.parse().unwrap());
        let sidecar = sidecar(
            &[],
            &[
                (EgressNamespace::OfClient, "*"),
                (EgressNamespace::Any, "*.example.com"),
                (
                    EgressNamespace::Named(demo.clone()),
                    "web.demo.svc.cluster.local",
                ),
            ],
        );

        let client = Client {
            namespace: Some(&shop),
            labels: &BTreeMap::new(),
        };

        for (namespace, host, expected) in [
            (&shop, "db.shop.svc.cluster.local", true),
            (&demo, "web.demo.svc.cluster.local", true),
            (&demo, "db.demo.svc.cluster.local", false),
            (&demo, "api.example.com", true),
            (&demo, "example.com", false),
        ] {
            let host = host.to_owned().try_into().unwrap();
            assert_eq!(
                sidecar.knows(client, namespace, &host, 80),
                expected,
                "{host}"
            );
        }
    }
}
