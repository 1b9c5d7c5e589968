//! Replicas of an agent share one identity, one of them leads, and no state is lost with their data
//! directories.

use std::net::SocketAddr;

use federation_api::federation::RotateRequest;
use federation_testkit::Condition;
use multi_cluster_e2e_kube::Kind;
use serde_json::{Value, json};

use super::cluster::SYSTEM;
use super::federation::{Crds, KubeFederation, TIMEOUT};

/// The agent of `east` with two replicas. `west` has a single agent.
struct Replicas {
    federation: KubeFederation,
    running: Vec<(String, SocketAddr)>,
    started: usize,
}

impl Replicas {
    /// Both replicas start together, and find no identity.
    async fn start(federation: KubeFederation) -> anyhow::Result<Self> {
        federation.launch_agent(federation.west())?;
        let mut replicas = Self {
            federation,
            running: Vec::new(),
            started: 0,
        };

        replicas.add()?;
        replicas.add()?;
        Ok(replicas)
    }

    fn add(&mut self) -> anyhow::Result<()> {
        self.started += 1;
        let name = format!("replica-{}", self.started);
        self.running.push((
            name.clone(),
            self.federation
                .launch_replica(self.federation.east(), &name)?,
        ));
        Ok(())
    }

    /// Waits until `find` returns a value for the status of each replica.
    async fn wait_all<C: Condition>(
        &self,
        what: &str,
        find: impl Fn(&Value) -> C,
    ) -> anyhow::Result<Vec<C::Value>> {
        let mut found = Vec::new();
        for (name, http) in &self.running {
            found.push(
                self.federation
                    .wait_status_of((name, *http), what, &find)
                    .await?,
            );
        }

        Ok(found)
    }

    /// Waits until all replicas reach a running leader, and returns its index.
    async fn leader(&self) -> anyhow::Result<usize> {
        let index = |status: &Value| {
            let index = self
                .running
                .iter()
                .position(|(name, _)| status["replica"]["leader"] == *name);

            if status["replica"]["reaches_leader"] == true {
                index
            } else {
                None
            }
        };

        let leaders = self.wait_all("a leader", index).await?;
        assert!(
            leaders.iter().all(|leader| *leader == leaders[0]),
            "{leaders:?}"
        );

        Ok(leaders[0])
    }

    async fn replace_leader(&mut self, hard: bool) -> anyhow::Result<()> {
        let (name, _) = self.running.remove(self.leader().await?);
        self.federation.stop_process(&name, hard).await?;
        self.add()
    }

    /// The instance id and the signing CA, which all replicas must have in common.
    async fn identity(&self) -> anyhow::Result<Value> {
        let mut all = self
            .wait_all("an identity", |status| {
                Some(json!([status["instance"], status["trust"]["signs"]]))
            })
            .await?;
        all.dedup();
        assert_eq!(all.len(), 1, "{all:?}");
        Ok(all.remove(0))
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn replicas_take_over_and_start_without_federation_servers() -> anyhow::Result<()> {
    let mut replicas =
        Replicas::start(KubeFederation::without_agents(Crds::Installed).await?).await?;
    let identity = replicas.identity().await?;
    for (service, is_killed) in [("first", false), ("second", true)] {
        replicas.replace_leader(is_killed).await?;
        let east = replicas.federation.east();
        let west = replicas.federation.west();
        east.create_service(service).await?;
        east.export(service).await?;
        west.wait_import(service).await?;
        east.wait_condition(service, "Ready", "True").await?;
    }
    let has_imports = |status: &Value| {
        status["imports"]
            .as_array()
            .is_some_and(|imports| imports.len() == 2)
    };
    replicas.wait_all("both imports", has_imports).await?;

    replicas.federation.kill_server().await?;
    for (name, _) in std::mem::take(&mut replicas.running) {
        replicas.federation.stop_process(&name, true).await?;
    }
    replicas.add()?;
    replicas.add()?;
    for (name, http) in &replicas.running {
        replicas.federation.wait_ready(name, *http).await?;
    }
    replicas
        .wait_all("the stored imports", |status| {
            status["imports"][0]["service"] == "demo/first"
        })
        .await?;
    assert_eq!(replicas.identity().await?, identity);
    replicas.federation.stop().await
}

#[tokio::test(flavor = "multi_thread")]
async fn ca_rotation_continues_with_each_new_leader() -> anyhow::Result<()> {
    let mut replicas =
        Replicas::start(KubeFederation::without_agents(Crds::Installed).await?).await?;
    replicas
        .federation
        .wait_status(replicas.federation.west(), "a view", |status| {
            status["upstream"]["server"].as_str().map(drop)
        })
        .await?;

    replicas.federation.east().create_service("echo").await?;
    replicas.federation.east().export("echo").await?;
    replicas.federation.west().wait_import("echo").await?;

    let request = RotateRequest {
        cluster: "east".to_owned(),
        without: Vec::new(),
    };
    replicas.federation.operator()?.rotate(&request).await?;

    let incoming = replicas
        .wait_all("the next CA", |status| {
            status["trust"]["incoming"].as_str().map(str::to_owned)
        })
        .await?;
    assert_eq!(incoming[0], incoming[1]);

    // A new leader confirms the steps up to this one in a row.
    replicas.replace_leader(false).await?;

    replicas
        .wait_all("the step retiring", |status| {
            status["trust"]["rotation"] == "retiring"
        })
        .await?;

    replicas.replace_leader(false).await?;
    let is_finished = |status: &Value| {
        let trust = &status["trust"];
        trust["incoming"].is_null() && trust["signs"] == incoming[0]
    };
    replicas
        .wait_all("the end of the rotation", is_finished)
        .await?;
    replicas.federation.stop().await
}

#[tokio::test(flavor = "multi_thread")]
async fn leader_outlasts_the_api_server() -> anyhow::Result<()> {
    let federation = KubeFederation::without_agents(Crds::Installed).await?;
    let replicas = Replicas::start(federation).await?;
    let east = replicas.federation.east();
    replicas
        .wait_all("the objects", |status| status["source"]["loaded"] == true)
        .await?;
    east.create_service("echo").await?;
    east.export("echo").await?;
    replicas
        .wait_all("the export", |status| status["exports"].get(0).map(drop))
        .await?;
    let leases = Kind::new("coordination.k8s.io", "v1", "Lease");
    east.objects
        .wait_until(leases, (SYSTEM, "isthmus-agent"), TIMEOUT, |lease| {
            lease.map(drop)
        })
        .await?;
    east.wait_condition("echo", "Ready", "True").await?;

    let (name, http) = &replicas.running[replicas.leader().await?];
    east.api.stop_api().await?;
    let unconfirmed = |status: &Value| {
        let until = status["upstream"]["lease"]["until_unix_millis"].as_u64();
        if status["replica"]["role"] == "unconfirmed_leader" {
            until
        } else {
            None
        }
    };
    let until = replicas
        .federation
        .wait_status_of((name, *http), "the end of its writes", unconfirmed)
        .await?;
    let is_renewed = |status: &Value| unconfirmed(status).filter(|next| *next > until);
    replicas
        .federation
        .wait_status_of(
            (name, *http),
            "a renewal at the federation server",
            is_renewed,
        )
        .await?;
    east.api.start_api().await?;
    east.create_service("later").await?;
    east.export("later").await?;
    east.wait_condition("later", "Ready", "True").await?;
    replicas.federation.stop().await
}
