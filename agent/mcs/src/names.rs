//! Names of the controller's objects, and the labels and annotations that mark them.
//!
//! A name follows from the purpose of the object, so that all agents of a cluster use the same
//! name, also after a restart.

use federation_model::export::Protocol;
use federation_model::{ClusterId, IpFamily, PortName, ServiceId, ServicePort};
use sha2::{Digest, Sha256};

use super::observed::ObjectName;

pub use agent_objects::{FAILOVER_ENDPOINTS, SERVICE_NAME, SLICE_MANAGED_BY};

/// The field manager of all writes.
pub const FIELD_MANAGER: &str = "isthmus-agent";
/// The ClusterRole of the agent in the chart.
pub const RELEASE_ROLE: &str = "isthmus-agent";
/// The label that marks a managed ServiceImport, derived Service or ClusterProperty.
pub const MANAGED_BY: &str = "app.kubernetes.io/managed-by";
/// The value of [`MANAGED_BY`] on managed objects.
pub const MANAGED_BY_VALUE: &str = "isthmus";
/// The value of [`SLICE_MANAGED_BY`] on managed EndpointSlices.
pub const SLICE_MANAGED_BY_VALUE: &str = "isthmus.dev";
/// The label with the ServiceImport of an EndpointSlice or derived Service (KEP-1645).
pub const MCS_SERVICE_NAME: &str = "multicluster.kubernetes.io/service-name";
/// The label with the exporting cluster of an EndpointSlice (KEP-1645).
pub const MCS_SOURCE_CLUSTER: &str = "multicluster.kubernetes.io/source-cluster";
/// The label that makes kube-proxy ignore an EndpointSlice. It would log an error for those without
/// a Service.
pub const PROXY_NAME: &str = "service.kubernetes.io/service-proxy-name";
/// The annotation with the hash of the applied content.
pub const CONTENT_HASH: &str = "isthmus.dev/content";
/// The label of a derived Service whose EndpointSlices list the preferred local pods, and of the
/// EndpointSlices without gateways.
pub const DIRECT: &str = "isthmus.dev/direct";
/// The end of a [`readable_name`].
pub const READABLE_SUFFIX: &str = "-clusterset";
/// Prefix of isthmus' own annotations.
pub const ANNOTATION_PREFIX: &str = "isthmus.dev/";
/// The `loadBalancerClass` of the derived Services with VIPs, which releases up to 0.5 wrote.
pub const VIP_CLASS: &str = "isthmus.dev/vip";
/// Without this annotation or `trafficDistribution`, Cilium and kube-proxy before 1.31 ignore zone
/// hints. Kubernetes 1.29 rejects that field.
pub(crate) const TOPOLOGY_MODE: &str = "service.kubernetes.io/topology-mode";
/// The ClusterProperty with the cluster's id (KEP-2149).
pub const CLUSTER_PROPERTY: &str = "cluster.clusterset.k8s.io";
/// The ClusterProperty with the clusterset's name (KEP-2149).
pub const CLUSTERSET_PROPERTY: &str = "clusterset.k8s.io";

/// Maximum length of the name of a Service.
const MAX_SERVICE_NAME: usize = 63;
/// Length of a hash in a name: 50 bits, so that collisions are unlikely.
const HASH_DIGITS: usize = 10;

/// The derived Service of an import under a name that clients can use: `<name>-clusterset`. `None`
/// if that is no valid name.
pub fn readable_name(import: &ServiceId) -> Option<ObjectName> {
    let name = format!("{}{READABLE_SUFFIX}", import.name);
    let is_valid = name.len() <= MAX_SERVICE_NAME
        && name.starts_with(|first: char| first.is_ascii_lowercase());
    if is_valid {
        Some(ObjectName {
            namespace: import.namespace.clone(),
            name,
        })
    } else {
        None
    }
}

/// The derived Service of an import under a name that is always free:
/// `isthmus-<hash of namespace/name>`.
pub fn derived_name(import: &ServiceId) -> ObjectName {
    let hash = hash(&[import.namespace.as_str(), "/", import.name.as_str()]);
    ObjectName {
        namespace: import.namespace.clone(),
        name: format!("isthmus-{hash}"),
    }
}

/// A name for a port that is always free, such as `p80`, or `p53-udp`.
pub fn numbered_port_name(port: &ServicePort) -> Option<PortName> {
    let suffix = if port.protocol == Protocol::Udp {
        "-udp"
    } else {
        ""
    };
    format!("p{}{suffix}", port.port).parse().ok()
}

/// An EndpointSlice of the derived Service of an import: `isthmus-<hash>-v4`, with `-1`, `-2` and
/// so on appended to further ones.
pub fn derived_slice_name(import: &ServiceId, family: IpFamily, index: usize) -> ObjectName {
    slice_name(import, &derived_name(import).name, family, index)
}

/// The EndpointSlice through which a Service fails over: `<service>-failover-<hash>-v4`.
pub fn failover_slice_name(service: &ServiceId, family: IpFamily) -> ObjectName {
    let hash = hash(&[service.namespace.as_str(), "/", service.name.as_str()]);
    let prefix = format!("{}-failover-{hash}", service.name);
    slice_name(service, &prefix, family, 0)
}

/// The EndpointSlice with what `source` exports of `import`: `<service>-<cluster>-<hash>-v4`, with
/// `-1`, `-2` and so on appended to further ones. The hash distinguishes service `a-b` in cluster
/// `c` from `a` in `b-c`.
pub fn mcs_slice_name(
    import: &ServiceId,
    source: &ClusterId,
    family: IpFamily,
    index: usize,
) -> ObjectName {
    let hash = hash(&[
        import.namespace.as_str(),
        "/",
        import.name.as_str(),
        "/",
        source.as_str(),
    ]);

    slice_name(
        import,
        &format!("{}-{source}-{hash}", import.name),
        family,
        index,
    )
}

fn slice_name(import: &ServiceId, prefix: &str, family: IpFamily, index: usize) -> ObjectName {
    let mut name = format!("{prefix}-{}", family_suffix(family));
    if index > 0 {
        name.push_str(&format!("-{index}"));
    }
    ObjectName {
        namespace: import.namespace.clone(),
        name,
    }
}

fn family_suffix(family: IpFamily) -> &'static str {
    match family {
        IpFamily::IPv4 => "v4",
        IpFamily::IPv6 => "v6",
    }
}

/// The start of the SHA-256 of all parts, in lower-case base 32 (RFC 4648).
fn hash(parts: &[&str]) -> String {
    const ALPHABET: &[u8; 32] = b"abcdefghijklmnopqrstuvwxyz234567";

    let mut digest = Sha256::new();
    for part in parts {
        digest.update(part.as_bytes());
    }

    let bits = digest
        .finalize()
        .iter()
        .take(8)
        .fold(0u64, |bits, byte| (bits << 8) | u64::from(*byte));

    let digit = |index: usize| {
        let value = (bits >> (59 - 5 * index)) & 31;
        ALPHABET
            .get(usize::try_from(value).unwrap_or_default())
            .map_or('a', |byte| char::from(*byte))
    };
    (0..HASH_DIGITS).map(digit).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn object_names_are_stable_and_distinct() {
        let id = |text: &str| text.parse::<ServiceId>().unwrap();
        let cluster = |text: &str| text.parse::<ClusterId>().unwrap();

        // These must not change: after an upgrade the objects with the old names would remain for a
        // while.
        assert_eq!(derived_name(&id("demo/echo")).name, "isthmus-2soqq2mch7");

        let derived = derived_slice_name(&id("demo/echo"), IpFamily::IPv6, 0);
        assert_eq!(derived.name, "isthmus-2soqq2mch7-v6");

        let mcs = |service: &str, source: &str, index| {
            mcs_slice_name(&id(service), &cluster(source), IpFamily::IPv4, index).name
        };
        assert_eq!(mcs("demo/echo", "east", 0), "echo-east-ci2vbhrjfp-v4");
        assert_eq!(mcs("demo/echo", "east", 9), "echo-east-ci2vbhrjfp-v4-9");
        assert_ne!(mcs("demo/a-b", "c", 0), mcs("demo/a", "b-c", 0));
        assert_ne!(mcs("demo/a", "b", 0), mcs("other/a", "b", 0));

        let long = "x".repeat(63);
        assert_eq!(
            readable_name(&id("demo/echo")).unwrap().name,
            "echo-clusterset"
        );
        assert_eq!(readable_name(&id(&format!("demo/{long}"))), None);
        assert!(mcs(&format!("demo/{long}"), &long, 9).len() <= 253);
    }
}
