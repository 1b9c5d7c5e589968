//! Reads the views of the agents, for the time in which no federation server has a quorum.

mod catalog;

use std::net::SocketAddr;
use std::time::Duration;

use federation_model::ClusterId;
use federation_model::view::AgentView;
use futures::future::join_all;
use tokio::time::{Instant, sleep, timeout};

use crate::arguments::ConnectionArgs;
use crate::client::Client;
use crate::confirmation::{CONFIRMATION_TIMEOUT, POLL_INTERVAL};
use crate::failure::{Failure, Kind};
use crate::home::Home;
use crate::kubectl::Cluster;
use crate::output::{format_age, note};

/// A lost region drops all packets, and must not delay the command for long.
const TIMEOUT: Duration = Duration::from_secs(15);
/// The same while the servers answer.
const SHORT_TIMEOUT: Duration = Duration::from_secs(5);

/// The agents that have answered. There is at least one.
#[derive(Debug, Clone)]
pub struct Survivors {
    pub(crate) first: Survivor,
    pub(crate) others: Vec<Survivor>,
}

#[derive(Debug, Clone)]
pub(crate) struct Survivor {
    pub(crate) page: AgentView,
    pub(crate) source: AgentSource,
}

impl Survivor {
    /// `None` for an agent that was named by its address.
    pub(crate) fn access(&self) -> Option<&Cluster> {
        match &self.source {
            AgentSource::Address(_) => None,
            AgentSource::Cluster(cluster) => Some(cluster),
        }
    }
}

/// How to reach an agent.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) enum AgentSource {
    Address(SocketAddr),
    Cluster(Cluster),
}

/// Which view of an agent to read.
#[derive(Debug, Clone, Copy)]
pub(crate) enum Page {
    /// With overrides, and with what clusters have told each other.
    Effective,
    /// As the servers have sent it.
    Stored,
}

impl AgentSource {
    /// Those of `--agents`, or else the clusters in `--home`.
    pub(crate) async fn all(
        connection: &ConnectionArgs,
        namespace: Option<&str>,
    ) -> Result<Vec<Self>, Failure> {
        let saved = Home::new(connection).load()?;
        let namespace = saved.system_namespace(namespace);
        let mut sources = Vec::new();

        // No cluster is contacted here, because a lost one would delay the others.
        for name in &connection.agents {
            sources.push(match name.parse() {
                Ok(address) => Self::Address(address),
                Err(_) => Self::Cluster(Cluster::open(Some(name), namespace).await?),
            });
        }
        // Other servers can belong to another clusterset.
        if sources.is_empty() && connection.servers.is_empty() {
            sources.extend(
                saved
                    .clusters
                    .into_values()
                    .map(|it| Self::Cluster(it.access)),
            );
        }

        Ok(sources)
    }

    /// The effective views of those of [`Self::all`] that answer soon.
    pub(crate) async fn read_all(connection: &ConnectionArgs) -> Result<Vec<Survivor>, Failure> {
        let sources = Self::all(connection, None).await?;
        let reads = sources
            .iter()
            .map(|source| timeout(SHORT_TIMEOUT, source.read(Page::Effective)));

        let results = join_all(reads).await;
        Ok(results.into_iter().flatten().flatten().collect())
    }

    pub(crate) fn name(&self) -> String {
        match self {
            Self::Address(address) => address.to_string(),
            Self::Cluster(cluster) => cluster.context.clone(),
        }
    }

    pub(crate) async fn read(&self, page: Page) -> Result<Survivor, Failure> {
        let path = match page {
            Page::Effective => "view",
            Page::Stored => "view/stored",
        };
        let failed = |cause: String| {
            Failure::new(
                Kind::Unreachable,
                format!("cannot read the agent of {}: {cause}", self.name()),
            )
        };

        let text = match timeout(TIMEOUT, self.get(path)).await {
            Ok(text) => text.map_err(|failure| failed(failure.cause().to_owned()))?,
            Err(_) => {
                return Err(failed(format!(
                    "no response within {} s",
                    TIMEOUT.as_secs()
                )));
            }
        };
        let page = serde_json::from_str(&text).map_err(|error| failed(error.to_string()))?;
        Ok(Survivor {
            page,
            source: self.clone(),
        })
    }

    /// Whether the agent's effective view meets `condition` in time.
    pub(crate) async fn confirms(&self, condition: impl Fn(&AgentView) -> bool) -> bool {
        let deadline = Instant::now() + CONFIRMATION_TIMEOUT;
        loop {
            if self
                .read(Page::Effective)
                .await
                .is_ok_and(|it| condition(&it.page))
            {
                return true;
            }
            if Instant::now() >= deadline {
                return false;
            }
            sleep(POLL_INTERVAL).await;
        }
    }

    pub(crate) async fn get(&self, path: &str) -> Result<String, Failure> {
        match self {
            Self::Cluster(cluster) => cluster.agent_page(path).await,
            Self::Address(address) => {
                let request = async {
                    let http = reqwest::Client::builder().no_proxy().build()?;
                    let response = http.get(format!("http://{address}/{path}")).send().await?;
                    response.error_for_status()?.text().await
                };

                request
                    .await
                    .map_err(|error| Failure::new(Kind::Unreachable, error.to_string()))
            }
        }
    }
}

impl Survivors {
    /// Reads all `sources` at once, and warns about those that do not answer. The order stays.
    pub(crate) async fn read(sources: &[AgentSource], page: Page) -> Option<Self> {
        let mut found: Vec<Survivor> = Vec::new();

        for result in join_all(sources.iter().map(|source| source.read(page))).await {
            match result {
                Ok(next) if found.iter().any(|it| it.page.cluster == next.page.cluster) => {}
                Ok(next) => found.push(next),
                Err(failure) => note(format_args!("warning: {}", failure.cause())),
            }
        }

        let mut found = found.into_iter();
        Some(Self {
            first: found.next()?,
            others: found.collect(),
        })
    }

    /// The agents that replace the servers after `failure`. Returns the failure if it has another
    /// cause than their loss, or if no agent answers.
    pub(crate) async fn after(
        connection: &ConnectionArgs,
        failure: Failure,
    ) -> Result<(Self, Failure), Failure> {
        let has_no_servers = failure.reason() == Some(crate::client::NOT_CONFIGURED)
            && !connection.agents.is_empty();
        if failure.kind() != Kind::Unreachable && !has_no_servers {
            return Err(failure);
        }

        let sources = AgentSource::all(connection, None).await?;
        match Self::read(&sources, Page::Effective).await {
            Some(survivors) if has_no_servers => {
                let failure =
                    Failure::new(Kind::Unreachable, "this machine knows no federation server");
                Ok((
                    survivors,
                    failure.hint("if the servers run, use --home, or --servers and --identity"),
                ))
            }
            Some(survivors) => Ok((survivors, failure)),
            None => Err(failure),
        }
    }

    pub(crate) fn iter(&self) -> impl Iterator<Item = &Survivor> {
        std::iter::once(&self.first).chain(&self.others)
    }

    pub(crate) fn find(&self, cluster: &ClusterId) -> Option<&Survivor> {
        self.iter().find(|it| it.page.cluster == *cluster)
    }

    /// Whether any of them lacks servers with a quorum.
    pub(crate) fn is_outdated(&self) -> bool {
        self.iter().any(|it| it.page.is_outdated)
    }

    /// The names of their clusters, separated by commas.
    pub(crate) fn names(&self) -> String {
        Vec::from_iter(self.iter().map(|it| it.page.cluster.as_str())).join(", ")
    }

    /// The time since the last change that any of them has received from the servers.
    pub(crate) fn catalog_age_ms(&self) -> Option<u64> {
        self.iter().filter_map(|it| it.page.catalog_age_ms).min()
    }

    fn warn(&self) {
        let age = self.catalog_age_ms().map_or_else(
            || "of unknown age".to_owned(),
            |age| format!("{} old", format_age(age)),
        );

        note(format_args!(
            "warning: this is what the agents of {} know; their catalog is {age}",
            self.names()
        ));
    }
}

/// Where a command that only reads has its data from.
#[derive(Debug)]
pub(crate) enum Reading<T> {
    Servers(T),
    /// With the failure, unless a server with an outdated catalog has answered.
    Agents(Box<Survivors>, Option<Failure>),
}

impl<T> Reading<T> {
    /// Asks the servers, and the agents if the servers are lost or their catalog is outdated.
    pub(crate) async fn of(
        connection: &ConnectionArgs,
        fetch: impl AsyncFnOnce(&Client) -> Result<T, Failure>,
    ) -> Result<Self, Failure> {
        let ask_servers = async {
            let client = Client::connect(connection).await?;
            let result = fetch(&client).await?;
            Ok((result, client.admin.outdated_catalog().is_some()))
        };

        let (survivors, failure) = match ask_servers.await {
            Ok((result, false)) => return Ok(Self::Servers(result)),
            Ok((result, true)) => {
                match Survivors::read(&AgentSource::all(connection, None).await?, Page::Effective)
                    .await
                {
                    Some(survivors) => (survivors, None),
                    None => return Ok(Self::Servers(result)),
                }
            }
            Err(failure) => {
                let (survivors, failure) = Survivors::after(connection, failure).await?;
                (survivors, Some(failure))
            }
        };

        survivors.warn();
        Ok(Self::Agents(survivors.into(), failure))
    }
}
