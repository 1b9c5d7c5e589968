//! `authz`: the authorization policies of the services of a cluster.

mod clients;

use std::collections::BTreeMap;

use federation_model::ServiceId;
use serde::{Deserialize, Serialize};

use self::clients::Identities;
use super::{explain_request, plain_text, proxy};
use crate::arguments::{AuthzCommand, ConnectionArgs, Format, RequestArgs};
use crate::failure::{Failure, Kind};
use crate::kubectl::Agent;
use crate::output::{Report, Table, print};

/// How a client without mTLS is called.
const NONE: &str = "none";

/// What the pods of a service decide about a client.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Check {
    /// The name of the service.
    pub host: String,
    /// The SPIFFE id of the client; absent without mTLS.
    pub client: Option<String>,
    /// The ports of the service.
    pub ports: Vec<Port>,
}

/// One port of a service.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Port {
    /// Its number.
    pub port: u16,
    /// The application protocol.
    pub protocol: String,
    /// One for each different decision.
    pub decisions: Vec<Decision>,
}

/// What some pods decide.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Decision {
    /// `allowed`, `refused` or `depends`.
    pub verdict: String,
    /// The rule, or another reason.
    pub reason: String,
    /// `sidecar`, `gateway` or `ingress`; absent if nothing enforces policies.
    pub enforced_by: Option<String>,
    /// The addresses of the pods.
    pub pods: Vec<String>,
}

/// The authorization policies of each service.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(transparent)]
pub struct Matrix(pub Vec<Pair>);

/// A service port and a client.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Pair {
    /// `namespace/name:port`.
    pub service: String,
    /// The SPIFFE id of the client; absent without mTLS.
    pub client: Option<String>,
    /// One for each different decision.
    pub decisions: Vec<Decision>,
}

/// Runs a subcommand.
pub async fn run(
    connection: &ConnectionArgs,
    command: AuthzCommand,
    output: Format,
) -> Result<(), Failure> {
    match command {
        AuthzCommand::Check {
            from,
            address,
            tcp,
            to,
            port,
            request,
            cluster,
        } => {
            let agent = Agent::new(&cluster);
            let ask = async |client: &str| {
                let client = [
                    ("client", Some(client.to_owned())),
                    ("address", address.map(|address| address.to_string())),
                    ("tcp", tcp.then(String::new)),
                ];
                let client = client
                    .into_iter()
                    .filter_map(|(name, value)| Some((name, value?)));
                check(&agent, client, &to, &request).await
            };

            let mut check = match Identities::find(connection, &agent, from).await {
                Identities::One(client) => ask(&client).await?,
                Identities::Either { own, without_proxy } => ask(&own)
                    .await?
                    .or_without_proxy(&ask(&without_proxy).await?),
            };
            if let Some(port) = port {
                check.ports.retain(|known| known.port == port);
            }

            if check.ports.is_empty() {
                let cause = format!("no Service {to} with this TCP port in this cluster");
                return Err(
                    Failure::new(Kind::NotFound, cause).hint("list them: kubectl get services -A")
                );
            }

            print(&check, output)?;
            check.to_result()
        }
        AuthzCommand::PlainText { cluster } => print(&plain_text::fetch(&cluster).await?, output),
        AuthzCommand::Matrix { from, cluster } => {
            let agent = Agent::new(&cluster);
            let mut clients = Vec::new();
            for name in from {
                match Identities::find(connection, &agent, name).await {
                    Identities::One(client) => clients.push(client),
                    Identities::Either { own, without_proxy } => {
                        clients.extend([own, without_proxy])
                    }
                }
            }

            let clients = clients.into_iter().map(|client| ("client", client));
            let query = explain_request::encode(clients, &RequestArgs::default())?;
            print(
                &parse::<Matrix>(&page(&agent, &format!("access?{query}")).await?)?,
                output,
            )
        }
    }
}

async fn check(
    agent: &Agent<'_>,
    client: impl Iterator<Item = (&'static str, String)>,
    to: &ServiceId,
    request: &RequestArgs,
) -> Result<Check, Failure> {
    let query = explain_request::encode(client, request)?;
    parse(
        &page(
            agent,
            &format!("access/{}/{}?{query}", to.namespace, to.name),
        )
        .await?,
    )
}

/// Requests a page that agents of release 0.5 have only with sidecars.
async fn page(agent: &Agent<'_>, path: &str) -> Result<String, Failure> {
    agent.page(path).await.map_err(explain_missing_page)
}

pub(super) fn explain_missing_page(failure: Failure) -> Failure {
    match failure.kind() {
        Kind::NotFound if !failure.cause().contains("no agent runs") => {
            let cause = "the agent of the cluster has an older release, or no sidecars";
            Failure::new(Kind::Refused, cause)
                .hint("upgrade the cluster; plaintext clients are known only with sidecars: docs/tasks/sidecars.md")
        }
        _ => failure,
    }
}

fn parse<'p, T: Deserialize<'p>>(page: &'p str) -> Result<T, Failure> {
    serde_json::from_str(page).map_err(|error| proxy::other_version(&error))
}

impl Check {
    /// The decisions for a client of which some pods can lack a proxy. `other` has the decisions for
    /// these pods.
    #[must_use]
    pub fn or_without_proxy(mut self, other: &Self) -> Self {
        for (port, other) in self.ports.iter_mut().zip(&other.ports) {
            for own in &mut port.decisions {
                let differs = |it: &&Decision| {
                    it.verdict != own.verdict && it.pods.iter().any(|pod| own.pods.contains(pod))
                };
                if let Some(other) = other.decisions.iter().find(differs) {
                    own.reason = format!(
                        "{} if the client has a proxy ({}); {} if it has none ({})",
                        own.verdict, own.reason, other.verdict, other.reason
                    );
                    "depends".clone_into(&mut own.verdict);
                }
            }
        }
        self
    }

    /// An error if some pods refuse the call.
    pub fn to_result(&self) -> Result<(), Failure> {
        let mut decisions = self.ports.iter().flat_map(|port| &port.decisions);
        if !decisions.any(|decision| decision.verdict == "refused") {
            return Ok(());
        }

        let client = self.client.as_deref().unwrap_or("clients without mTLS");
        Err(Failure::new(
            Kind::Refused,
            format!("{} denies {client}", self.host),
        ))
    }
}

impl Report for Check {
    fn to_text(&self) -> String {
        let mut table = Table::new(&["PORT", "RESULT", "REASON", "ENFORCED BY", "PODS"]);
        for Port {
            port,
            protocol,
            decisions,
        } in &self.ports
        {
            for Decision {
                verdict,
                reason,
                enforced_by,
                pods,
            } in decisions
            {
                let enforced_by = enforced_by.clone().unwrap_or_else(|| "nothing".to_owned());
                table.row([
                    format!("{port}, {protocol}"),
                    verdict.clone(),
                    reason.clone(),
                    enforced_by,
                    pods.join(", "),
                ]);
            }
        }

        let client = self.client.as_deref().unwrap_or("a client without mTLS");
        format!(
            "Traffic from {client} to {}:\n\n{}",
            self.host,
            table.to_text()
        )
    }
}

impl Report for Matrix {
    fn to_text(&self) -> String {
        let mut services: BTreeMap<&str, BTreeMap<&str, Vec<&str>>> = BTreeMap::new();
        for Pair {
            service,
            client,
            decisions,
        } in &self.0
        {
            let has = |verdict: &&str| {
                decisions
                    .iter()
                    .any(|decision| decision.verdict == *verdict)
            };

            let verdict = ["refused", "depends"]
                .into_iter()
                .find(|verdict| has(verdict))
                .unwrap_or("allowed");
            let client = client
                .as_deref()
                .map_or(NONE, |id| id.strip_prefix("spiffe://").unwrap_or(id));

            services
                .entry(service)
                .or_default()
                .entry(verdict)
                .or_default()
                .push(client);
        }

        let mut table = Table::new(&["SERVICE", "ALLOWED", "DEPENDS ON THE REQUEST", "REFUSED"]);
        for (service, clients) in services {
            let of = |verdict| match clients.get(verdict) {
                Some(_) if clients.len() == 1 => "all".to_owned(),
                Some(some) => some.join(", "),
                None => "-".to_owned(),
            };

            table.row([
                service.to_owned(),
                of("allowed"),
                of("depends"),
                of("refused"),
            ]);
        }

        table.to_text()
    }
}
