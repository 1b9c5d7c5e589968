//! Runs the configuration files of the guide "Install without Kubernetes", with the addresses of
//! this machine.

use std::net::{IpAddr, SocketAddr};
use std::path::Path;
use std::process::Stdio;

use anyhow::{Context, ensure};
use multi_cluster_e2e_lab::backend::{self, Pod};
use multi_cluster_e2e_lab::binaries::Binaries;
use multi_cluster_e2e_lab::client::connection::Connection;
use multi_cluster_e2e_lab::client::dns;
use multi_cluster_e2e_lab::loopback::LoopbackBlock;
use multi_cluster_e2e_lab::ports::{PortChoice, Ports};
use multi_cluster_e2e_lab::wait::{Condition, wait_until};
use multi_cluster_e2e_scenarios::TIMEOUT;
use tokio::process::{Child, Command};

use super::files;

const NAME: &str = "echo.demo.svc.clusterset.local";

/// The files of the guide by name.
struct Guide(Vec<(String, String)>);

impl Guide {
    /// Writes a file with replacements, each of which must match.
    fn write(&self, name: &str, to: &Path, replaced: &[(&str, String)]) -> anyhow::Result<()> {
        let (_, text) = self
            .0
            .iter()
            .find(|(found, _)| found == name)
            .with_context(|| format!("no {name}"))?;

        let mut text = text.clone();
        for (from, to) in replaced {
            ensure!(text.contains(from), "{name} does not contain {from:?}");
            text = text.replace(from, to);
        }

        std::fs::create_dir_all(to.parent().context("no directory")?)?;
        Ok(std::fs::write(to, text)?)
    }
}

fn start(program: &str, config: &Path) -> anyhow::Result<Child> {
    let log = std::fs::File::create(config.with_extension("log"))?;
    let mut command = Command::new(Binaries::locate()?.program(program)?);
    command
        .arg("--config")
        .arg(config)
        .stdout(log.try_clone()?)
        .stderr(log)
        .stdin(Stdio::null());
    Ok(command.kill_on_drop(true).spawn()?)
}

/// The end of each log, for the error of a failed test.
fn logs(directory: &Path) -> String {
    let mut text = String::new();
    for log in [
        "server-0",
        "server-1",
        "server-2",
        "east/agent",
        "east/gateway",
        "west/agent",
        "west/gateway",
    ] {
        let lines =
            std::fs::read_to_string(directory.join(log).with_extension("log")).unwrap_or_default();
        let last = lines.lines().count().saturating_sub(20);
        text += &format!("\n--- {log}\n");
        text.extend(lines.lines().skip(last).flat_map(|line| [line, "\n"]));
    }

    text
}

async fn isthmus(directory: &Path, args: &[&str]) -> anyhow::Result<String> {
    let mut command = Command::new(Binaries::locate()?.program("isthmus")?);
    let output = command.args(args).current_dir(directory).output().await?;
    ensure!(
        output.status.success(),
        "{args:?}: {}",
        String::from_utf8_lossy(&output.stderr)
    );
    Ok(String::from_utf8(output.stdout)?)
}

#[tokio::test(flavor = "multi_thread")]
async fn guide_without_kubernetes_ends_with_a_call_that_works() -> anyhow::Result<()> {
    let guide = Guide(files("docs/operations/by-hand.md")?);
    let guide_text = std::fs::read_to_string(super::root().join("docs/operations/by-hand.md"))?;
    let temporary = tempfile::tempdir()?;
    let directory = temporary.path();
    let file = |name: &str| directory.join(name).display().to_string();
    let machine = LoopbackBlock::reserve_one()?;
    let mut ports = Ports::new(PortChoice::Random);
    let mut pick = || {
        ports
            .pick(machine.daemon_address(), 0)
            .map(|address| address.to_string())
    };
    isthmus(
        directory,
        &["ca", "init", "--clusterset", "lab", "--out", "ca"],
    )
    .await?;

    let mut running = Vec::new();
    let api = [pick()?, pick()?, pick()?];
    let raft = [pick()?, pick()?, pick()?];
    let mut members = Vec::new();
    for (index, (api, raft)) in api.iter().zip(&raft).enumerate() {
        members.push((format!("fed-{}.example:7400", index + 1), api.clone()));
        members.push((format!("fed-{}.example:7401", index + 1), raft.clone()));
    }
    let members: Vec<(&str, String)> = members
        .iter()
        .map(|(from, to)| (from.as_str(), to.clone()))
        .collect();
    for (index, (api, raft)) in api.iter().zip(&raft).enumerate() {
        let config = directory.join(format!("server-{index}.toml"));

        let own = [
            (
                "id = 1\nclusterset",
                format!("id = {}\nclusterset", index + 1),
            ),
            ("/var/lib/isthmus-server", file(&format!("server-{index}"))),
            ("0.0.0.0:7400", api.clone()),
            ("0.0.0.0:7401", raft.clone()),
            ("127.0.0.1:7402", pick()?),
            ("/etc/isthmus/", file("ca/")),
        ];

        guide.write("server.toml", &config, &[&own[..], &members].concat())?;
        running.push(start("isthmus-server", &config)?);
    }
    let servers = api.join(",");
    let operator = ["--servers", &servers, "--identity", "ca/admin"];
    let ready = || async {
        Ok(Condition::from_result(
            isthmus(directory, &[&operator[..], &["status"]].concat()).await,
        ))
    };
    wait_until("a leader", TIMEOUT, ready).await?;

    let endpoint: SocketAddr = pick()?.parse()?;
    let pod = Pod {
        cluster: "east".to_owned(),
        service: "echo".to_owned(),
        pod: "echo-1".to_owned(),
    };
    tokio::spawn(backend::serve(
        endpoint,
        pod,
        backend::Behavior::default(),
        std::future::pending(),
    ));
    let blocks = LoopbackBlock::reserve(2, PortChoice::Random)?;
    let mut dns_of_west = None;
    for (cluster, block) in ["east", "west"].into_iter().zip(&blocks) {
        let folder = directory.join(cluster);
        let path = |name: &str| folder.join(name).display().to_string();
        let mkdir = guide_text
            .lines()
            .find_map(|line| line.strip_prefix("mkdir -p "))
            .context("no mkdir")?;

        for created in mkdir.split(' ') {
            std::fs::create_dir_all(folder.join(created.trim_start_matches('/')))?;
        }

        let token = isthmus(
            directory,
            &[&operator[..], &["token", "create", "--cluster", cluster]].concat(),
        )
        .await?;
        std::fs::write(folder.join("token"), token)?;

        let check = isthmus(directory, &[&operator[..], &["check"]].concat())
            .await
            .unwrap_or_default();
        ensure!(
            !check.contains("All healthy"),
            "{cluster} has not joined: {check}"
        );

        let dns = pick()?;
        let gateway = pick()?;
        let agent = [
            ("cluster = \"east\"", format!("cluster = \"{cluster}\"")),
            ("/var/lib/isthmus-agent", path("agent")),
            ("127.241.0.0", format!("127.{}.0.0", block.octet())),
            ("/etc/isthmus/east.token", path("token")),
            ("/etc/isthmus/manifests", path("etc/isthmus/manifests")),
            ("/run/isthmus/agent.sock", path("run/isthmus/agent.sock")),
            ("127.0.0.1:15053", dns.clone()),
            ("127.0.0.1:15014", pick()?),
            ("198.51.100.7:15443", gateway.clone()),
        ];

        let api_of_members: Vec<_> = members
            .iter()
            .filter(|(from, _)| from.ends_with("7400"))
            .cloned()
            .collect();

        guide.write(
            "agent.toml",
            &folder.join("agent.toml"),
            &[&agent[..], &api_of_members].concat(),
        )?;

        let own = [
            ("/run/isthmus/agent.sock", path("run/isthmus/agent.sock")),
            ("/var/lib/isthmus-gateway", path("gateway")),
            ("0.0.0.0:15443", gateway),
            ("127.0.0.1:15020", pick()?),
        ];

        guide.write("gateway.toml", &folder.join("gateway.toml"), &own)?;
        running.push(start("isthmus-agent", &folder.join("agent.toml"))?);
        running.push(start("isthmus-gateway", &folder.join("gateway.toml"))?);
        dns_of_west = Some(dns);
    }
    let pods = [
        (
            "port: 8080}            # port",
            format!("port: {}}}            # port", endpoint.port()),
        ),
        ("10.0.0.21", endpoint.ip().to_string()),
    ];
    guide.write(
        "echo.yaml",
        &directory.join("east/etc/isthmus/manifests/echo.yaml"),
        &pods,
    )?;

    let dns_of_west: SocketAddr = dns_of_west.context("no cluster")?.parse()?;
    let call = async || {
        let answer = dns::query(dns_of_west, NAME, "A").await?;
        let vip = *answer.addresses().first().with_context(|| answer.brief())?;
        let mut connection = Connection::open(SocketAddr::new(vip, 8080)).await?;
        // One attempt must not use up the whole wait.
        anyhow::Ok((
            vip,
            connection.get(&format!("{NAME}:8080"), TIMEOUT / 6).await?,
        ))
    };
    let called = || async { Ok(Condition::from_result(call().await)) };
    let answered = wait_until("a call from west to east", TIMEOUT, called).await;
    let ((vip, response), _) = answered.with_context(|| logs(directory))?;
    assert_eq!(
        vip,
        IpAddr::from([127, blocks[1].octet(), 0, 1]),
        "the address that the guide prints"
    );
    assert!(
        String::from_utf8_lossy(&response).contains("\"cluster\":\"east\""),
        "{response:?}"
    );
    Ok(())
}
