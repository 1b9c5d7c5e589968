//! What the documents of a cluster say about access to workloads.

use std::sync::Arc;

use agent_objects::{LocalObjects, ObjectKey, Table};
use agent_policy::{
    ByNamespace, Call, Connection, GatewayTarget, Ingress, PolicyTarget, RootNamespaces, SecurityPolicies,
    Sent, Verdict,
};
use federation_model::TrustDomain;

use crate::ingress::PlannedGateway;

/// All policies. Those of `root` apply to all namespaces.
pub fn access_policies(objects: &LocalObjects, root: &RootNamespaces) -> SecurityPolicies {
    SecurityPolicies {
        root: root.clone(),
        rules: by_namespace(&objects.access_policies),
        tokens: by_namespace(&objects.token_policies),
        limits: by_namespace(&objects.limit_policies),
        ..SecurityPolicies::default()
    }
}

/// How policies select an ingress gateway, and what it accepts. Envoy cannot authorize datagrams, so a UDP port is open only if the
/// policies allow all clients.
pub fn gateway_with_policies(
    key: &ObjectKey,
    gateway: &PlannedGateway,
    policies: &SecurityPolicies,
    own: &TrustDomain,
) -> (GatewayTarget, Arc<Ingress>) {
    let labels = gateway.object.as_ref().map(|object| object.spec.infrastructure.labels.clone());
    let target = GatewayTarget::new(&key.name, labels.unwrap_or_default());
    let mut ingress = Arc::clone(&gateway.ingress);
    for &port in gateway.ingress.udp.keys() {
        let call = Call { client: None, port, sent: Sent::Tcp, connection: Connection::default() };
        let verdict =
            |namespace| policies.decide(&namespace, PolicyTarget::Gateway(&target), own, call).verdict;
        if key.namespace.parse().map(verdict) != Ok(Verdict::Allowed) {
            Arc::make_mut(&mut ingress).udp.remove(&port);
        }
    }
    (target, ingress)
}

fn by_namespace<T>(table: &Table<T>) -> ByNamespace<T> {
    let mut policies = ByNamespace::new();
    for (key, policy) in table {
        policies
            .entry(Arc::clone(&key.namespace))
            .or_default()
            .insert(Arc::clone(&key.name), Arc::clone(policy));
    }
    policies
}
