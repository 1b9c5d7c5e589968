//! A whole agent of cluster `east` in this process.

use std::fs;
use std::path::Path;

use agent_agent::app::{Addresses, Agent};
use agent_agent::config::Config;
use agent_agent::status::StatusPage;
use federation_kit::daemon::Process;
use federation_kit::drain::{DrainTrigger, Drained};
use federation_kit::exit::Failure;
use federation_testkit::fake_federation::{FakeServer, Federation};
use federation_testkit::{DEADLINE, eventually};
use federation_trust::JoinTokenText;
use serde_json::Value;

/// A configuration with all files under `root`, and with these additional settings.
pub fn agent_config(root: &Path, server: &FakeServer, settings: &str) -> Config {
    let text = format!(
        "
cluster = 'east'
clusterset = 'lab'
data_dir = '{root}/data'
ip_families = ['IPv4']
join = {{ servers = ['{}'], token_file = '{root}/token' }}
local.listen = 'unix:{root}/agent.sock'
dns.listen = '127.0.0.1:0'
http.listen = '127.0.0.1:0'
{settings}
",
        server.address,
        root = root.display()
    );

    Config::parse(Path::new("agent.toml"), &text).unwrap()
}

/// Writes a join token for a cluster.
pub fn write_token(path: &Path, federation: &Federation, cluster: &str) {
    let token = JoinTokenText::generate(cluster.parse().unwrap(), federation.ca.fingerprint());
    fs::write(path, token.to_string()).unwrap();
}

/// The state of the export `demo/echo` on the status page.
pub fn export_state(page: &Value) -> Option<&str> {
    page["exports"]
        .as_array()?
        .iter()
        .find(|export| export["service"] == "demo/echo")?["state"]
        .as_str()
}

pub struct RunningAgent {
    pub status: StatusPage,
    pub addresses: Addresses,
    trigger: DrainTrigger,
    process: Process,
}

impl RunningAgent {
    /// Starts an agent and waits until it is ready.
    pub async fn start(config: Config) -> Result<Self, Failure> {
        let (trigger, process) = Process::new("agent");
        let started = async {
            let agent = Agent::bind(config, &process).await?;
            let status = agent.status();
            let addresses = agent.addresses();
            agent.run(&process).await?;
            process.readiness.ready().await;
            Ok((status, addresses))
        };

        // A debug build has a copy of this large future on the stack for each start in a test.
        match Box::pin(started).await {
            Ok((status, addresses)) => Ok(Self {
                status,
                addresses,
                trigger,
                process,
            }),
            Err(failure) => {
                let tasks = process.tasks.clone();
                drop(process);
                trigger.drain(DEADLINE).await;
                tasks.stop(DEADLINE).await;
                Err(failure)
            }
        }
    }

    /// Waits until the status page meets a condition, and returns it.
    pub async fn wait_status(&self, expected: &str, condition: impl Fn(&Value) -> bool) -> Value {
        let page = eventually(DEADLINE, async || {
            Some(self.status.render()).filter(|page| condition(page))
        })
        .await;

        page.unwrap_or_else(|_| {
            panic!(
                "expected status: {expected}, but it is {:#}",
                self.status.render()
            )
        })
    }

    pub async fn stop(self) {
        let tasks = self.process.tasks.clone();
        drop(self.process);
        assert_eq!(self.trigger.drain(DEADLINE).await, Drained::Complete);
        assert_eq!(tasks.stop(DEADLINE).await, 0, "all tasks have ended");
    }
}
