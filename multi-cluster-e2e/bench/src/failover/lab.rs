//! The lab for failover trials: `west` and `south` export the same service, and clients are in
//! `east`.

use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use anyhow::Context;
use multi_cluster_e2e_lab::client::http;
use multi_cluster_e2e_lab::client::journal::{RequestJournal, RequestJournalSpec};
use multi_cluster_e2e_lab::client::proxy::Proxy;
use multi_cluster_e2e_lab::lab::Lab;
use multi_cluster_e2e_lab::launch::add_exporter;
use multi_cluster_e2e_lab::plan::LabSpec;
use multi_cluster_e2e_lab::ports::PortChoice;
use multi_cluster_e2e_lab::topology::SERVICE_PORT;
use multi_cluster_e2e_lab::wait::{Condition, wait_until};
use serde_json::Value;

/// Maximum time until the lab is ready for a trial.
const READY_TIMEOUT: Duration = Duration::from_secs(60);
/// Maximum time of one attempt.
const ATTEMPT_TIMEOUT: Duration = Duration::from_secs(3);
/// Host name of the service.
const HOST: &str = "echo.demo.svc.clusterset.local";
/// Number of clients of each kind.
pub(super) const CLIENTS: u32 = 25;

pub(super) struct FailoverLab {
    pub(super) lab: Arc<Lab>,
    pub(super) envoy: bool,
    rate: u32,
    vip: SocketAddr,
}

impl FailoverLab {
    pub(super) async fn start(envoy: bool, rate: u32) -> anyhow::Result<Self> {
        let lab = Lab::temporary(LabSpec {
            envoy,
            ports: PortChoice::Random,
            ..LabSpec::default()
        })
        .await?;

        add_exporter(&lab, "south", "echo")?;
        let vip = lab
            .dig("east", HOST, "A")
            .await?
            .addresses()
            .first()
            .copied();

        let vip = (vip.context("the service has no address")?, SERVICE_PORT).into();
        Ok(Self {
            lab,
            envoy,
            rate,
            vip,
        })
    }

    /// Restarts the clients' proxy, and waits until both exporters respond through it.
    pub(super) async fn prepare(&self, proxy: Proxy) -> anyhow::Result<()> {
        let east = self.lab.cluster("east")?;
        let name = match proxy {
            Proxy::Gateway => east.gateway_name(),
            Proxy::Envoy => east.envoy_name(),
        };
        self.lab.stop(&name, false).await?;
        self.lab.start(&name).await?;

        if proxy == Proxy::Gateway {
            self.lab.wait_ready(&name, east.gateway_http).await?;

            let check = || async {
                let status = self.lab.observer().status(east.gateway_http).await?;
                let links = status
                    .get("links")
                    .and_then(Value::as_array)
                    .cloned()
                    .unwrap_or_default();

                let reachable = |link: &Value| link.get("answers") == Some(&Value::Bool(true));
                let measured = links.len() > 1 && links.iter().all(reachable);

                Ok(if measured {
                    Condition::Met(())
                } else {
                    Condition::NotMet(format!("{links:?}"))
                })
            };

            wait_until("the gateway to measure its links", READY_TIMEOUT, check).await?;
        }

        for cluster in ["west", "south"] {
            let check = || async {
                let url = format!("http://{HOST}:{SERVICE_PORT}/");
                let response = match proxy {
                    Proxy::Gateway => http::get(east, &url).await,
                    Proxy::Envoy => http::get_through_envoy(east, &url).await,
                };
                let responding = response
                    .and_then(|response| response.backend())
                    .map(|backend| backend.cluster);

                Ok(match responding {
                    Ok(responding) if responding == cluster => Condition::Met(()),
                    other => Condition::NotMet(format!("{other:?}")),
                })
            };

            wait_until(&format!("{cluster} to respond"), READY_TIMEOUT, check).await?;
        }

        Ok(())
    }

    /// Starts clients that send half of the load, with at most `attempts` attempts for each
    /// request.
    pub(super) async fn start_clients(
        &self,
        proxy: Proxy,
        attempts: u32,
        requests_per_connection: Option<u32>,
    ) -> anyhow::Result<RequestJournal> {
        let dial = match proxy {
            Proxy::Gateway => self.vip,
            Proxy::Envoy => {
                self.lab
                    .cluster("east")?
                    .envoy
                    .as_ref()
                    .context("the lab has no Envoy")?
                    .outbound
            }
        };

        let spec = RequestJournalSpec {
            dial,
            host: format!("{HOST}:{SERVICE_PORT}"),
            clients: CLIENTS,
            rate: self.rate / 2,
            requests_per_connection,
            attempts,
            timeout: ATTEMPT_TIMEOUT,
        };

        RequestJournal::start(spec).await
    }
}
