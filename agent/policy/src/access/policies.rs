//! The policies of a cluster, and which ones apply to a workload.

use std::collections::BTreeMap;
use std::sync::Arc;

use federation_model::Namespace;
use serde::{Deserialize, Serialize};

use super::{
    AuthorizationPolicy, Authorizer, HttpSettings, NamespaceTargets, RateLimitPolicy,
    RequestAuthentication, RoutedPort, Truth,
};
use crate::{RootNamespaces, matches_labels};

/// Policies by their namespace and name.
pub type ByNamespace<T> = BTreeMap<Arc<str>, BTreeMap<Arc<str>, Arc<T>>>;

/// Label of an ambient pod, its Service or its namespace: the name of the Gateway of its waypoint,
/// or `none`.
pub const USE_WAYPOINT: &str = "isthmus.dev/use-waypoint";

/// What a policy applies to.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub enum Selection {
    /// Pods with these labels. Empty: all pods of its scope.
    Pods(BTreeMap<String, String>),
    /// Gateways of its namespace with one of these names, and the pods that use them as their
    /// waypoint.
    Gateways(Vec<String>),
    /// More than Gateways. Only AuthorizationPolicies and RequestAuthentications can have it.
    Attached {
        /// As in [`Self::Gateways`].
        gateways: Vec<String>,
        /// Services of its namespace, and so their pods.
        services: Vec<String>,
        /// Whether it names the GatewayClass of waypoints, and so each of them.
        all_waypoints: bool,
    },
}

/// A policy that applies to some workloads.
pub trait Selective {
    /// What it applies to.
    fn selection(&self) -> &Selection;

    /// Whether it also applies to ingress gateways if it has no selector.
    const COVERS_GATEWAYS: bool = true;
}

/// What an Envoy works for.
#[derive(Debug, Clone, Copy)]
pub enum PolicyTarget<'a> {
    /// A pod with these labels. `None`: they are not known yet.
    Pod(Option<&'a BTreeMap<String, String>>),
    /// An ingress gateway.
    Gateway(&'a GatewayTarget),
    /// The routes of a service port in a waypoint. Only attached policies apply to them.
    Routes(&'a RoutedPort),
}

/// An ingress gateway, as policies select it.
#[derive(Debug, Clone, Default, PartialEq, Eq, PartialOrd, Ord)]
pub struct GatewayTarget {
    name: String,
    labels: BTreeMap<String, String>,
}

impl GatewayTarget {
    /// A gateway with the labels that its pods would have in Istio, and `labels`. The name of an
    /// Istio Gateway is its [selector](gateway_labels).
    pub fn new(name: &str, mut labels: BTreeMap<String, String>) -> Self {
        let selector = name.split(',').filter_map(|label| label.split_once('='));
        let names = [
            "gateway.networking.k8s.io/gateway-name",
            "istio.io/gateway-name",
        ]
        .map(|key| (key, name));

        labels.extend(
            selector
                .chain(names)
                .map(|(key, value)| (key.to_owned(), value.to_owned())),
        );

        if let Some(app) = labels.get("istio").map(|name| format!("istio-{name}")) {
            labels.entry("app".to_owned()).or_insert(app);
        }

        Self {
            name: name.to_owned(),
            labels,
        }
    }

    /// A gateway whose pods have exactly these labels.
    pub fn with_labels(labels: BTreeMap<String, String>) -> Self {
        Self {
            name: String::new(),
            labels,
        }
    }

    /// The labels that selectors see.
    pub fn labels(&self) -> &BTreeMap<String, String> {
        &self.labels
    }
}

/// What sidecars and Gateways check about requests.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct SecurityPolicies {
    /// The namespaces whose policies apply to all namespaces.
    pub root: RootNamespaces,
    /// Authorization policies.
    pub rules: ByNamespace<AuthorizationPolicy>,
    /// Those of other clusters. Where they allow clients, they do not replace the ones in `rules`:
    /// both must allow them.
    pub shared: ByNamespace<AuthorizationPolicy>,
    /// Which tokens are accepted.
    pub tokens: ByNamespace<RequestAuthentication>,
    /// The last fetched JWKS, by URL.
    pub jwks: Arc<BTreeMap<String, Arc<str>>>,
    /// How many requests are accepted.
    pub limits: ByNamespace<RateLimitPolicy>,
    /// The services that policies can name.
    pub authorizers: Arc<BTreeMap<String, Authorizer>>,
    /// What proxies do with requests before the policies.
    pub http: HttpSettings,
    /// The Services and waypoints that policies can be attached to.
    pub targets: Arc<BTreeMap<Namespace, NamespaceTargets>>,
}

/// The labels of an Istio Gateway as text, for example `istio=ingressgateway`.
pub fn gateway_labels(labels: &BTreeMap<String, String>) -> String {
    let mut labels: BTreeMap<&str, &str> = labels
        .iter()
        .map(|(key, value)| (key.as_str(), value.as_str()))
        .collect();

    // Istio's own gateways have both `istio: ingressgateway` and `app: istio-ingressgateway`.
    if let Some(name) = labels.get("app").and_then(|app| app.strip_prefix("istio-"))
        && labels.get("istio").is_none_or(|other| *other == name)
    {
        labels.insert("istio", name);
        labels.remove("app");
    }

    let labels: Vec<String> = labels
        .iter()
        .map(|(key, value)| format!("{key}={value}"))
        .collect();
    labels.join(",")
}

/// Whether a selector has a label that identifies ingress or egress gateways.
pub fn selects_gateways(selector: &BTreeMap<String, String>) -> bool {
    selector.iter().any(|(key, value)| {
        let is_of_istio = key == "istio" || (key == "app" && value.starts_with("istio-"));
        key.ends_with("/gateway-name")
            || (is_of_istio
                && ["ingress", "egress", "gateway"]
                    .iter()
                    .any(|role| value.contains(role)))
    })
}

impl Selection {
    /// The labels of pods.
    pub fn labels(&self) -> Option<&BTreeMap<String, String>> {
        match self {
            Self::Pods(labels) => Some(labels),
            Self::Gateways(_) | Self::Attached { .. } => None,
        }
    }

    /// The names of its Services.
    pub fn services(&self) -> &[String] {
        match self {
            Self::Attached { services, .. } => services,
            Self::Pods(_) | Self::Gateways(_) => &[],
        }
    }

    /// Whether it includes the waypoint with this Gateway.
    pub fn names_waypoint(&self, name: &str) -> bool {
        match self {
            Self::Pods(_) => false,
            Self::Attached {
                all_waypoints: true,
                ..
            } => true,
            Self::Gateways(gateways) | Self::Attached { gateways, .. } => {
                gateways.iter().any(|it| it == name)
            }
        }
    }

    /// Whether it includes a workload, apart from its Services. That is unknown for a selector
    /// until the labels of the pod are known.
    pub fn includes(&self, workload: PolicyTarget<'_>) -> Truth {
        match (self, workload) {
            (_, PolicyTarget::Routes(_)) => Truth::False,
            (Self::Pods(selector), PolicyTarget::Pod(_)) if selector.is_empty() => Truth::True,
            (Self::Pods(selector), PolicyTarget::Pod(labels)) => {
                Truth::of_known(labels, |labels| matches_labels(selector, labels))
            }
            (Self::Pods(_), PolicyTarget::Gateway(gateway)) => {
                self.includes(PolicyTarget::Pod(Some(&gateway.labels)))
            }
            (
                Self::Gateways(gateways) | Self::Attached { gateways, .. },
                PolicyTarget::Gateway(gateway),
            ) => gateways.contains(&gateway.name).into(),
            (_, PolicyTarget::Pod(labels)) => {
                let waypoint = labels.and_then(|labels| labels.get(USE_WAYPOINT));
                waypoint
                    .is_some_and(|name| self.names_waypoint(name))
                    .into()
            }
        }
    }
}

impl SecurityPolicies {
    /// Those of `policies` in the root namespaces and in `namespace`, with their namespaces and
    /// names.
    pub fn in_scope<'a, T>(
        &'a self,
        policies: &'a ByNamespace<T>,
        namespace: &'a Namespace,
    ) -> impl Iterator<Item = (&'a str, &'a str, &'a T)> {
        self.root.with(namespace).flat_map(|namespace| {
            let policies = policies.get(namespace).into_iter().flatten();
            policies.map(move |(name, policy)| (namespace, name.as_ref(), policy.as_ref()))
        })
    }

    /// The policies of other clusters in a namespace. They never apply to other namespaces, not
    /// even from a root namespace.
    pub fn shared_in<'a>(
        &'a self,
        namespace: &'a Namespace,
    ) -> impl Iterator<Item = (&'a str, &'a str, &'a AuthorizationPolicy)> {
        self.in_scope(&self.shared, namespace)
            .filter(|(own, ..)| *own == namespace.as_str())
    }

    /// The same as [`Self::select`] for the policies of other clusters.
    pub fn select_shared<'a>(
        &'a self,
        namespace: &'a Namespace,
        workload: PolicyTarget<'_>,
    ) -> Option<Vec<(&'a str, &'a str, &'a AuthorizationPolicy)>> {
        select(self.shared_in(namespace), workload)
    }

    /// Those of `policies` that apply to a workload, with their namespaces and names. `None`: its
    /// labels are not known yet, and they matter.
    pub fn select<'a, T: Selective>(
        &'a self,
        policies: &'a ByNamespace<T>,
        namespace: &'a Namespace,
        workload: PolicyTarget<'_>,
    ) -> Option<Vec<(&'a str, &'a str, &'a T)>> {
        select(self.candidates(policies, namespace), workload)
    }

    /// Those in scope that can apply to a namespace. In Istio, `targetRefs` names only the Gateways
    /// of the policy's own namespace.
    pub(super) fn candidates<'a, T: Selective>(
        &'a self,
        policies: &'a ByNamespace<T>,
        namespace: &'a Namespace,
    ) -> impl Iterator<Item = (&'a str, &'a str, &'a T)> {
        self.in_scope(policies, namespace)
            .filter(move |(own, _, policy)| {
                *own == namespace.as_str()
                    || !self.http.behavior.confines_target_refs
                    || matches!(
                        policy.selection(),
                        Selection::Pods(_)
                            | Selection::Attached {
                                all_waypoints: true,
                                ..
                            }
                    )
            })
    }
}

fn select<'a, T: Selective>(
    policies: impl Iterator<Item = (&'a str, &'a str, &'a T)>,
    workload: PolicyTarget<'_>,
) -> Option<Vec<(&'a str, &'a str, &'a T)>> {
    let needs_selector = !T::COVERS_GATEWAYS && matches!(workload, PolicyTarget::Gateway(_));

    let mut applying = Vec::new();
    for policy in policies {
        let selection = policy.2.selection();
        let lacks_selector = selection.labels().is_some_and(BTreeMap::is_empty);
        match selection.includes(workload) {
            Truth::Unknown => return None,
            Truth::True if !(needs_selector && lacks_selector) => applying.push(policy),
            Truth::True | Truth::False => {}
        }
    }

    Some(applying)
}

impl Selective for AuthorizationPolicy {
    fn selection(&self) -> &Selection {
        &self.selection
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::PolicyAction;

    #[test]
    fn policies_of_a_pod_have_its_labels_and_namespace() {
        let policy = |selection| {
            Arc::new(AuthorizationPolicy {
                selection,
                action: PolicyAction::Deny,
                is_dry_run: false,
                shared: None,
                rules: Vec::new(),
            })
        };

        let labels = |labels: &[(&str, &str)]| -> BTreeMap<String, String> {
            labels
                .iter()
                .map(|(key, value)| ((*key).to_owned(), (*value).to_owned()))
                .collect()
        };

        let pods = |of: &[(&str, &str)]| policy(Selection::Pods(labels(of)));
        let edge = policy(Selection::Gateways(vec!["edge".to_owned()]));

        let shop = [
            ("web", pods(&[("app", "web")])),
            ("every", pods(&[])),
            ("edge", edge),
        ];

        let rules = [
            ("mesh".into(), [("all".into(), pods(&[]))].into()),
            (
                "shop".into(),
                shop.map(|(name, policy)| (name.into(), policy)).into(),
            ),
            ("other".into(), [("x".into(), pods(&[]))].into()),
        ];

        let policies = SecurityPolicies {
            root: "mesh".parse().unwrap(),
            rules: rules.into(),
            ..Default::default()
        };

        let of = |namespace: &str, workload| {
            let namespace = namespace.parse().unwrap();
            let found = policies.select(&policies.rules, &namespace, workload)?;
            Some(
                found
                    .iter()
                    .map(|(_, name, _)| *name)
                    .collect::<Vec<_>>()
                    .join(" "),
            )
        };

        let cart = labels(&[("app", "cart")]);
        assert_eq!(
            of("shop", PolicyTarget::Pod(Some(&cart))).as_deref(),
            Some("all every")
        );
        assert_eq!(of("shop", PolicyTarget::Pod(None)), None);

        assert_eq!(
            of("other", PolicyTarget::Pod(None)).as_deref(),
            Some("all x")
        );
        assert_eq!(
            of("mesh", PolicyTarget::Pod(Some(&cart))).as_deref(),
            Some("all")
        );

        assert_eq!(
            of(
                "shop",
                PolicyTarget::Gateway(&GatewayTarget::new("edge", [].into()))
            )
            .as_deref(),
            Some("all edge every")
        );

        for (selector, expected) in [
            (vec![("istio", "ingressgateway")], true),
            (vec![("app", "istio-ingressgateway")], true),
            (vec![("istio", "egressgateway")], false),
            (vec![("istio", "ingressgateway"), ("zone", "a")], false),
            (vec![], true),
        ] {
            let selection = Selection::Pods(labels(&selector));
            let gateway = GatewayTarget::new("istio=ingressgateway,team=web", [].into());
            let target = PolicyTarget::Gateway(&gateway);
            assert_eq!(
                selection.includes(target),
                Truth::from(expected),
                "{selector:?}"
            );
        }
    }
}
