//! Installs a federation server, and adds it to the Raft group.

use std::collections::BTreeMap;
use std::net::Ipv6Addr;
use std::time::Duration;

use federation_model::TrustDomain;
use futures::future::join_all;
use serde_json::{Value, json};
use tokio::time::{Instant, sleep};

use super::helm::{Helm, with_defaults};
use super::rollout::{self, Until};
use super::target::TargetCluster;
use super::{SERVER, offline_root, problem};
use crate::arguments::{ConnectionArgs, MembersCommand};
use crate::client::Client;
use crate::failure::{Failure, Kind};
use crate::home::{Clusterset, Home, Member};
use crate::json::merged;
use crate::kubernetes::Service;
use crate::output::note;
use crate::values::{ServerCa, Values};
use crate::verbs::ca::{INTERMEDIATE_DAYS, Intermediate};
use crate::verbs::version::VERSION;
use crate::verbs::{ca, members};

/// Stands for the address of a load balancer until it has one.
const PENDING: &str = "pending.invalid";
/// How long to wait until a load balancer that lists nodes lists the preferred node. It may exclude
/// that node.
const PREFERRED_NODE_TIMEOUT: Duration = Duration::from_secs(20);
/// Held while the membership changes.
pub(crate) const MEMBERS_LOCK: &str = "members";

/// A server of a cluster that is being installed.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Server<'a> {
    pub(crate) target: &'a TargetCluster<'a>,
    pub(crate) clusterset: &'a TrustDomain,
    /// The servers that run already. None for the first one.
    pub(crate) group: &'a [Member],
}

impl Member {
    /// Whether its load balancer has no address yet.
    pub(crate) fn is_pending(&self) -> bool {
        self.api.starts_with(PENDING)
    }
}

pub(crate) async fn members(client: &Client) -> Result<Vec<Member>, Failure> {
    let members = client.call(client.admin.members()).await?.into_iter();
    Ok(members
        .map(|member| Member {
            id: member.id,
            api: member.api_address,
            raft: member.raft_address,
        })
        .collect())
}

/// The server of a release with these values, if it has an address.
pub(crate) fn own_member(values: &Value) -> Result<Option<Member>, Failure> {
    let server = with_defaults(values)?.server;
    let own = server
        .members
        .into_iter()
        .find(|member| member.id == server.id);
    Ok(own.filter(|own| !own.is_pending()))
}

fn has_balancer(values: &Values) -> bool {
    values.server.service.r#type == "LoadBalancer"
}

/// The values that let an agent reach the server in its own cluster without the load balancer. An
/// internal NLB of AWS drops a connection that returns to the node of its client.
pub(crate) fn local_server_values(of_server: &Value) -> Result<Value, Failure> {
    Ok(match own_member(of_server)? {
        Some(own) if has_balancer(&Values::decode(of_server)?) => json!({"localServer": own.api}),
        _ => Value::Null,
    })
}

impl Server<'_> {
    /// The server of an earlier run, if it has started.
    fn installed(&self) -> Option<Member> {
        self.target.installed_server.clone()
    }

    pub(crate) fn has_balancer(&self) -> bool {
        has_balancer(&self.target.values)
    }

    /// Adds the [`local_server_values`] to the values of the agent, unless these have their own.
    pub(crate) fn extend_agent_values(
        &self,
        own: &Member,
        values: &Value,
    ) -> Result<Value, Failure> {
        Ok(merged([&local_server_values(&self.values(own))?, values]))
    }

    fn id(&self, saved: &Clusterset) -> u64 {
        let reserved = saved
            .clusters
            .get(&self.target.name)
            .and_then(|own| own.server.clone());

        let others = saved
            .clusters
            .values()
            .filter_map(|saved| saved.server.as_ref())
            .chain(self.group);

        self.installed().or(reserved).map_or_else(
            || others.map(|member| member.id).max().unwrap_or(0) + 1,
            |own| own.id,
        )
    }

    /// The addresses, as far as they are known before the Service exists. Those of a member cannot
    /// change.
    pub(crate) fn member(&self, id: u64, balancer: Option<&str>) -> Member {
        let TargetCluster {
            arguments, facts, ..
        } = self.target;
        let service = &self.target.values.server.service;

        let (found, api, raft) = match service.r#type.as_str() {
            "NodePort" => (
                facts.node_addresses.first().map(ToString::to_string),
                service.api_node_port,
                service.raft_node_port,
            ),
            _ => (balancer.map(str::to_owned), service.api_port, 7401),
        };

        let host = arguments
            .server_address
            .clone()
            .or(found)
            .unwrap_or_else(|| PENDING.to_owned());

        let host = if host.parse::<Ipv6Addr>().is_ok() {
            format!("[{host}]")
        } else {
            host
        };

        let is_in_group = |own: &Member| self.group.is_empty() || self.group.contains(own);
        self.installed()
            .filter(is_in_group)
            .unwrap_or_else(|| Member {
                id,
                api: format!("{host}:{api}"),
                raft: format!("{host}:{raft}"),
            })
    }

    pub(crate) fn values(&self, own: &Member) -> Value {
        let values = self.target.server_values(self.clusterset);
        if self.installed().as_ref() == Some(own) {
            return values;
        }

        let members: Vec<&Member> = self
            .group
            .iter()
            .filter(|member| member.id != own.id)
            .chain([own])
            .collect();

        let replicas = u8::from(!own.is_pending());
        merged([
            &values,
            &json!({"server": {"id": own.id, "members": members, "join": !self.group.is_empty(), "replicas": replicas}}),
        ])
    }

    /// The server that [`Self::start`] would install first.
    pub(crate) fn planned(&self) -> Member {
        self.member(self.id(&self.target.saved), None)
    }

    /// The manifests of the [`Self::planned`] server.
    pub(crate) async fn manifests(&self) -> Result<String, Failure> {
        let TargetCluster {
            helm,
            cluster,
            server,
            ..
        } = self.target;
        helm.manifests(cluster, server, &self.values(&self.planned()))
            .await
    }

    /// Installs the release. The first server is ready afterwards; another one runs, and waits for
    /// [`Self::add`].
    pub(crate) async fn start(&self) -> Result<Member, Failure> {
        let own = self.install().await?;

        let until = if self.group.is_empty() {
            Until::Ready
        } else {
            Until::Started
        };
        rollout::wait(&self.target.cluster, SERVER, until, &self.target.progress).await?;

        Ok(own)
    }

    /// Installs the release, and does not wait for the pod.
    pub(crate) async fn install(&self) -> Result<Member, Failure> {
        let TargetCluster {
            helm,
            cluster,
            home,
            name,
            progress,
            ..
        } = self.target;

        let reserve = |saved: &mut Clusterset| {
            let own = self.installed().unwrap_or_else(|| Member {
                id: self.id(saved),
                ..Member::default()
            });
            saved.clusters.entry(name.clone()).or_default().server = Some(own.clone());
            own.id
        };

        let mut own = self.member(home.update(reserve).await?, None);
        progress.step(format_args!(
            "installing federation server {} in {name}",
            own.id
        ));
        self.store_ca().await?;
        helm.apply(cluster, &self.target.server, &self.values(&own))
            .await?;

        if own.is_pending() {
            progress.step("waiting for the address of its load balancer");
            own = self.member(own.id, Some(&self.wait_for_balancer().await?));
            let (_, release) = super::target::releases(helm, cluster).await?;
            helm.apply(cluster, &release, &self.values(&own)).await?;
        }

        self.save(&own).await?;
        Ok(own)
    }

    /// Saves the installed server in `--home`.
    pub(crate) async fn save(&self, own: &Member) -> Result<(), Failure> {
        let host = own
            .api
            .rsplit_once(':')
            .map_or("", |(host, _)| host.trim_matches(['[', ']']));

        if self.target.arguments.server_address.is_none()
            && self.installed().is_none()
            && self.target.facts.node_rank(host).is_some()
        {
            note(format_args!(
                "warning: the server's address {host} belongs to a node, and is lost when the node is replaced; \
                 for a lasting address, install with --server-address"
            ));
        }

        let TargetCluster { home, name, .. } = self.target;
        home.update(|saved| {
            saved.clusters.entry(name.clone()).or_default().server = Some(own.clone());
        })
        .await
    }

    /// An existing Secret stays, because an operator may have rotated the CA.
    pub(crate) async fn store_ca(&self) -> Result<(), Failure> {
        let TargetCluster { cluster, home, .. } = self.target;
        let ServerCa {
            secret, issuer_ref, ..
        } = &self.target.values.server.ca;
        if !issuer_ref.is_empty() || !cluster.get(&["secret", secret]).await?.is_empty() {
            return Ok(());
        }

        if let Some(directory) = self.target.offline_root() {
            let intermediate = Intermediate::issue(self.clusterset, directory, INTERMEDIATE_DAYS)?;
            offline_root::check_home(home, directory)?;

            return cluster
                .apply_secret(secret, json!(BTreeMap::from(intermediate.files())))
                .await;
        }

        let read = |name| {
            ca::read(&home.ca().join(name)).map_err(|failure| {
                failure.hint("a server needs the CA of the clusterset: copy it to this directory")
            })
        };

        cluster
            .apply_secret(
                secret,
                json!({"ca.pem": *read("ca.pem")?, "ca-key.pem": *read("ca-key.pem")?}),
            )
            .await
    }

    /// ServiceLB of k3s lists the addresses of the nodes, one by one as its pods start.
    pub(crate) async fn wait_for_balancer(&self) -> Result<String, Failure> {
        let TargetCluster {
            facts, progress, ..
        } = self.target;
        let read = async || progress.retry(async || self.balancer().await).await;
        let mut host = read().await?;

        let deadline = Instant::now() + PREFERRED_NODE_TIMEOUT;
        while facts.node_rank(&host).is_some_and(|rank| rank > 0) && Instant::now() < deadline {
            sleep(Duration::from_secs(1)).await;
            host = read().await?;
        }

        Ok(host)
    }

    pub(crate) async fn balancer(&self) -> Result<String, Failure> {
        let services: Vec<Service> = self.target.cluster.list(&["service", SERVER]).await?;
        if services
            .iter()
            .any(|service| service.spec.r#type == "ClusterIP")
        {
            let cause =
                "other clusters cannot find a federation server with a Service of type ClusterIP";
            return Err(
                Failure::new(Kind::Usage, cause).hint("name its address with --server-address")
            );
        }

        let addresses = services.iter().flat_map(Service::balancer_addresses);
        let host = addresses
            .flat_map(|it| [it.hostname.as_str(), it.ip.as_str()])
            .filter(|host| !host.is_empty())
            .min_by_key(|host| self.target.facts.node_rank(host));

        host.map(str::to_owned).ok_or_else(|| {
            let cause = format!(
                "the Service {SERVER} in {} gets no address from a load balancer",
                self.target.name
            );
            problem(
                cause,
                "install a load balancer controller, or use --set server.service.type=NodePort",
            )
        })
    }

    /// Makes a started server a voter.
    pub(crate) async fn add(
        &self,
        own: &Member,
        connection: &ConnectionArgs,
    ) -> Result<(), Failure> {
        let TargetCluster {
            helm,
            cluster,
            home,
            progress,
            ..
        } = self.target;

        let _lock = home.lock(MEMBERS_LOCK).await?;
        progress.step(format_args!(
            "adding server {} at {} to the Raft group",
            own.id, own.api
        ));

        let Member { id, api, raft } = own.clone();
        let add = MembersCommand::Add {
            id,
            api,
            raft,
            wait: true,
            promote: true,
            timeout: progress.timeout.as_secs(),
        };

        let added = progress
            .retry(async || members::change(&Client::connect(connection).await?, add.clone()).await)
            .await;

        added.map_err(|failure| {
            failure.hint(format!(
                "let the other servers reach {}, or choose another --server-address",
                own.raft
            ))
        })?;

        rollout::wait(cluster, SERVER, Until::Ready, progress).await?;
        let group = progress
            .retry(async || members(&Client::connect(connection).await?).await)
            .await?;
        announce(helm, home, &group).await
    }
}

/// Gives each server the addresses of those that were added after it. A server that lost its data
/// would otherwise found a second group, or wait for servers that no longer exist.
pub(crate) async fn announce(helm: &Helm, home: &Home, group: &[Member]) -> Result<(), Failure> {
    let saved = home.load()?;
    let servers = saved
        .servers()
        .into_iter()
        .filter(|(own, _)| group.iter().any(|member| member.id == own.id));

    let updates = servers.map(async |(_, cluster)| {
        let release = helm
            .release(cluster, &format!("statefulset/{SERVER}"), SERVER)
            .await?;

        let server = Values::decode(&release.values)?.server;
        let mut added = group.to_vec();
        added.retain(|member| server.members.iter().all(|listed| listed.id != member.id));

        // Another version of the chart would upgrade the server.
        if added == server.added_members || release.version.as_deref() != Some(VERSION) {
            return Ok(());
        }

        helm.apply(
            cluster,
            &release,
            &merged([&release.values, &json!({"server": {"addedMembers": added}})]),
        )
        .await
    });

    // The membership has changed, and an unavailable cluster must not make that look like a
    // failure.
    for failure in join_all(updates).await.into_iter().filter_map(Result::err) {
        note(format_args!(
            "warning: a server lacks the new list of members (server.addedMembers): {}",
            failure.cause()
        ));
    }

    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn agent_avoids_the_load_balancer_of_the_local_server() {
        let values = |kind, api| {
            let members = json!([{"id": 1, "api": "a:7400", "raft": "a:7401"}, {"id": 2, "api": api, "raft": "b:7401"}]);
            local_server_values(
                &json!({"server": {"id": 2, "members": members, "service": {"type": kind}}}),
            )
            .unwrap()
        };

        assert_eq!(
            values("LoadBalancer", "b:7400"),
            json!({"localServer": "b:7400"})
        );
        assert_eq!(values("LoadBalancer", "pending.invalid:7400"), Value::Null);
        assert_eq!(values("NodePort", "b:30400"), Value::Null);
    }
}
