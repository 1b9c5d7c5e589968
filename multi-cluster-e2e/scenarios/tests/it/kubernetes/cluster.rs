//! One Kubernetes cluster of the federation, and operations of its users.

use std::net::IpAddr;

use agent_kubernetes::permissions::{RULES, Rule, Scope};
use multi_cluster_e2e_kube::{ApiServer, Kind, Objects};
use multi_cluster_e2e_lab::topology::LabCluster;
use multi_cluster_e2e_lab::wait::{Condition, wait_until};
use serde_json::{Value, json};

use super::federation::{DEMO, TIMEOUT};

/// Namespace of the agent.
pub(crate) const SYSTEM: &str = "isthmus-system";

/// An API server and the addresses of its agent.
pub(crate) struct KubeCluster {
    pub(crate) api: ApiServer,
    pub(crate) objects: Objects,
    pub(crate) lab: LabCluster,
    /// Address of its gateway, which does not run.
    pub(crate) gateway: IpAddr,
}

impl KubeCluster {
    pub(crate) async fn new(
        api: ApiServer,
        lab: LabCluster,
        gateway: IpAddr,
    ) -> anyhow::Result<Self> {
        let objects = api.objects().await?;
        Ok(Self {
            api,
            objects,
            lab,
            gateway,
        })
    }

    /// Creates a Service with port 80 and one ready endpoint.
    pub(crate) async fn create_service(&self, name: &str) -> anyhow::Result<()> {
        self.create_service_with(
            name,
            json!({"ports": [{"name": "http", "port": 80, "protocol": "TCP"}]}),
        )
        .await
    }

    /// Creates a Service with this spec and one ready endpoint on port 8080.
    pub(crate) async fn create_service_with(&self, name: &str, spec: Value) -> anyhow::Result<()> {
        let ports: Vec<Value> = spec["ports"]
            .as_array()
            .into_iter()
            .flatten()
            .map(|port| json!({"name": port["name"], "protocol": "TCP", "port": 8080}))
            .take(100)
            .collect();

        self.objects
            .apply(json!({
                "apiVersion": "v1", "kind": "Service", "metadata": {"namespace": DEMO, "name": name}, "spec": spec,
            }))
            .await?;

        self.objects
            .apply(json!({
                "apiVersion": "discovery.k8s.io/v1", "kind": "EndpointSlice",
                "metadata": {
                    "namespace": DEMO, "name": format!("{name}-1"),
                    "labels": {"kubernetes.io/service-name": name, "endpointslice.kubernetes.io/managed-by": "test"},
                },
                "addressType": "IPv4", "ports": ports,
                "endpoints": [{"addresses": ["10.244.0.7"], "conditions": {"ready": true}}],
            }))
            .await
            .map(drop)
    }

    /// Exports a service.
    pub(crate) async fn export(&self, name: &str) -> anyhow::Result<()> {
        self.export_with(name, json!({})).await
    }

    /// Exports a service with a spec.
    pub(crate) async fn export_with(&self, name: &str, spec: Value) -> anyhow::Result<()> {
        self.objects
            .apply(json!({
                "apiVersion": "multicluster.x-k8s.io/v1beta1", "kind": "ServiceExport",
                "metadata": {"namespace": DEMO, "name": name}, "spec": spec,
            }))
            .await
            .map(drop)
    }

    /// Waits for a ServiceImport with an address and returns it.
    pub(crate) async fn wait_import(&self, name: &str) -> anyhow::Result<Value> {
        let has_address = |found: Option<&Value>| {
            found
                .filter(|import| {
                    import["spec"]["ips"][0].is_string() && !import["status"]["clusters"].is_null()
                })
                .cloned()
        };

        self.objects
            .wait_until(Kind::SERVICE_IMPORT, (DEMO, name), TIMEOUT, has_address)
            .await
    }

    /// Waits until an object is deleted.
    pub(crate) async fn wait_deleted(&self, kind: Kind, name: &str) -> anyhow::Result<()> {
        self.objects.wait_deleted(kind, (DEMO, name), TIMEOUT).await
    }

    /// Waits until a condition of an export has this status, and returns its reason and message.
    pub(crate) async fn wait_condition(
        &self,
        name: &str,
        kind: &str,
        status: &str,
    ) -> anyhow::Result<(String, String)> {
        let check = |found: Option<&Value>| {
            let conditions = found?["status"]["conditions"].as_array()?;
            let condition = conditions
                .iter()
                .find(|c| c["type"] == kind && c["status"] == status)?;
            let text = |key: &str| condition[key].as_str().unwrap_or_default().to_owned();
            Some((text("reason"), text("message")))
        };

        self.objects
            .wait_until(Kind::SERVICE_EXPORT, (DEMO, name), TIMEOUT, check)
            .await
    }

    /// Waits until an export is invalid for this reason, and returns the message.
    ///
    /// Another reason may come first, if the agent receives the Service after the export.
    pub(crate) async fn wait_invalid(&self, name: &str, reason: &str) -> anyhow::Result<String> {
        let check = |found: Option<&Value>| {
            let conditions = found?["status"]["conditions"].as_array()?;
            let condition = conditions
                .iter()
                .find(|c| c["type"] == "Valid" && c["status"] == "False")?;

            if condition["reason"] == reason {
                Some(condition["message"].as_str().unwrap_or_default().to_owned())
            } else {
                None
            }
        };

        self.objects
            .wait_until(Kind::SERVICE_EXPORT, (DEMO, name), TIMEOUT, check)
            .await
    }

    /// Returns the derived Service of an import, if it exists.
    pub(crate) async fn derived_service(&self, name: &str) -> anyhow::Result<Option<Value>> {
        let selector = format!(
            "app.kubernetes.io/managed-by=isthmus,multicluster.kubernetes.io/service-name={name}"
        );
        Ok(self
            .objects
            .list(Kind::SERVICE, DEMO, &selector)
            .await?
            .pop())
    }

    /// Waits until the derived Service of an import has this ClusterIP, and returns the Service.
    pub(crate) async fn wait_derived_service(
        &self,
        address: &str,
        name: &str,
    ) -> anyhow::Result<Value> {
        let check = || async {
            let derived = self.derived_service(name).await?.unwrap_or_default();
            let has_address = derived["spec"]["clusterIP"] == address;
            Ok(if has_address {
                Condition::Met(derived)
            } else {
                Condition::NotMet(derived.to_string())
            })
        };

        Ok(wait_until(
            &format!("the derived Service of {name} to have {address}"),
            TIMEOUT,
            check,
        )
        .await?
        .0)
    }

    /// Waits until exactly one EndpointSlice has these labels, and returns it.
    pub(crate) async fn wait_slice(&self, labels: &str) -> anyhow::Result<Value> {
        let check = || async {
            let mut found = self
                .objects
                .list(Kind::ENDPOINT_SLICE, DEMO, labels)
                .await?;
            Ok(match found.len() {
                1 => Condition::Met(found.remove(0)),
                _ => Condition::NotMet(format!("{found:?}")),
            })
        };

        Ok(
            wait_until(&format!("one EndpointSlice with {labels}"), TIMEOUT, check)
                .await?
                .0,
        )
    }

    /// Creates the Service and EndpointSlice of the chart's gateways, with one ready pod at
    /// [`Self::gateway`].
    pub(crate) async fn create_gateway_pod(&self) -> anyhow::Result<()> {
        let labels = json!({"kubernetes.io/service-name": "isthmus-gateway"});
        let meta = |name: &str| json!({"namespace": SYSTEM, "name": name, "labels": labels});
        let ports = json!([{"name": "mtls", "port": 15443, "protocol": "TCP"}]);
        let service = json!({
            "apiVersion": "v1", "kind": "Service", "metadata": meta("isthmus-gateway"), "spec": {"ports": ports},
        });
        self.objects.apply(service).await?;

        let slice = json!({
            "apiVersion": "discovery.k8s.io/v1", "kind": "EndpointSlice", "metadata": meta("isthmus-gateway-1"),
            "addressType": "IPv4", "ports": ports,
            "endpoints": [{"addresses": [self.gateway.to_string()], "conditions": {"ready": true}}],
        });
        self.objects.apply(slice).await.map(drop)
    }

    /// Replaces the agent's permissions by the rules that `selects` accepts.
    pub(crate) async fn grant(&self, selects: impl Fn(&Rule) -> bool) -> anyhow::Result<()> {
        grant(&self.objects, selects).await
    }
}

/// Creates the namespaces, and grants the agent the permissions in its own list.
pub(crate) async fn prepare(objects: &Objects) -> anyhow::Result<()> {
    objects.create_namespace(SYSTEM).await?;
    objects.create_namespace(DEMO).await?;
    grant(objects, |_| true).await
}

async fn grant(objects: &Objects, selects: impl Fn(&Rule) -> bool) -> anyhow::Result<()> {
    let rules = |scope: Scope| -> Vec<Value> {
        let selected = RULES.iter().filter(|rule| {
            let role = match rule.scope {
                Scope::Replicas => Scope::OwnNamespace,
                Scope::ExportByLabel => Scope::Cluster,
                other => other,
            };
            role == scope && selects(rule)
        });

        let to_json = |rule: &Rule| {
            let names: Vec<&str> = rule.name.into_iter().collect();
            json!({
                "apiGroups": [rule.group], "resources": [rule.resource], "verbs": rule.verbs, "resourceNames": names,
            })
        };
        selected.map(to_json).collect()
    };

    let subject =
        json!([{"apiGroup": "rbac.authorization.k8s.io", "kind": "User", "name": "agent"}]);

    for (kind, namespace, scope) in [
        ("ClusterRole", None, Scope::Cluster),
        ("Role", Some(SYSTEM), Scope::OwnNamespace),
    ] {
        let meta = namespace.map_or_else(
            || json!({"name": "agent"}),
            |ns| json!({"name": "agent", "namespace": ns}),
        );
        let version = "rbac.authorization.k8s.io/v1";
        let role =
            json!({"apiVersion": version, "kind": kind, "metadata": meta, "rules": rules(scope)});
        objects.apply(role).await?;

        let reference =
            json!({"apiGroup": "rbac.authorization.k8s.io", "kind": kind, "name": "agent"});
        let binding = format!("{kind}Binding");
        objects
            .apply(json!({
                "apiVersion": version, "kind": binding, "metadata": meta, "roleRef": reference, "subjects": subject,
            }))
            .await?;
    }

    Ok(())
}
