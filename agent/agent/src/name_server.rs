//! `isthmus-agent name-server`: the public name server in a process of its own. It has no key and
//! no token, and reads its answers from an agent.

mod feed;

use std::net::SocketAddr;
use std::time::Duration;

use agent_dns::authoritative::{AuthoritativeServer, HostAnswers, HostTable};
use federation_kit::admin::AdminServer;
use federation_kit::backoff::Backoff;
use federation_kit::build_info;
use federation_kit::daemon::{Daemon, Process};
use federation_kit::exit::{Exit, Failure, OrExit};
use federation_kit::readiness::ReadinessGate;
use prometheus_client::registry::Registry;
use reqwest::header::{ETAG, HeaderValue, IF_NONE_MATCH};
use reqwest::{Client, StatusCode, Url};
use serde::Deserialize;
use serde_json::json;
use tokio::time::Instant;

pub(crate) use self::feed::AnswerFeed;
use crate::config::global_hosts::RawGlobalDns;

/// Without an agent for this time, the answers may name failed clusters.
const MAX_AGE: Duration = Duration::from_secs(10);

pub(crate) const DAEMON: Daemon = Daemon {
    name: "isthmus-agent",
    about: "Answers public DNS queries for global hosts, without credentials",
    examples: "Example:\n  isthmus-agent name-server --config name-server.toml\n\nThe Deployment isthmus-global-dns runs it if the chart value globalDns.enabled is true.",
};

#[derive(Debug, Deserialize)]
#[serde(deny_unknown_fields)]
pub(crate) struct NameServerConfig {
    /// The HTTP port of an agent: `http://host:port`. An agent that reads files needs the variable
    /// `ISTHMUS_SEPARATE_NAME_SERVER`.
    agent: String,
    /// Listen address for probes and metrics.
    http_listen: SocketAddr,
    global_dns: RawGlobalDns,
}

pub(crate) async fn start(config: NameServerConfig, process: &Process) -> Result<(), Failure> {
    let Process { tasks, drain, .. } = process;
    let url = Url::parse(&config.agent).and_then(|agent| agent.join(feed::PATH));

    // Each request has a new connection, so that it reaches a ready replica.
    let client = Client::builder()
        .no_proxy()
        .tls_certs_only([])
        .pool_max_idle_per_host(0)
        .timeout(feed::LONG_POLL * 2)
        .build();

    let mut registry = Registry::default();
    build_info::register(&mut registry, process.name);

    let table = HostTable::default();
    let options = config.global_dns.into_options();
    let server = AuthoritativeServer::bind(&options, table.clone(), &mut registry)
        .await
        .or_exit(Exit::Unavailable)?;
    let admin = AdminServer::bind(config.http_listen, process.readiness.clone()).await?;
    tracing::info!(zone = %options.zone, addresses = ?server.local_addrs(), "listening for global DNS");

    let status = json!({"zone": options.zone, "agent": config.agent});
    let admin = admin.json("/status", move || status.clone());

    let follower = Follower {
        client: client.or_exit(Exit::Internal)?,
        url: url
            .map_err(|error| format!("agent: {error}"))
            .or_exit(Exit::Usage)?,
        table,
        etag: None,
    };
    let following = follower.run(process.readiness.register("the answers of an agent"));
    let stopped = drain.clone();

    tasks.spawn("admin", admin.metrics(registry).run(drain.clone()));
    tasks.spawn_fallible("global DNS", server.run(drain.signaled()));
    tasks.spawn("answers", async move {
        tokio::select! {
            () = following => {}
            () = stopped.wait() => {}
        }
    });

    Ok(())
}

struct Follower {
    client: Client,
    url: Url,
    table: HostTable,
    /// Of the answers in the table.
    etag: Option<HeaderValue>,
}

impl Follower {
    async fn run(mut self, ready: ReadinessGate) {
        let mut ready = Some(ready);
        let mut backoff = Backoff::new(Duration::from_millis(50), Duration::from_secs(1));
        let mut confirmed_at = Instant::now();
        let mut is_failing = false;

        loop {
            let Err(error) = self.poll().await else {
                drop(ready.take());
                confirmed_at = Instant::now();
                is_failing = false;
                backoff.reset();
                continue;
            };

            if !is_failing {
                tracing::warn!(
                    error = format!("{error:#}"),
                    "cannot read the answers from an agent, retrying"
                );
                is_failing = true;
            }
            if confirmed_at.elapsed() > MAX_AGE {
                self.table.clear();
                self.etag = None;
            }
            backoff.wait().await;
        }
    }

    async fn poll(&mut self) -> anyhow::Result<()> {
        let mut request = self.client.get(self.url.clone());
        if let Some(etag) = &self.etag {
            request = request.header(IF_NONE_MATCH, etag);
        }

        let response = request.send().await?.error_for_status()?;
        if response.status() == StatusCode::NOT_MODIFIED {
            return Ok(());
        }

        let etag = response.headers().get(ETAG).cloned();
        let answers: HostAnswers = serde_json::from_slice(&response.bytes().await?)?;
        self.table.replace(&answers);
        self.etag = etag;

        Ok(())
    }
}
