//! An unknown configuration key or a port in use: each daemon names it, and exits with the
//! documented code.

use std::net::TcpListener;
use std::path::PathBuf;

use multi_cluster_e2e_lab::ca;
use multi_cluster_e2e_lab::layout::{Keep, Layout, create_private_dir};
use multi_cluster_e2e_lab::plan::{LabSpec, plan};
use multi_cluster_e2e_lab::ports::PortChoice;
use multi_cluster_e2e_lab::render::{
    agent::agent_toml, gateway::gateway_toml, server::server_toml,
};
use multi_cluster_e2e_lab::topology::Topology;
use multi_cluster_e2e_scenarios::{run, run_daemon};

/// The files of a lab whose processes do not run.
struct LabFiles {
    _dir: tempfile::TempDir,
    layout: Layout,
    topology: Topology,
    // Reserves the addresses.
    _blocks: Vec<multi_cluster_e2e_lab::loopback::LoopbackBlock>,
}

impl LabFiles {
    fn new() -> anyhow::Result<Self> {
        let dir = tempfile::tempdir()?;
        let layout = Layout::create(&dir.path().join("lab"), Keep::Yes)?;

        let spec = LabSpec {
            servers: 1,
            ports: PortChoice::Random,
            ..LabSpec::default()
        };

        let (topology, blocks) = plan(&spec, &layout, None)?;
        ca::create(&layout, &topology.clusterset)?;
        create_private_dir(&layout.manifests("east"))?;

        // Valid syntax, but no server runs to accept it.
        std::fs::write(
            layout.cluster("east").join("join-token"),
            "isthmus1.east.nonsense.nonsense",
        )?;

        Ok(Self {
            _dir: dir,
            layout,
            topology,
            _blocks: blocks,
        })
    }

    /// The daemons and their configurations.
    fn daemons(&self) -> anyhow::Result<[(&'static str, String); 3]> {
        let east = &self.topology.clusters[0];
        Ok([
            (
                "isthmus-server",
                server_toml(&self.layout, &self.topology, &self.topology.servers[0])?,
            ),
            (
                "isthmus-agent",
                agent_toml(&self.layout, &self.topology, east, Vec::new())?,
            ),
            ("isthmus-gateway", gateway_toml(&self.layout, east)?),
        ])
    }

    fn save(&self, text: &str) -> anyhow::Result<PathBuf> {
        let path = self.layout.root().join("config.toml");
        std::fs::write(&path, text)?;
        Ok(path)
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn unknown_config_key_exits_64_with_its_line() -> anyhow::Result<()> {
    let files = LabFiles::new()?;
    for (daemon, config) in files.daemons()? {
        // The unknown key is in line 1.
        let path = files.save(&format!("dta_dir = \"/nowhere\"\n{config}"))?;
        let ended = run_daemon(daemon, &path).await?;
        assert_eq!(ended.code, Some(64), "{daemon}: {ended}");

        for text in ["dta_dir", "config.toml:1"] {
            assert!(
                ended.to_string().contains(text),
                "{daemon} does not report {text}: {ended}"
            );
        }

        let checked = run(
            daemon,
            &["--check-config", "--config", &path.display().to_string()],
        )
        .await?;
        assert_eq!(checked.code, Some(64), "{daemon} --check-config: {checked}");
    }

    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn valid_config_passes_the_check() -> anyhow::Result<()> {
    let files = LabFiles::new()?;
    for (daemon, config) in files.daemons()? {
        let path = files.save(&config)?;
        let ended = run(
            daemon,
            &["--check-config", "--config", &path.display().to_string()],
        )
        .await?;
        assert_eq!(ended.code, Some(0), "{daemon}: {ended}");
    }

    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn port_in_use_exits_69_with_its_address() -> anyhow::Result<()> {
    let files = LabFiles::new()?;
    let east = &files.topology.clusters[0];
    let http = [
        files.topology.servers[0].http,
        east.agent_http,
        east.gateway_http,
    ];

    for ((daemon, config), taken) in files.daemons()?.into_iter().zip(http) {
        let _holder = TcpListener::bind(taken)?;
        let path = files.save(&config)?;
        let ended = run_daemon(daemon, &path).await?;
        assert_eq!(ended.code, Some(69), "{daemon}: {ended}");
        assert!(
            ended.to_string().contains(&taken.to_string()),
            "{daemon} does not report {taken}: {ended}"
        );
    }

    Ok(())
}
