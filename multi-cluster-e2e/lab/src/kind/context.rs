//! What all steps of the kind check share.

use std::time::{Duration, Instant};

use anyhow::{Context, ensure};

use super::caller::{Call, PodAccess};
use super::state::KindLab;
use crate::samples::NAMESPACE;
use crate::wait::{Condition, wait_until};

/// How long a change may take to become visible. Kubelets run readiness probes every second, and CoreDNS caches
/// NXDOMAIN for a second.
pub(super) const CHANGE_TIMEOUT: Duration = Duration::from_secs(30);
/// The cluster that sends the requests.
pub(super) const EAST: &str = "east";
/// The cluster that serves them.
pub(super) const WEST: &str = "west";
/// The cluster that may import a service that the first may not.
pub(super) const SOUTH: &str = "south";
/// The system namespace.
pub(super) const SYSTEM: &str = "isthmus-system";

/// The lab under test.
#[derive(Debug)]
pub(super) struct KindContext {
    pub(super) lab: KindLab,
}

/// The DNS name of a sample service.
pub(super) fn host(service: &str) -> String {
    format!("{service}.{NAMESPACE}.svc.clusterset.local")
}

/// The URL of a sample service.
pub(super) fn url(service: &str) -> String {
    format!("http://{}/check", host(service))
}

impl KindContext {
    pub(super) fn new(lab: KindLab) -> Self {
        Self { lab }
    }

    /// Fails unless the lab has the three clusters that the steps use.
    pub(super) fn require_clusters(&self) -> anyhow::Result<()> {
        for name in [EAST, WEST, SOUTH] {
            ensure!(
                self.lab.clusters.iter().any(|cluster| cluster == name),
                "kind-check needs the clusters {EAST}, {WEST} and {SOUTH}, but this lab has {}: recreate it with deploy/kind/up.sh",
                self.lab.clusters.join(", ")
            );
        }
        Ok(())
    }

    /// Sends requests from `east`, and fails if any of them fails.
    pub(super) async fn answers(
        &self,
        service: &str,
        access: PodAccess,
        times: u32,
    ) -> anyhow::Result<Vec<Call>> {
        let calls = self.lab.curl(EAST, access, &url(service), times).await?;
        for (index, call) in calls.iter().enumerate() {
            let number = index + 1;
            if let Err(error) = &call.answer {
                anyhow::bail!("request {number} of {times} from {EAST} to {service} failed: {error}");
            }
        }
        Ok(calls)
    }

    /// Sends requests from `east`, and fails unless `cluster` answers all of them. Returns the duration of the
    /// slowest, in milliseconds.
    pub(super) async fn all_answered_by(
        &self,
        service: &str,
        cluster: &str,
        access: PodAccess,
        times: u32,
    ) -> anyhow::Result<u64> {
        let calls = self.answers(service, access, times).await?;
        for call in &calls {
            let answered_by = answered_by(call)?;
            ensure!(answered_by == cluster, "{service} was answered by {answered_by} instead of {cluster}");
        }
        Ok(calls.iter().map(|call| call.millis).max().unwrap_or(0))
    }

    /// Sends requests until `expected` accepts the answering cluster, and fails if any request fails. Returns the
    /// number of requests and the time since `started`.
    pub(super) async fn wait_until_answered_by(
        &self,
        service: &str,
        expected: impl Fn(&str) -> bool,
        started: Instant,
    ) -> anyhow::Result<(usize, Duration)> {
        let mut calls = 0;
        while started.elapsed() < CHANGE_TIMEOUT {
            for call in self.answers(service, PodAccess::Exec, 5).await? {
                calls += 1;
                if expected(answered_by(&call)?) {
                    return Ok((calls, started.elapsed()));
                }
            }
        }
        anyhow::bail!(
            "the cluster that answers {service} did not change during {calls} requests in {} s",
            CHANGE_TIMEOUT.as_secs()
        )
    }

    /// Sends requests until one succeeds, and returns how long that took.
    pub(super) async fn wait_callable(&self, service: &str) -> anyhow::Result<Duration> {
        let poll = || async { Ok(Condition::from_result(self.answers(service, PodAccess::Exec, 1).await)) };
        Ok(wait_until(&format!("{service} to answer requests from {EAST}"), CHANGE_TIMEOUT, poll).await?.1)
    }

    /// Waits until `east` gets NXDOMAIN for a service, and returns how long that took.
    pub(super) async fn wait_nxdomain(&self, service: &str) -> anyhow::Result<Duration> {
        let poll = || async {
            let answer = self.lab.dig(EAST, PodAccess::Exec, &host(service), "A").await?;
            Ok(if answer.is_nxdomain() { Condition::Met(()) } else { Condition::NotMet(answer.brief()) })
        };
        Ok(wait_until(&format!("{} to return NXDOMAIN in {EAST}", host(service)), CHANGE_TIMEOUT, poll)
            .await?
            .1)
    }

    /// Exports a service of `west`.
    pub(super) async fn export(&self, service: &str) -> anyhow::Result<()> {
        let yaml = format!(
            "apiVersion: multicluster.x-k8s.io/v1beta1\nkind: ServiceExport\nmetadata:\n  name: {service}\n  namespace: \
             {NAMESPACE}\n"
        );
        self.lab.apply(WEST, &yaml).await
    }

    /// Deletes the ServiceExport of a service of `west`.
    pub(super) async fn unexport(&self, service: &str) -> anyhow::Result<()> {
        self.lab
            .kubectl(WEST, &["-n", NAMESPACE, "delete", "serviceexport", service, "--ignore-not-found"])
            .await?;
        Ok(())
    }

    /// The VIP of a service.
    pub(super) async fn vip(&self, service: &str) -> anyhow::Result<String> {
        let answer = self.lab.dig(EAST, PodAccess::Exec, &host(service), "A").await?;
        Ok(answer
            .addresses()
            .first()
            .with_context(|| format!("{service} does not resolve in {EAST}: {}", answer.brief()))?
            .to_string())
    }

    /// Scales the federation server of each cluster to `replicas`, 0 or 1, and waits until that is done.
    pub(super) async fn scale_servers(&self, replicas: u8) -> anyhow::Result<()> {
        let scale = format!("--replicas={replicas}");
        for cluster in &self.lab.clusters {
            self.lab.kubectl(cluster, &["-n", SYSTEM, "scale", "statefulset/isthmus-server", &scale]).await?;
        }
        for cluster in &self.lab.clusters {
            let wait: &[&str] = if replicas == 0 {
                &["wait", "--for=delete", "pod/isthmus-server-0", "--timeout=180s"]
            } else {
                &["rollout", "status", "statefulset/isthmus-server", "--timeout=180s"]
            };
            self.lab.kubectl(cluster, &[&["-n", SYSTEM], wait].concat()).await?;
        }
        Ok(())
    }
}

/// The cluster that answered a request.
pub(super) fn answered_by(call: &Call) -> anyhow::Result<&str> {
    match &call.answer {
        Ok(answer) => Ok(&answer.cluster),
        Err(error) => anyhow::bail!("the request failed: {error}"),
    }
}
