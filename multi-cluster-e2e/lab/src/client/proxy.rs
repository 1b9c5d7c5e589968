//! The two ways in which a client reaches a service of the clusterset.

use std::fmt;
use std::net::SocketAddr;
use std::time::Duration;

use anyhow::Context;

use super::connection::call;
use super::journal::RequestJournal;
use crate::backend::BackendResponse;
use crate::lab::Lab;
use crate::samples::NAMESPACE;
use crate::topology::SERVICE_PORT;
use crate::wait::{Condition, wait_until};

/// How long a new service may take to respond.
const READY_TIMEOUT: Duration = Duration::from_secs(30);

/// The proxy that clients use.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Proxy {
    /// The east-west gateway, for pods without a sidecar.
    Gateway,
    Envoy,
}

/// A client of one service.
#[derive(Debug, Clone)]
pub struct ServiceClient {
    pub proxy: Proxy,
    /// The address to connect to.
    pub dial: SocketAddr,
    /// The Host header.
    pub host: String,
}

impl Proxy {
    /// Both proxies.
    pub const ALL: [Self; 2] = [Self::Gateway, Self::Envoy];

    /// Waits until `service` responds to a client in cluster `from` through this proxy.
    pub async fn client(
        self,
        lab: &Lab,
        from: &str,
        service: &str,
    ) -> anyhow::Result<ServiceClient> {
        let name = format!("{service}.{NAMESPACE}.svc.clusterset.local");

        let envoy = &lab.cluster(from)?.envoy;
        let attempt = || async {
            let vip = lab
                .dig(from, &name, "A")
                .await?
                .addresses()
                .first()
                .copied();

            let vip = vip.context("the service has no address")?;
            let dial = match self {
                Self::Gateway => (vip, SERVICE_PORT).into(),
                Self::Envoy => envoy.as_ref().context("the lab has no Envoys")?.outbound,
            };

            let client = ServiceClient {
                proxy: self,
                dial,
                host: format!("{name}:{SERVICE_PORT}"),
            };
            client.call().await.map(|_| client)
        };

        let what = format!("{service} to respond to {from} through the {self}");
        let poll = || async { Ok(Condition::from_result(attempt().await)) };
        Ok(wait_until(&what, READY_TIMEOUT, poll).await?.0)
    }
}

impl fmt::Display for Proxy {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::Gateway => "gateway",
            Self::Envoy => "envoy",
        })
    }
}

impl ServiceClient {
    /// Sends one request on a new connection.
    pub async fn call(&self) -> anyhow::Result<BackendResponse> {
        call(self.dial, &self.host).await
    }

    /// Starts an open loop of `rate` requests per second. An error if `rate` is 0.
    pub fn start_load(&self, rate: u32) -> anyhow::Result<RequestJournal> {
        Ok(RequestJournal::start_open_loop(
            self.dial,
            self.host.clone(),
            rate.try_into()?,
        ))
    }
}
