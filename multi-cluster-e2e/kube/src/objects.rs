//! Reads and writes Kubernetes objects of any kind as JSON.

use std::time::Duration;

use anyhow::Context;
use k8s_openapi::api::core::v1::ServiceAccount;
use kube::api::{
    ApiResource, DeleteParams, DynamicObject, ListParams, Patch, PatchParams, PostParams,
};
use kube::core::GroupVersionKind;
use kube::{Api, Client};
use multi_cluster_e2e_lab::wait::{Condition, wait_until};
use serde_json::{Value, json};

/// The field manager of objects that scenarios write, like that of a user with kubectl.
const FIELD_MANAGER: &str = "scenario";

/// A Kubernetes kind with its API group and version.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Kind {
    group: &'static str,
    version: &'static str,
    kind: &'static str,
}

impl Kind {
    /// `v1 Namespace`.
    pub const NAMESPACE: Self = Self::new("", "v1", "Namespace");
    /// `v1 Service`.
    pub const SERVICE: Self = Self::new("", "v1", "Service");
    /// `v1 ServiceAccount`.
    pub const SERVICE_ACCOUNT: Self = Self::new("", "v1", "ServiceAccount");
    /// `v1 Pod`.
    pub const POD: Self = Self::new("", "v1", "Pod");
    /// `v1 Secret`.
    pub const SECRET: Self = Self::new("", "v1", "Secret");
    /// `v1 ConfigMap`.
    pub const CONFIG_MAP: Self = Self::new("", "v1", "ConfigMap");
    /// `events.k8s.io/v1 Event`.
    pub const EVENT: Self = Self::new("events.k8s.io", "v1", "Event");
    /// `discovery.k8s.io/v1 EndpointSlice`.
    pub const ENDPOINT_SLICE: Self = Self::new("discovery.k8s.io", "v1", "EndpointSlice");
    /// `apiextensions.k8s.io/v1 CustomResourceDefinition`.
    pub const CRD: Self = Self::new("apiextensions.k8s.io", "v1", "CustomResourceDefinition");
    /// `multicluster.x-k8s.io/v1beta1 ServiceExport`.
    pub const SERVICE_EXPORT: Self = Self::new("multicluster.x-k8s.io", "v1beta1", "ServiceExport");
    /// `multicluster.x-k8s.io/v1beta1 ServiceImport`.
    pub const SERVICE_IMPORT: Self = Self::new("multicluster.x-k8s.io", "v1beta1", "ServiceImport");
    /// `about.k8s.io/v1beta1 ClusterProperty`.
    pub const CLUSTER_PROPERTY: Self = Self::new("about.k8s.io", "v1beta1", "ClusterProperty");

    /// Another kind. Its plural must be regular. The core group is `""`.
    pub const fn new(group: &'static str, version: &'static str, kind: &'static str) -> Self {
        Self {
            group,
            version,
            kind,
        }
    }

    fn resource(self) -> ApiResource {
        ApiResource::from_gvk(&GroupVersionKind::gvk(self.group, self.version, self.kind))
    }
}

/// Access to the objects of one API server as one user.
#[derive(Clone)]
pub struct Objects {
    client: Client,
}

impl std::fmt::Debug for Objects {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Objects").finish_non_exhaustive()
    }
}

impl Objects {
    /// Uses the permissions of `client`.
    pub fn new(client: Client) -> Self {
        Self { client }
    }

    /// Creates or changes an object, as `kubectl apply --server-side --force-conflicts` does, and
    /// returns the result.
    ///
    /// # Errors
    /// If the object has no kind or name, or the API server refuses it.
    pub async fn apply(&self, object: Value) -> anyhow::Result<Value> {
        let text = |path: &str| {
            object
                .pointer(path)
                .and_then(Value::as_str)
                .unwrap_or_default()
                .to_owned()
        };

        let api_version = text("/apiVersion");
        let kind = text("/kind");
        let namespace = text("/metadata/namespace");
        let name = text("/metadata/name");
        let (group, version) = api_version.split_once('/').unwrap_or(("", &api_version));
        let resource = ApiResource::from_gvk(&GroupVersionKind::gvk(group, version, &kind));

        let patch = Patch::Apply(&object);
        let applied = self
            .api(&resource, &namespace)
            .patch(&name, &PatchParams::apply(FIELD_MANAGER).force(), &patch)
            .await;
        to_value(applied.with_context(|| format!("cannot apply {kind} {namespace}/{name}"))?)
    }

    /// Merges `patch` into an object, as `kubectl patch --type merge` does, and returns the result.
    ///
    /// # Errors
    /// If the object does not exist or the API server refuses the change.
    pub async fn merge(
        &self,
        kind: Kind,
        namespace: &str,
        name: &str,
        patch: Value,
    ) -> anyhow::Result<Value> {
        let merged = self
            .api(&kind.resource(), namespace)
            .patch(name, &PatchParams::default(), &Patch::Merge(patch))
            .await;
        to_value(merged.with_context(|| format!("cannot patch {} {namespace}/{name}", kind.kind))?)
    }

    /// Returns an object, if it exists. The namespace of cluster-scoped objects is `""`.
    ///
    /// # Errors
    /// If the API server does not answer or refuses.
    pub async fn get(
        &self,
        kind: Kind,
        namespace: &str,
        name: &str,
    ) -> anyhow::Result<Option<Value>> {
        let found = self.api(&kind.resource(), namespace).get_opt(name).await;
        let found =
            found.with_context(|| format!("cannot read {} {namespace}/{name}", kind.kind))?;
        found.map(to_value).transpose()
    }

    /// Returns all objects of a kind in a namespace (`""`: all namespaces) that match a label
    /// selector (`""`: all objects).
    ///
    /// # Errors
    /// If the API server does not answer or refuses.
    pub async fn list(
        &self,
        kind: Kind,
        namespace: &str,
        labels: &str,
    ) -> anyhow::Result<Vec<Value>> {
        let found = self
            .api(&kind.resource(), namespace)
            .list(&ListParams::default().labels(labels))
            .await;
        let found = found.with_context(|| format!("cannot list {} in {namespace:?}", kind.kind))?;
        found.items.into_iter().map(to_value).collect()
    }

    /// Deletes an object, if it exists. An object with finalizers remains until they are removed.
    ///
    /// # Errors
    /// If the API server does not answer or refuses.
    pub async fn delete(&self, kind: Kind, namespace: &str, name: &str) -> anyhow::Result<()> {
        match self
            .api(&kind.resource(), namespace)
            .delete(name, &DeleteParams::background())
            .await
        {
            Ok(_) => Ok(()),
            Err(kube::Error::Api(status)) if status.code == 404 => Ok(()),
            Err(error) => Err(error)
                .with_context(|| format!("cannot delete {} {namespace}/{name}", kind.kind)),
        }
    }

    /// Replaces the status of an object.
    ///
    /// # Errors
    /// If the object does not exist or the API server refuses the change.
    pub async fn set_status(
        &self,
        kind: Kind,
        namespace: &str,
        name: &str,
        status: &Value,
    ) -> anyhow::Result<()> {
        let patch = Patch::Merge(json!({"status": status}));
        let patched = self
            .api(&kind.resource(), namespace)
            .patch_status(name, &PatchParams::default(), &patch)
            .await;
        patched
            .map(drop)
            .with_context(|| format!("cannot set the status of {} {namespace}/{name}", kind.kind))
    }

    /// Creates a token of a service account for a pod, as the kubelet does.
    ///
    /// # Errors
    /// If the pod or the service account does not exist.
    pub async fn create_pod_token(
        &self,
        namespace: &str,
        account: &str,
        pod: &str,
        audience: &str,
    ) -> anyhow::Result<String> {
        let request = json!({"spec": {
            "audiences": [audience],
            "boundObjectRef": {"apiVersion": "v1", "kind": "Pod", "name": pod},
        }});
        let request = serde_json::from_value(request)?;
        let accounts: Api<ServiceAccount> = Api::namespaced(self.client.clone(), namespace);
        let created = accounts
            .create_token_request(account, &PostParams::default(), &request)
            .await;

        let created = created
            .with_context(|| format!("cannot create a token for the pod {namespace}/{pod}"))?;
        created
            .status
            .and_then(|status| status.token)
            .context("the API server returned no token")
    }

    /// Creates a namespace.
    ///
    /// # Errors
    /// If the API server refuses it.
    pub async fn create_namespace(&self, name: &str) -> anyhow::Result<()> {
        let object = json!({"apiVersion": "v1", "kind": "Namespace", "metadata": {"name": name}});
        self.apply(object).await.map(drop)
    }

    /// Waits until `expected` returns a value for an object (`None`: it does not exist), and
    /// returns that value.
    ///
    /// # Errors
    /// If that does not happen in time. The error contains the object's last state.
    pub async fn wait_until<T>(
        &self,
        kind: Kind,
        (namespace, name): (&str, &str),
        timeout: Duration,
        expected: impl Fn(Option<&Value>) -> Option<T>,
    ) -> anyhow::Result<T> {
        let poll = || async {
            Ok(match self.get(kind, namespace, name).await {
                Ok(found) => expected(found.as_ref()).map_or_else(
                    || Condition::NotMet(format!("{}", found.unwrap_or_default())),
                    Condition::Met,
                ),
                // The kind may not be served yet, or the API server may be starting.
                Err(error) => Condition::NotMet(format!("{error:#}")),
            })
        };

        Ok(
            wait_until(&format!("{} {namespace}/{name}", kind.kind), timeout, poll)
                .await?
                .0,
        )
    }

    /// Waits until an object does not exist.
    ///
    /// # Errors
    /// If that does not happen in time. The error contains the object's last state.
    pub async fn wait_deleted(
        &self,
        kind: Kind,
        key: (&str, &str),
        timeout: Duration,
    ) -> anyhow::Result<()> {
        self.wait_until(kind, key, timeout, |found| {
            if found.is_none() { Some(()) } else { None }
        })
        .await
    }

    fn api(&self, resource: &ApiResource, namespace: &str) -> Api<DynamicObject> {
        if namespace.is_empty() {
            Api::all_with(self.client.clone(), resource)
        } else {
            Api::namespaced_with(self.client.clone(), namespace, resource)
        }
    }
}

fn to_value(object: DynamicObject) -> anyhow::Result<Value> {
    Ok(serde_json::to_value(object)?)
}
