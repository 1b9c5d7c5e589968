//! A real unbound resolves a global host while clusters are drained, killed and partitioned. No
//! answer is ever empty.

use std::net::SocketAddr;

use anyhow::{Context, ensure};
use multi_cluster_e2e_lab::client::dns::{self, DnsAnswer};
use multi_cluster_e2e_lab::ingress::{GlobalIngress, HOST};
use multi_cluster_e2e_lab::lab::Lab;
use multi_cluster_e2e_lab::outage::{kill_cluster, set_links};
use multi_cluster_e2e_lab::plan::LabSpec;
use multi_cluster_e2e_lab::topology::GLOBAL_ZONE;
use multi_cluster_e2e_lab::unbound;
use multi_cluster_e2e_lab::wait::{Condition, wait_until};
use multi_cluster_e2e_lab::wan::LinkStatus;
use multi_cluster_e2e_scenarios::{TIMEOUT, isthmus_json, retry, start_lab, stop_lab};

const ALL: [&str; 3] = ["east", "west", "south"];
/// `west` is nearer to `east` than `south` is, by more than a busy machine adds.
const WAN: &str = "east-west=10ms,east-south=200ms";

struct Internet<'a> {
    lab: &'a Lab,
    ingress: GlobalIngress<'a>,
    resolver: SocketAddr,
}

#[tokio::test(flavor = "multi_thread")]
async fn unbound_follows_grants_drains_and_failures_of_a_global_host() -> anyhow::Result<()> {
    let Some(program) = unbound::locate() else {
        federation_testkit::skip("it needs Unbound: run `make network-tools`");
        return Ok(());
    };

    let spec = LabSpec {
        samples: false,
        global_dns: true,
        wan: WAN.parse()?,
        ..LabSpec::default()
    };

    let lab = start_lab(&ALL, spec).await?;
    let ingress = GlobalIngress::start(&lab).await?;

    let mut internet = Internet {
        lab: &lab,
        ingress,
        resolver: unbound::start(&lab, program).await?,
    };

    internet.host_needs_a_grant().await?;
    internet.answers_follow_distance_weights_and_order().await?;
    internet.answers_follow_drains_and_health().await?;
    internet.answers_survive_lost_clusters_and_servers().await?;
    stop_lab(&lab).await
}

impl Internet<'_> {
    async fn host_needs_a_grant(&self) -> anyhow::Result<()> {
        let is_published = async || {
            let hosts = isthmus_json(self.lab, &["dns", "hosts"]).await?.to_string();
            ensure!(
                hosts.contains(HOST) && ALL.iter().all(|id| hosts.contains(id)),
                "{hosts}"
            );
            Ok(())
        };
        retry("all clusters to publish the host", is_published).await?;
        let answer = self.resolve().await?;
        ensure!(answer.is_nxdomain(), "{answer:?}");

        self.grant("--clusters", "east,west,south").await?;
        self.ingress.wait_granted().await?;
        let is_resolved = async || self.ingress.call(&self.resolve().await?).await;
        retry("the negative answer to expire", is_resolved).await?;

        let mut args = Vec::new();
        for cluster in &self.lab.topology().clusters {
            args.push(format!(
                "--name-server={}={}",
                cluster.name_server(),
                cluster.global_dns.context("no listener")?
            ));
        }
        let args = Vec::from_iter(
            ["dns", "check", GLOBAL_ZONE]
                .into_iter()
                .chain(args.iter().map(String::as_str)),
        );
        retry("the check of the zone to pass", async || {
            isthmus_json(self.lab, &args).await
        })
        .await
        .map(drop)
    }

    async fn answers_follow_distance_weights_and_order(&self) -> anyhow::Result<()> {
        self.ingress.wait_answers(&ALL.map(|id| (id, id))).await?;
        self.grant("--clusters", "west,south").await?;
        self.ingress
            .wait_answers(&[("east", "west"), ("west", "west"), ("south", "south")])
            .await?;

        // A resolver caches an answer, so the shares are counted at a name server.
        self.grant("--weights", "east=3,south=1").await?;
        let has_shares = async || {
            let mut south = 0;
            for _ in 0..200 {
                let answer = self.ingress.query("west").await?;
                let cluster = self.ingress.cluster_in(&answer)?;
                ensure!(cluster != "west", "west has no grant");
                south += u32::from(cluster == "south");
            }

            ensure!(
                (30..=70).contains(&south),
                "south is in {south} of 200 answers"
            );
            Ok(())
        };
        retry("the answers to follow the weights", has_shares).await?;

        self.grant("--order", "west,east,south").await?;
        self.wait_served_by("west", &ALL).await
    }

    async fn answers_follow_drains_and_health(&mut self) -> anyhow::Result<()> {
        isthmus_json(self.lab, &["drain", "west", "--over", "1s"]).await?;
        self.wait_served_by("east", &ALL).await?;
        isthmus_json(self.lab, &["undrain", "west", "--over", "1s"]).await?;
        self.wait_served_by("west", &ALL).await?;

        self.lab.stop("west-ingress", true).await?;
        self.wait_served_by("east", &ALL).await?;
        // The ingress gateway of east runs, but cannot serve the host.
        self.set_east_backend(false)?;
        self.wait_served_by("south", &ALL).await?;
        // No cluster is healthy now, so the answers name all of them instead of none.
        self.lab.stop("south-ingress", true).await?;
        let names_others = || async {
            let answer = self.resolve().await?;
            let cluster = self.ingress.cluster_in(&answer)?;
            Ok(if cluster == "south" {
                Condition::NotMet(answer.brief())
            } else {
                Condition::Met(())
            })
        };
        wait_until(
            "an answer with another unhealthy cluster",
            TIMEOUT,
            names_others,
        )
        .await?;

        self.set_east_backend(true)?;
        self.lab.start("south-ingress").await?;
        self.lab.start("west-ingress").await?;
        self.wait_served_by("west", &ALL).await
    }

    async fn answers_survive_lost_clusters_and_servers(&self) -> anyhow::Result<()> {
        // Each side of a partition answers with its own best cluster. The resolver reaches both.
        set_links(self.lab, "west", LinkStatus::Down)?;
        self.ingress
            .wait_answers(&[("east", "east"), ("south", "east"), ("west", "west")])
            .await?;
        self.ingress.call(&self.resolve().await?).await?;
        set_links(self.lab, "west", LinkStatus::Up)?;
        self.wait_served_by("west", &ALL).await?;

        kill_cluster(self.lab, "west").await?;
        self.wait_served_by("east", &["east", "south"]).await?;

        self.lab.stop("server-1", true).await?;
        self.wait_served_by("east", &["east", "south"]).await?;
        kill_cluster(self.lab, "east").await?;
        self.wait_served_by("south", &["south"]).await
    }

    async fn grant(&self, option: &str, clusters: &str) -> anyhow::Result<()> {
        isthmus_json(self.lab, &["dns", "grant", HOST, option, clusters])
            .await
            .map(drop)
    }

    fn set_east_backend(&mut self, ready: bool) -> anyhow::Result<()> {
        let east = &mut self.ingress.backends[0];
        east.manifest.pods[0].ready = ready;
        east.save()
    }

    /// Queries unbound. It may take several attempts to skip a dead name server.
    async fn resolve(&self) -> anyhow::Result<DnsAnswer> {
        retry("unbound to respond", async || {
            dns::query(self.resolver, HOST, "A").await
        })
        .await
    }

    /// Waits until these name servers and unbound answer with `cluster`, and its backend responds
    /// at that address.
    async fn wait_served_by(&self, cluster: &str, name_servers: &[&str]) -> anyhow::Result<()> {
        self.ingress
            .wait_answers(&Vec::from_iter(
                name_servers.iter().map(|id| (*id, cluster)),
            ))
            .await?;

        let poll = || async {
            let answer = self.resolve().await?;
            // An answer without an address ends the test.
            let found = self.ingress.cluster_in(&answer)?;
            Ok(match self.ingress.call(&answer).await {
                Ok(backend) if found == cluster && backend == cluster => Condition::Met(()),
                other => Condition::NotMet(format!("{found}: {other:?}")),
            })
        };

        wait_until(
            &format!("{cluster} to serve the clients of unbound"),
            TIMEOUT,
            poll,
        )
        .await
        .map(drop)
    }
}
