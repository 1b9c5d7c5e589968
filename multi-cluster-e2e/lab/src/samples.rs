//! The sample services of every lab. The checks of `isthmus-lab check` use them.

use federation_model::ClusterId;

/// The namespace of all sample services.
pub const NAMESPACE: &str = "demo";

/// With Envoys: the pod of `echo` behind the Envoy of its cluster, which enforces policies.
pub const GUARDED: &str = "guarded";

/// A sample service of one cluster.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Sample {
    /// The service name.
    pub name: &'static str,
    /// The number of pods.
    pub pods: u8,
    /// Whether it is a headless service.
    pub headless: bool,
    /// The clusters that may import it.
    pub export_to: ExportTo,
}

/// The clusters that a service is exported to.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum ExportTo {
    /// The service is not exported.
    NoCluster,
    /// Every cluster may import it.
    AllClusters,
    /// Only this cluster may import it.
    Cluster(ClusterId),
}

/// The sample services of the cluster at `index` of `clusters`. The checks call from the first
/// cluster to the second; one service is exported only to the third.
pub fn samples(index: usize, clusters: &[ClusterId]) -> Vec<Sample> {
    let service = |name, export_to| Sample {
        name,
        pods: 1,
        headless: false,
        export_to,
    };

    match index {
        0 => vec![service("whoami", ExportTo::AllClusters)],
        1 => vec![
            service("echo", ExportTo::AllClusters),
            service("whoami", ExportTo::AllClusters),
            service("private", ExportTo::NoCluster),
            Sample {
                name: "peers",
                pods: 2,
                headless: true,
                export_to: ExportTo::AllClusters,
            },
            service(
                "reports",
                clusters.get(2).map_or(ExportTo::NoCluster, |third| {
                    ExportTo::Cluster(third.clone())
                }),
            ),
        ],
        _ => vec![service("counter", ExportTo::AllClusters)],
    }
}
