//! Arguments of `explain`.

use federation_model::ClusterId;

use super::values::parse_key;
use super::{KubectlArgs, TargetArgs};

pub(super) const EXAMPLES: &str = "\
Examples:
  isthmus explain echo.demo --from east
  isthmus explain echo -n demo --port 8080 --from east -o json
  isthmus explain http://echo.demo.svc.clusterset.local:8080/ --from east
  isthmus explain shop/web --pod shop/client-6c9f   # the sidecar of this pod

  # Show which rule a request follows, for example of a VirtualService or an HTTPRoute
  isthmus explain shop/web --pod shop/client-6c9f --path '/cart?id=1' --header 'end-user: jason'

  # The same for a client outside of the mesh, which connects to a Gateway
  isthmus explain shop.example.com --gateway shop/edge --path /cart

With --pod, the service can also be the host of a ServiceEntry. With --gateway, it is the host that the client requests.";

/// A client, and what it connects to.
#[derive(Debug, Clone, PartialEq, Eq, clap::Args)]
pub struct ExplainArgs {
    /// The service.
    #[command(flatten)]
    pub target: TargetArgs,
    /// Client cluster.
    #[arg(long, value_name = "CLUSTER", required_unless_present_any = ["pod", "gateway", "method", "path", "headers"])]
    pub from: Option<ClusterId>,
    /// Client pod. Asks the agent of its cluster, and not the federation servers.
    #[arg(long, value_name = "NAMESPACE/POD", conflicts_with = "from")]
    pub pod: Option<String>,
    /// An ingress gateway, to which a client outside of the mesh connects. Asks the agent of its
    /// cluster.
    #[arg(long, value_name = "NAMESPACE/NAME", conflicts_with_all = ["from", "pod"], value_parser = parse_key)]
    pub gateway: Option<String>,
    /// A request of the client.
    #[command(flatten)]
    pub request: RequestArgs,
    /// The cluster of the pod or Gateway.
    #[command(flatten)]
    pub cluster: KubectlArgs,
}

/// A request. Parts that are missing have a default.
#[derive(Debug, Clone, Default, PartialEq, Eq, clap::Args)]
pub struct RequestArgs {
    /// Method of a request. Default: GET.
    #[arg(long, value_name = "METHOD")]
    pub method: Option<String>,
    /// Path of a request, with its query. Default: /.
    #[arg(long, value_name = "PATH", value_parser = parse_path)]
    pub path: Option<String>,
    /// Header of a request. Can be repeated.
    #[arg(long = "header", value_name = "NAME: VALUE", value_parser = parse_header)]
    pub headers: Vec<String>,
}

impl RequestArgs {
    /// Whether the arguments describe a request.
    pub fn is_present(&self) -> bool {
        *self != Self::default()
    }
}

fn parse_path(text: &str) -> Result<String, String> {
    let is_valid = text.starts_with('/');
    is_valid
        .then(|| text.to_owned())
        .ok_or_else(|| "use a path that starts with /, for example /cart?id=1".to_owned())
}

fn parse_header(text: &str) -> Result<String, String> {
    let is_valid = text
        .split_once(':')
        .is_some_and(|(name, _)| !name.trim().is_empty());
    is_valid
        .then(|| text.to_owned())
        .ok_or_else(|| "use a name and a value, for example 'end-user: jason'".to_owned())
}
