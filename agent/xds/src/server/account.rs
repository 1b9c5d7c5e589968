//! The service account of a proxy that connects over the network.

use std::fmt;

use federation_model::Namespace;
use futures::future::{BoxFuture, Shared};

use crate::node::NodeInfo;

/// The service account whose token a stream has shown. It replaces what the node's metadata says.
#[derive(Clone)]
pub struct ProxyAccount {
    /// The namespace of the service account.
    pub namespace: Namespace,
    /// Its name.
    pub service_account: String,
    /// The pod that the token is bound to.
    pub pod: Option<String>,
    /// Completes when the token is no longer valid. The stream then ends, and Envoy connects again
    /// with its next token.
    pub revoked: Shared<BoxFuture<'static, ()>>,
}

impl ProxyAccount {
    /// Replaces what a node claims to be.
    pub(crate) fn apply_to(&self, node: &mut NodeInfo) {
        node.id = self.node_id(&node.id);
        node.meta.namespace = Some(self.namespace.clone());
        node.meta.service_account = Some(self.service_account.clone());
    }

    /// The id of its node, `namespace/pod`. The name that Envoy sends counts only if the token
    /// names no pod.
    pub(crate) fn node_id(&self, claimed: &str) -> String {
        format!(
            "{}/{}",
            self.namespace,
            self.pod.as_deref().unwrap_or(claimed)
        )
    }
}

impl fmt::Debug for ProxyAccount {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(
            f,
            "ProxyAccount({}/{})",
            self.namespace, self.service_account
        )
    }
}
