//! What all check steps share.

use std::path::Path;
use std::sync::Arc;
use std::time::{Duration, Instant};

use anyhow::{Context, ensure};
use federation_model::TrustDomain;
use federation_trust::DomainCa;

use crate::client::http::HttpResponse;
use crate::client::mtls::{CallOutcome, MtlsClient};
use crate::lab::Lab;
use crate::samples::NAMESPACE;
use crate::topology::{SERVICE_PORT, Trust};
use crate::wait::{Condition, wait_until};

/// How long a change may take to become visible.
pub(super) const CHANGE_TIMEOUT: Duration = Duration::from_secs(10);
/// How long the federation may take to elect a leader, or agents to reconnect to the servers.
pub(super) const ELECTION_TIMEOUT: Duration = Duration::from_secs(30);

/// Options of a check run.
#[derive(Debug, Clone, Default)]
pub struct CheckOptions {
    /// Fail if Envoy is not installed, instead of skipping its step.
    pub require_envoy: bool,
    /// Where the CAs of the clusters come from.
    pub trust: Trust,
}

/// The lab under test.
#[derive(Debug)]
pub(super) struct CheckContext {
    pub(super) lab: Arc<Lab>,
    pub(super) options: CheckOptions,
}

/// The cluster that sends the requests.
pub(super) const EAST: &str = "east";
/// The cluster that serves them.
pub(super) const WEST: &str = "west";
/// The cluster that may import a service that the first may not.
pub(super) const SOUTH: &str = "south";

/// The DNS name of a sample service.
pub(super) fn host(service: &str) -> String {
    format!("{service}.{NAMESPACE}.svc.clusterset.local")
}

/// The SNI of a sample service.
pub(super) fn sni(service: &str) -> String {
    format!("outbound_.{SERVICE_PORT}_._.{}", host(service))
}

/// The URL of a sample service.
pub(super) fn url(service: &str) -> String {
    format!("http://{}:{SERVICE_PORT}/check", host(service))
}

impl CheckContext {
    pub(super) fn new(lab: Arc<Lab>, options: CheckOptions) -> Self {
        Self { lab, options }
    }

    /// Sends a request from `east`, as a pod without a proxy.
    pub(super) async fn call(&self, service: &str) -> anyhow::Result<HttpResponse> {
        self.lab.curl(EAST, &url(service)).await
    }

    /// Sends a request from `east` and returns the cluster that answered.
    pub(super) async fn answered_by(&self, service: &str) -> anyhow::Result<String> {
        let answer = self.call(service).await?.backend()?;
        ensure!(
            answer.service == service,
            "a request for {service} was answered by {}",
            answer.service
        );
        Ok(answer.cluster)
    }

    /// Sends requests until `cluster` answers. Returns their number and the time since `started`.
    /// Fails if any request fails, because moving traffic must not lose requests.
    pub(super) async fn wait_until_answered_by(
        &self,
        service: &str,
        cluster: &str,
        started: Instant,
    ) -> anyhow::Result<(u32, Duration)> {
        let mut calls = 0_u32;
        while started.elapsed() < CHANGE_TIMEOUT {
            calls += 1;
            if self.answered_by(service).await? == cluster {
                return Ok((calls, started.elapsed()));
            }
            tokio::time::sleep(Duration::from_millis(2)).await;
        }

        anyhow::bail!(
            "{cluster} answered none of {calls} requests within {} ms",
            CHANGE_TIMEOUT.as_millis()
        )
    }

    /// Sends requests until one succeeds, and returns how long that took.
    pub(super) async fn wait_callable(
        &self,
        service: &str,
        timeout: Duration,
    ) -> anyhow::Result<Duration> {
        let poll = || async { Ok(Condition::from_result(self.answered_by(service).await)) };
        Ok(wait_until(
            &format!("{service} to answer requests from {EAST}"),
            timeout,
            poll,
        )
        .await?
        .1)
    }

    /// Waits until `east` gets NXDOMAIN for a service, and returns how long that took.
    pub(super) async fn wait_nxdomain(&self, service: &str) -> anyhow::Result<Duration> {
        let name = host(service);
        let poll = || async {
            let answer = self.lab.dig(EAST, &name, "A").await?;
            Ok(if answer.is_nxdomain() {
                Condition::Met(())
            } else {
                Condition::NotMet(answer.brief())
            })
        };

        Ok(wait_until(
            &format!("{name} to return NXDOMAIN in {EAST}"),
            CHANGE_TIMEOUT,
            poll,
        )
        .await?
        .1)
    }

    /// Loads the CA of a cluster with its private key, which only the cluster's owner has.
    pub(super) fn ca_of(&self, cluster: &str) -> anyhow::Result<DomainCa> {
        let topology = self.lab.topology();
        let layout = self.lab.layout();
        let (cert, key) = match topology.trust {
            Trust::Shared => {
                let ca = layout.cluster_ca(cluster);
                (ca.join("cert-chain.pem"), ca.join("ca-key.pem"))
            }
            Trust::Separate => {
                let data = layout.cluster(cluster).join("data");
                (data.join("ca.pem"), data.join("ca.key"))
            }
        };

        let read = |path: &Path| {
            std::fs::read_to_string(path).with_context(|| format!("cannot read {}", path.display()))
        };
        let domain = TrustDomain::of_cluster(&topology.cluster(cluster)?.id, &topology.clusterset)?;
        Ok(DomainCa::load(&domain, &read(&cert)?, &read(&key)?)?)
    }

    /// An mTLS client with the identity of `east`'s gateway.
    pub(super) async fn east_gateway_client(&self) -> anyhow::Result<MtlsClient> {
        MtlsClient::as_gateway(&self.lab.cluster(EAST)?.agent_socket).await
    }

    /// Sends a request directly to the gateway of `west`.
    pub(super) async fn call_west_gateway(
        &self,
        client: &MtlsClient,
        service: &str,
    ) -> anyhow::Result<CallOutcome> {
        client
            .call(self.lab.cluster(WEST)?.gateway, &sni(service))
            .await
    }

    /// The number of connections that the gateway of `west` has refused.
    pub(super) async fn refusals_by_west(&self) -> anyhow::Result<f64> {
        let gateway = self.lab.cluster(WEST)?.gateway_http;
        self.lab
            .observer()
            .metric(gateway, "isthmus_gateway_refused_total", "")
            .await
    }
}

/// The parts of a refusal that must not depend on the service name: server identity, result, TLS
/// record types, and the length of the last record, which is the alert. Lengths of handshake
/// records vary, because an ECDSA signature has 70 to 72 bytes.
pub(super) fn visible_refusal(outcome: &CallOutcome) -> impl PartialEq + std::fmt::Debug + use<> {
    let kinds: Vec<u8> = outcome.records.iter().map(|(kind, _)| *kind).collect();
    (
        outcome.server.clone(),
        outcome.answer.clone(),
        kinds,
        outcome.records.last().map(|(_, length)| *length),
    )
}
