//! Pods that run `isthmus probe` in the system namespace, with the image of the agent.

use serde::de::DeserializeOwned;
use serde_json::{Value, json};

use super::Progress;
use super::rollout::{self, Until};
use crate::failure::{Failure, Kind};
use crate::json::{Fields, merged};
use crate::kubectl::Cluster;

/// The TCP and UDP port of a probe.
pub(crate) const PORT: u16 = 8080;
/// Kubernetes removes a probe after this time, in case the CLI was killed.
const LIFETIME_SECONDS: u64 = 1_800;

/// A Job that owns all other objects of the probe.
#[derive(Debug, Clone)]
pub(crate) struct Probe {
    pub(crate) cluster: Cluster,
    name: String,
}

impl Probe {
    /// Creates nothing yet.
    pub(crate) fn new(cluster: &Cluster) -> Self {
        Self { cluster: cluster.clone(), name: format!("isthmus-probe-{:08x}", rand::random::<u32>()) }
    }

    /// Its name in all clusters, after [`Self::export`]. The final dot prevents lookups in the search domains.
    pub(crate) fn host(&self) -> String {
        format!("{}.{}.svc.clusterset.local.", self.name, self.cluster.namespace)
    }

    fn labels(&self) -> Value {
        json!({"app.kubernetes.io/name": self.name, "app.kubernetes.io/part-of": "isthmus"})
    }

    /// Starts the pod, on the nodes and with the image of the `agent` Deployment.
    pub(crate) async fn start(&self, agent: &Value, progress: &Progress) -> Result<(), Failure> {
        self.cluster.create(&[self.job(agent.at("/spec/template/spec"))]).await?;
        // For namespaces that deny all traffic by default.
        let selector = json!({"matchLabels": self.labels()});
        let policy = json!({"podSelector": selector, "policyTypes": ["Ingress", "Egress"], "ingress": [{}], "egress": [{}]});
        self.create_owned([
            json!({"apiVersion": "networking.k8s.io/v1", "kind": "NetworkPolicy", "spec": policy}),
        ])
        .await?;
        rollout::wait(&self.cluster, &self.name, Until::Ready, progress).await
    }

    fn job(&self, agent: &Value) -> Value {
        let container = json!({
            "name": "probe",
            "image": agent.at("/containers/0/image"),
            "imagePullPolicy": agent.at("/containers/0/imagePullPolicy"),
            "securityContext": agent.at("/containers/0/securityContext"),
            "command": ["/usr/local/bin/isthmus", "probe", "serve"],
            "resources": {"requests": {"cpu": "10m", "memory": "16Mi"}, "limits": {"cpu": "1", "memory": "128Mi"}},
        });
        let pod = json!({
            "containers": [container],
            "restartPolicy": "OnFailure",
            "terminationGracePeriodSeconds": 1,
            "automountServiceAccountToken": false,
            "enableServiceLinks": false,
            "imagePullSecrets": agent.at("/imagePullSecrets"),
            "securityContext": agent.at("/securityContext"),
            "nodeSelector": agent.at("/nodeSelector"),
            "tolerations": agent.at("/tolerations"),
        });
        let template = json!({"metadata": {"labels": self.labels()}, "spec": pod});
        json!({
            "apiVersion": "batch/v1",
            "kind": "Job",
            "metadata": {"name": self.name, "labels": self.labels()},
            "spec": {"activeDeadlineSeconds": LIFETIME_SECONDS, "ttlSecondsAfterFinished": 0, "template": template},
        })
    }

    /// Exports the pod. The PROXY protocol tells it the identity with which a connection has arrived.
    pub(crate) async fn export(&self) -> Result<(), Failure> {
        let ports = ["TCP", "UDP"]
            .map(|protocol| json!({"name": protocol.to_lowercase(), "port": PORT, "protocol": protocol}));
        let spec = json!({"selector": self.labels(), "ports": ports, "ipFamilyPolicy": "PreferDualStack"});
        let metadata = json!({"annotations": {"isthmus.dev/proxy-protocol": "v2"}});
        let export = json!({"apiVersion": "multicluster.x-k8s.io/v1alpha1", "kind": "ServiceExport", "metadata": metadata});
        self.create_owned([json!({"apiVersion": "v1", "kind": "Service", "spec": spec}), export]).await
    }

    async fn create_owned<const N: usize>(&self, objects: [Value; N]) -> Result<(), Failure> {
        let job = self.cluster.get(&["job", &self.name]).await?.pop().unwrap_or_default();
        let owner = json!({"apiVersion": "batch/v1", "kind": "Job", "name": self.name, "uid": job.at("/metadata/uid"), "blockOwnerDeletion": true});
        let metadata =
            json!({"metadata": {"name": self.name, "labels": self.labels(), "ownerReferences": [owner]}});
        self.cluster.create(&objects.map(|object| merged([&object, &metadata]))).await.map(drop)
    }

    /// Runs a subcommand of `isthmus probe` in the pod, with one result for each target.
    pub(crate) async fn run<T: DeserializeOwned>(
        &self,
        command: &[&str],
        targets: &[String],
    ) -> Result<Vec<T>, Failure> {
        let job = format!("job/{}", self.name);
        let targets: Vec<&str> = targets.iter().map(String::as_str).collect();
        let output = self
            .cluster
            .run(&[&["exec", &job, "--", "/usr/local/bin/isthmus", "probe"], command, &targets].concat())
            .await?;
        serde_json::from_str(&output)
            .map_err(|error| Failure::new(Kind::Refused, format!("the probe printed invalid JSON: {error}")))
    }
}

/// Runs `work`, and removes the probes afterwards, also after a failure or Ctrl-C.
pub(crate) async fn removing<T>(
    probes: &[&Probe],
    work: impl Future<Output = Result<T, Failure>>,
) -> Result<T, Failure> {
    let result = tokio::select! {
        result = work => result,
        Ok(()) = tokio::signal::ctrl_c() => Err(Failure::new(Kind::Refused, "interrupted").hint("run the command again to continue")),
    };
    let removals = probes
        .iter()
        .map(async |probe| probe.cluster.delete(&["job", &probe.name, "--cascade=foreground"]).await);
    let removed = tokio::select! {
        removed = futures::future::join_all(removals) => removed,
        Ok(()) = tokio::signal::ctrl_c() => Vec::new(),
    };
    result.and_then(|value| removed.into_iter().collect::<Result<(), _>>().map(|()| value))
}
