//! Arguments of `network-policies`.

use federation_model::{Namespace, ServiceId};

use super::KubectlArgs;

pub(super) const EXAMPLES: &str = "\
Examples:
  isthmus network-policies shop | kubectl apply -f -
  isthmus network-policies shop --context east --import demo/echo --import db/orders";

/// The namespace, and what its pods may reach.
#[derive(Debug, Clone, PartialEq, Eq, clap::Args)]
pub struct NetworkPoliciesArgs {
    /// The namespace with default deny.
    pub namespace: Namespace,
    /// Pods without a proxy may reach only this import in other clusters. Can be repeated. Default:
    /// all imports.
    #[arg(long = "import", value_name = "NAMESPACE/NAME", value_parser = super::parse_service)]
    pub imports: Vec<ServiceId>,
    /// Print the policies of both directions, also if the namespace has no default deny yet.
    #[arg(long)]
    pub all: bool,
    /// The cluster.
    #[command(flatten)]
    pub cluster: KubectlArgs,
}
