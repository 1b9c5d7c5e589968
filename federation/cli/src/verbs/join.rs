//! `join`: adds a cluster to the clusterset.

use federation_model::{Cluster, ClusterId, FederationView, TrustDomain};
use serde::Serialize;
use serde_json::{Value, json};

use super::check::too_few_servers;
use super::connectivity::{self, Results};
use super::probe::Attempt;
use crate::arguments::{ConnectionArgs, Format, JoinArgs};
use crate::catalog::CatalogView;
use crate::client::Client;
use crate::failure::{Failure, Kind};
use crate::home::{Home, Member};
use crate::json::merged;
use crate::kubernetes::Workload;
use crate::output::{Report, note, print};
use crate::setup::checks::Check;
use crate::setup::cluster_ca::ClusterCa;
use crate::setup::probes::{self, Probe};
use crate::setup::server::{self, Server};
use crate::setup::target::TargetCluster;
use crate::setup::{Manifests, agent, facts, problem, report_all, sealed_ca};
use crate::values::Values;

/// A cluster that has joined.
#[derive(Debug, Serialize)]
struct Joined {
    clusterset: String,
    cluster: String,
    /// The number of federation servers.
    servers: usize,
    /// The rows of the table of platforms that apply.
    platform: Vec<&'static str>,
    /// False if it only dials out.
    inbound: bool,
    /// The requests in it, and between it and another cluster.
    #[serde(flatten)]
    results: Results,
}

/// What the servers say before the cluster joins.
struct Federation {
    name: TrustDomain,
    group: Vec<Member>,
    catalog: CatalogView,
}

impl Federation {
    async fn read(connection: &ConnectionArgs) -> Result<Self, Failure> {
        let client = Client::connect(connection).await?;
        let name = client.status().await?.clusterset.parse();
        let name = name.map_err(|error| {
            Failure::new(
                Kind::Refused,
                format!("the servers name an invalid clusterset: {error}"),
            )
        })?;

        Ok(Self {
            name,
            group: server::members(&client).await?,
            catalog: client.catalog(None).await?,
        })
    }
}

/// The changes for a cluster that has passed the preflight checks.
struct Join<'a> {
    connection: &'a ConnectionArgs,
    target: &'a TargetCluster<'a>,
    federation: &'a Federation,
    server: Option<Server<'a>>,
    cluster_ca: ClusterCa,
    /// The values of the agent's release.
    values: Value,
    /// The Deployment of the agent, as the chart renders it.
    deployment: Workload,
}

pub(super) async fn run(
    connection: &ConnectionArgs,
    arguments: &JoinArgs,
    output: Format,
) -> Result<(), Failure> {
    let flags = flag_values(arguments);
    let (mut target, federation) = tokio::try_join!(
        TargetCluster::read(
            Home::new(connection),
            &arguments.target,
            arguments.with_server,
            &flags
        ),
        Federation::read(connection)
    )?;

    target.starts_drained = arguments.drained;
    let join = Join::plan(connection, &target, &federation).await?;
    let manifests = target.manifests(join.server.as_ref(), &join.values).await?;
    target.verify(&manifests).await?;

    let platform = target.platform.names();
    if arguments.target.chart.dry_run {
        return print(
            &Manifests {
                platform,
                manifests,
            },
            output,
        );
    }

    let results = join.run().await?;
    report_all(results.failures())?;

    let Federation { group, catalog, .. } = Federation::read(connection).await?;
    let registered = catalog.view.clusters.get(&target.name);
    let joined = Joined {
        clusterset: federation.name.to_string(),
        cluster: target.name.to_string(),
        servers: group.len(),
        platform,
        inbound: !registered.is_some_and(Cluster::has_no_inbound),
        results,
    };
    print(&joined, output)
}

/// The chart values of `--no-inbound` and `--http-proxy`.
fn flag_values(arguments: &JoinArgs) -> Value {
    let mut layers = Vec::new();
    if arguments.no_inbound {
        layers.push(json!({"connectivity": {"inbound": false}}));
    }
    if let Some(url) = &arguments.http_proxy {
        layers.push(json!({"httpProxy": {"url": url}}));
    }
    merged(&layers)
}

impl<'a> Join<'a> {
    /// Runs the preflight checks, and changes nothing.
    async fn plan(
        connection: &'a ConnectionArgs,
        target: &'a TargetCluster<'a>,
        federation: &'a Federation,
    ) -> Result<Self, Failure> {
        let clusterset = &federation.name;
        let (mut problems, deployment) = tokio::try_join!(
            target.problems(clusterset),
            target.agent_deployment(clusterset)
        )?;
        problems.extend(conflict(target, federation).await?);
        report_all(problems)?;

        let cluster_ca =
            ClusterCa::plan(target, clusterset, target.saved.root_ca.as_deref()).await?;
        let addresses: Vec<String> = federation
            .group
            .iter()
            .map(|member| member.api.clone())
            .collect();
        let values = merged([
            &target.agent_values(clusterset, &addresses),
            &cluster_ca.values(),
        ]);
        let server = if target.with_server {
            Some(Server {
                target,
                clusterset,
                group: &federation.group,
            })
        } else {
            None
        };

        Ok(Self {
            connection,
            target,
            federation,
            server,
            cluster_ca,
            values,
            deployment,
        })
    }

    /// Applies the changes, sends requests between probes, and removes the probes.
    async fn run(&self) -> Result<Results, Failure> {
        let target = self.target;
        let own = Probe::new(&target.cluster);
        let peer = peer(target, &self.federation.catalog.view).await;
        let mut probes = vec![(target.name.clone(), own.clone())];
        probes.extend(peer.clone());

        let to_remove: Vec<&Probe> = probes.iter().map(|(_, probe)| probe).collect();
        probes::removing(&to_remove, async {
            self.apply(&own, peer.as_ref().map(|(_, probe)| probe))
                .await?;
            let skipped = &target.arguments.chart.skipped;
            connectivity::test(self.connection, &probes, skipped, &target.progress).await
        })
        .await
    }

    async fn apply(&self, own: &Probe, peer: Option<&Probe>) -> Result<(), Failure> {
        let target = self.target;
        target.create_namespace().await?;
        check_servers(
            target,
            own,
            &self.deployment,
            &Values::decode(&self.values)?,
        )
        .await?;
        target.save(&self.federation.name).await?;
        self.cluster_ca.store(target).await?;
        if target.offline_root().is_none()
            && !sealed_ca::store(&target.home, &target.cluster).await?
        {
            note(format_args!(
                "warning: {} lacks the CA or the recovery key, so `isthmus recover` in {} will need the original directory",
                target.home.0.display(),
                target.name
            ));
        }

        let (started, ()) = tokio::try_join!(
            install(target, self.server, self.connection, &self.values),
            self.start_peer(peer)
        )?;

        // A quorum of two needs the new server, so it becomes a voter only in a cluster that works.
        if let Some((server, member)) = self.server.zip(started) {
            server.add(&member, self.connection).await?;
        }

        own.export().await?;
        target.explain_dns().await
    }

    async fn start_peer(&self, peer: Option<&Probe>) -> Result<(), Failure> {
        match peer {
            Some(peer) => connectivity::start(peer, &self.target.progress).await,
            None => Ok(()),
        }
    }
}

/// Installs the agent, and starts the server if the cluster gets one.
async fn install(
    target: &TargetCluster<'_>,
    server: Option<Server<'_>>,
    connection: &ConnectionArgs,
    values: &Value,
) -> Result<Option<Member>, Failure> {
    let Some(server) = server else {
        return agent::install(target, connection, values)
            .await
            .map(|()| None);
    };

    if server.has_balancer() {
        // The agent's values need the address of the load balancer.
        let own = server.start().await?;
        agent::install(
            target,
            connection,
            &server.extend_agent_values(&own, values)?,
        )
        .await?;
        return Ok(Some(own));
    }

    let ((), own) = tokio::try_join!(agent::install(target, connection, values), server.start())?;
    Ok(Some(own))
}

async fn conflict(
    target: &TargetCluster<'_>,
    federation: &Federation,
) -> Result<Option<Failure>, Failure> {
    let TargetCluster {
        name, saved, home, ..
    } = target;

    if !saved.clusters.is_empty() && saved.name != federation.name.as_str() {
        let cause = format!(
            "the servers belong to the clusterset {}, and {} to {}",
            federation.name,
            home.0.display(),
            saved.name
        );

        return Ok(Some(problem(
            cause,
            "omit --servers, or select another directory with --home",
        )));
    }

    let is_taken = federation.catalog.has_joined(name);
    let is_other = saved
        .clusters
        .get(name)
        .is_some_and(|saved| saved.uid != target.facts.uid);

    Ok((is_taken && (is_other || agent::identity(target).await?.is_none())).then(|| {
        let next = format!("choose another name with --cluster; if that cluster no longer exists: isthmus clusters remove {name}");
        problem(format!("another cluster already has the name {name}"), next)
    }))
}

/// A probe for the first other cluster whose API server answers. It prefers those that also reach a
/// cluster without inbound address.
async fn peer(target: &TargetCluster<'_>, view: &FederationView) -> Option<(ClusterId, Probe)> {
    let others = target
        .saved
        .clusters
        .iter()
        .filter(|(name, saved)| **name != target.name && saved.is_installed);

    let mut others: Vec<_> = others
        .filter_map(|(name, saved)| Some((view.clusters.get(name)?, saved)))
        .collect();
    others.sort_by_key(|(other, _)| other.has_no_inbound());

    for (Cluster { id: name, .. }, saved) in others {
        match facts::uid(&saved.access).await {
            Ok(uid) if uid == saved.uid => return Some((name.clone(), Probe::new(&saved.access))),
            _ => note(format_args!(
                "warning: the context {} does not lead to {name}",
                saved.access.context
            )),
        }
    }

    note(format_args!(
        "no other cluster is available for requests, so {} calls itself",
        target.name
    ));
    None
}

/// Starts the probe, which also proves that the nodes get the image, and connects to the servers
/// from there.
async fn check_servers(
    target: &TargetCluster<'_>,
    probe: &Probe,
    deployment: &Workload,
    values: &Values,
) -> Result<(), Failure> {
    target.progress.step(format_args!(
        "checking that pods in {} reach the federation servers",
        target.name
    ));
    probe.start(deployment, &target.progress).await?;

    if target.arguments.chart.skipped.contains(&Check::Servers) {
        return Ok(());
    }

    if !values.http_proxy.url.is_empty() || !values.http_proxy.existing_secret.is_empty() {
        note(
            "the check servers is skipped, because only the agents and gateways use the HTTP proxy",
        );
        return Ok(());
    }

    let servers = &values.servers;
    let attempts: Vec<Attempt> = probe.run(&["connect"], servers).await?;
    let errors = servers
        .iter()
        .zip(attempts)
        .filter_map(|(server, attempt)| Some(format!("{server} ({})", attempt.error?)));
    let errors: Vec<String> = errors.collect();

    let cause = format!(
        "pods in {} cannot reach the federation server at {}",
        target.name,
        errors.join(", ")
    );

    if errors.len() == servers.len() {
        return Err(Check::Servers.failed(problem(
            cause,
            "allow this connection in the firewall, or name reachable addresses with --set 'servers={HOST:PORT}'; \
             an internal load balancer needs a private network between the clusters; behind an HTTP proxy, use --http-proxy",
        )));
    }

    if !errors.is_empty() {
        note(format_args!("warning: {cause}"));
    }

    Ok(())
}

impl Report for Joined {
    fn to_text(&self) -> String {
        let mut text = self.results.describe();
        text.push_str(&format!(
            "{} has joined the clusterset {}\n",
            self.cluster, self.clusterset
        ));

        if !self.inbound {
            text.push_str("It has no inbound address (--no-inbound). Clusters without one, and virtual machines, reach it only through --relays\n");
        }

        if self.servers < 3 {
            text.push_str(&too_few_servers(self.servers));
        }

        text
    }
}
