//! The network policies that only a CNI can evaluate. The agent knows only that they exist.

use federation_model::SharedMap;

use crate::{ObjectKey, Resource};

/// The objects of the [`CNI_POLICY_KINDS`], by the [title](Resource::title) of their kind. An object
/// without a namespace can apply to all pods.
pub type CniPolicies = SharedMap<String, SharedMap<ObjectKey, ()>>;

/// The kinds whose CRDs the known CNIs install.
#[rustfmt::skip]
pub static CNI_POLICY_KINDS: [Resource; 10] = [
    Resource::namespaced(CILIUM, &["v2"], "CiliumNetworkPolicy", "CiliumNetworkPolicies"),
    global(CILIUM, &["v2"], "CiliumClusterwideNetworkPolicy", "CiliumClusterwideNetworkPolicies"),
    Resource::namespaced(CALICO, &["v1"], "NetworkPolicy", "NetworkPolicies"),
    global(CALICO, &["v1"], "GlobalNetworkPolicy", "GlobalNetworkPolicies"),
    Resource::namespaced(ANTREA, &["v1beta1"], "NetworkPolicy", "NetworkPolicies"),
    global(ANTREA, &["v1beta1"], "ClusterNetworkPolicy", "ClusterNetworkPolicies"),
    global(AWS, &["v1alpha1"], "ClusterNetworkPolicy", "ClusterNetworkPolicies"),
    global(POLICY, &["v1alpha1"], "AdminNetworkPolicy", "AdminNetworkPolicies"),
    global(POLICY, &["v1alpha1"], "BaselineAdminNetworkPolicy", "BaselineAdminNetworkPolicies"),
    global(POLICY, &["v1alpha2"], "ClusterNetworkPolicy", "ClusterNetworkPolicies"),
];

const CILIUM: &str = "cilium.io";
pub(crate) const CALICO: &str = "crd.projectcalico.org";
pub(crate) const ANTREA: &str = "crd.antrea.io";
pub(crate) const AWS: &str = "networking.k8s.aws";
const POLICY: &str = "policy.networking.k8s.io";

const fn global(
    group: &'static str,
    versions: &'static [&'static str],
    kind: &'static str,
    plural: &'static str,
) -> Resource {
    Resource {
        namespaced: false,
        ..Resource::namespaced(group, versions, kind, plural)
    }
}
