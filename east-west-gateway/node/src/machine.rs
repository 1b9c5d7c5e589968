//! The node proxy on a virtual machine, which is its only workload. Only the addresses of Services
//! and the ports of the WorkloadEntry are redirected, so SSH stays reachable.
//!
//! Reading order: [`setup`] → [`consent`] → [`run`] → [`hosts`] → [`probe`] → [`tunnel`].

mod consent;
mod hosts;
mod probe;
pub(crate) mod setup;
mod tunnel;

use std::error::Error;
use std::io::{self, Write};
use std::path::Path;
use std::process::{Child, Command, Stdio};
use std::sync::Arc;
use std::time::Duration;

use agent_data_plane::machine::Probe;
use agent_data_plane::sidecars::PortSet;
use agent_inject::ambient::denials::Denials;
use agent_inject::ambient::rules::{self, LocalAddresses, Redirection};
use agent_inject::options::PodOptions;
use east_west_gateway_data_path::agent::AgentEndpoint;
use federation_kit::exit::chain;
use federation_kit::files::update;
use federation_kit::netns::Network;
use federation_kit::readiness::ReadinessGate;
use federation_trust::bundle_set::bundle_to_pem;
use serde::{Deserialize, Serialize};
use tokio::sync::watch;
use tokio::task::block_in_place;

use crate::listener::Listeners;
use crate::state::Node;
use crate::wait::has_rules;

pub(crate) use self::tunnel::Tunnels;

const DIRECTORY: &str = "/var/lib/isthmus-node";
const CA: &str = "/var/lib/isthmus-node/ca.pem";
const CREDENTIAL: &str = "/var/lib/isthmus-node/credential";
/// The unit loads them at boot, before the network is up.
const RULES: &str = "/var/lib/isthmus-node/rules.nft";
/// Time between two passes without an update. They restore rules and names that another tool has
/// removed.
const INTERVAL: Duration = Duration::from_secs(1);

#[derive(Debug, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub(crate) struct MachineConfig {
    /// `host:port` of the east-west gateways of its cluster.
    gateways: Vec<String>,
    pub(crate) probe: Option<Probe>,
}

impl MachineConfig {
    pub(crate) fn agents(&self) -> Vec<AgentEndpoint> {
        self.gateways
            .iter()
            .filter_map(|gateway| {
                AgentEndpoint::behind_gateway(gateway, CA.into(), CREDENTIAL.into())
            })
            .collect()
    }
}

struct Machine {
    node: Arc<Node>,
    network: Arc<Network>,
    listeners: Option<Listeners>,
    rules: String,
    /// Owns a copy of the rules, which survives the `flush ruleset` of a firewall. It ends when its
    /// input closes.
    owner: Option<Child>,
}

fn own_network() -> io::Result<Network> {
    Network::at("/proc/self/ns/net".into())
}

/// Keeps the rules and names current, and reports the readiness.
pub(crate) async fn run(
    node: Arc<Node>,
    probe: Option<Probe>,
    mut configured: watch::Receiver<bool>,
    ready: ReadinessGate,
) -> io::Result<()> {
    let mut machine = Machine {
        node,
        network: own_network()?.into(),
        listeners: None,
        rules: String::new(),
        owner: None,
    };

    let failure = watch::Sender::new(Some("the probe has not passed yet".to_owned()));
    let mut ready = Some(ready);

    let passes = async {
        while configured
            .wait_for(|is_configured| *is_configured)
            .await
            .is_ok()
        {
            let result =
                block_in_place(|| machine.reconcile()).map_err(|error| chain(&*error).to_string());
            ready.take_if(|_| result.is_ok());

            let problem = result.clone().err().or_else(|| failure.borrow().clone());
            machine.node.report(|report| {
                if problem.is_some() && problem != report.problem {
                    tracing::warn!(reason = problem, "the machine is not ready");
                }
                report.redirected.extend(result.map(|uid| (uid, true)));
                report.problem = problem;
            });
            let _elapsed = tokio::time::timeout(INTERVAL, configured.changed()).await;
        }
    };

    tokio::select! {
        () = passes => Ok(()),
        never = probe::run(probe.unwrap_or_default(), &failure) => match never {},
    }
}

impl Machine {
    /// Returns the UID of the entry. Without one, the rules stay and the listeners close.
    fn reconcile(&mut self) -> Result<String, Box<dyn Error>> {
        let config = self.node.config.borrow().clone();
        let last = self.listeners.take();
        let entry = config
            .pods
            .values()
            .find_map(|pod| pod.network.machine.as_ref());

        let pod = entry.and_then(|entry| self.node.pods.borrow().get(&entry.uid).cloned());
        let (entry, pod) = entry
            .zip(pod)
            .ok_or("the agent does not accept its credential")?;
        let listeners = match last.filter(|listeners| listeners.serve(&pod)) {
            Some(listeners) => listeners,
            None => Listeners::start(&self.node, pod, &self.network)?,
        };

        let Listeners {
            inbound_port,
            outbound_port,
            ..
        } = *self.listeners.insert(listeners);

        let options = &PodOptions {
            inbound_ports: PortSet {
                by_default: false,
                exceptions: entry.ports.clone(),
            },
            include_outbound_ips: Some(
                config
                    .routes
                    .keys()
                    .map(|address| address.ip().into())
                    .collect(),
            ),
            ..PodOptions::default()
        };

        let redirection = &Redirection {
            options,
            local_addresses: LocalAddresses::Routed,
            inbound_port,
            outbound_port,
            probe_secret: None,
            probe_ports: &[].into(),
            denials: &Denials::default(),
        };

        let rules = rules::redirect(redirection);
        if rules != self.rules || !has_rules() {
            self.network.nft(&rules)?;
            self.listeners.iter().for_each(Listeners::refill_refusals);
        }

        if rules != self.rules {
            self.replace_owner(&rules::owned_copy(redirection))?;
            self.rules = rules;
        }

        update(Path::new(RULES), &self.rules, 0o600)?;

        // After a CA rotation and a reboot, the CA of the token would no longer verify the agent.
        if let Some(own) = config
            .federation
            .as_ref()
            .and_then(|federation| federation.own_bundle())
        {
            update(Path::new(CA), &bundle_to_pem(own), 0o600)?;
        }

        let names = config
            .routes
            .iter()
            .filter_map(|(address, route)| Some((&*route.service.as_ref()?.1, address.ip())));
        hosts::update(&names.collect()).map_err(|error| format!("{}: {error}", hosts::FILE))?;
        Ok(entry.uid.clone())
    }

    /// Starts a new process, because `nft` keeps a history of its input. It also writes that to
    /// `HOME`.
    fn replace_owner(&mut self, rules: &str) -> io::Result<()> {
        if let Some(mut last) = self.owner.take() {
            last.wait()?;
        }

        let mut nft = Command::new("nft");
        nft.arg("--interactive")
            .env("HOME", "/dev/null")
            .stdin(Stdio::piped())
            .stdout(Stdio::null());

        if let Some(input) = &mut self.owner.insert(nft.spawn()?).stdin
            && let Err(error) = input.write_all(rules.as_bytes())
        {
            tracing::warn!(%error, "nft has ended, so a firewall can remove the rules for a moment");
        }

        Ok(())
    }
}
