//! The rules and listeners in the network namespace of one pod.

use std::collections::BTreeSet;
use std::io;
use std::net::IpAddr;
use std::sync::{Arc, LazyLock};
use std::time::{Duration, Instant};

use agent_ambient::PodConfig;
use agent_data_plane::sidecars::PortSet;
use agent_inject::ambient::denials::Denials;
use agent_inject::ambient::rules::{self, LocalAddresses, Redirection};
use agent_inject::options::{PodOptions, inbound_ports};
use federation_kit::netns::Network;

use crate::denials;
use crate::listener::Listeners;
use crate::probes::ProbeKey;
use crate::state::Node;

/// How long a pod that leaves ambient mode still accepts mTLS. Clients in all clusters must learn
/// of the change in this time.
const LEAVE_DELAY: Duration = Duration::from_secs(10);

/// Whether the rules can ask the routing table for the addresses of a pod.
static HAS_ROUTE_LOOKUP: LazyLock<bool> =
    LazyLock::new(|| Network::with_rules(&rules::route_lookup_test()).is_ok());

/// The addresses that the rules of a pod must list; `None` if they can ask the routing table.
pub(crate) fn addresses_to_list(network: &Network) -> io::Result<Option<BTreeSet<IpAddr>>> {
    if *HAS_ROUTE_LOOKUP {
        return Ok(None);
    }
    network.addresses().map(Some)
}

/// The options in the annotations of a pod.
pub(crate) fn pod_options(config: &PodConfig) -> PodOptions {
    let annotations = &config.network.annotations;
    PodOptions::parse_existing(annotations).unwrap_or_else(|error| {
        tracing::warn!(pod = config.name, %error, "ignoring invalid exclusions");
        PodOptions {
            inbound_ports: inbound_ports(annotations).unwrap_or_else(|_| PortSet::all()),
            ..PodOptions::default()
        }
    })
}

#[derive(Debug)]
pub(crate) struct Sandbox {
    network: Arc<Network>,
    /// They stay when the pod leaves, because its open connections end with them.
    listeners: Option<Listeners>,
    /// The last rules that this process wrote, and the configuration that they are for.
    written: Option<(String, Arc<PodConfig>)>,
    /// The addresses that those rules list.
    addresses: Option<BTreeSet<IpAddr>>,
    leaving_since: Option<Instant>,
}

impl Sandbox {
    pub(crate) fn new(network: Network) -> Self {
        Self {
            network: network.into(),

            listeners: None,
            written: None,
            addresses: None,
            leaving_since: None,
        }
    }

    /// Takes the namespace in which the pod has a process now. The listeners and their connections
    /// stay if it is the same.
    pub(crate) fn follow(&mut self, network: Network) {
        if network.id != self.network.id {
            *self = Self::new(network);
        }
    }

    /// `None` if this process does not know the rules.
    pub(crate) fn is_redirected(&self) -> Option<bool> {
        self.written
            .as_ref()
            .map(|(_, config)| config.member.is_some())
    }

    pub(crate) fn forget_rules(&mut self) {
        self.written = None;
    }

    pub(crate) fn reconcile(
        &mut self,
        node: &Arc<Node>,
        config: &Arc<PodConfig>,
        key: &ProbeKey,
    ) -> io::Result<()> {
        self.leaving_since.take_if(|_| config.member.is_some());

        // A pod can add an address later. Until the list has it, they drop its connections.
        let addresses = match config.member {
            Some(_) => addresses_to_list(&self.network)?,
            None => None,
        };
        let is_written = self.written.as_ref().is_some_and(|(_, it)| it == config);
        if is_written && addresses == self.addresses {
            return Ok(());
        }

        let rules = if config.member.is_some() {
            self.join(node, config, key, addresses.as_ref())?
        } else {
            self.leave(config)
        };

        let Some(rules) = rules else { return Ok(()) };
        if self
            .written
            .as_ref()
            .is_none_or(|(written, _)| *written != rules)
        {
            self.network.nft(&rules).map_err(io::Error::other)?;
            self.listeners.iter().for_each(Listeners::refill_refusals);
            tracing::info!(
                pod = config.name,
                redirected = config.member.is_some(),
                "rules written"
            );
        }

        self.written = Some((rules, Arc::clone(config)));
        self.addresses = addresses;
        Ok(())
    }

    /// Starts the listeners, and returns the rules. `None` until the pod has a certificate.
    fn join(
        &mut self,
        node: &Arc<Node>,
        config: &PodConfig,
        key: &ProbeKey,
        addresses: Option<&BTreeSet<IpAddr>>,
    ) -> io::Result<Option<String>> {
        let pod = node.pods.borrow().get(&config.network.uid).cloned();
        let Some(pod) = pod.filter(|pod| pod.identity.get().is_some()) else {
            return Ok(None);
        };

        let federation = Arc::clone(&pod.access.borrow().federation);
        let listeners = match self
            .listeners
            .take()
            .filter(|listeners| listeners.serve(&pod))
        {
            Some(listeners) => listeners,
            None => Listeners::start(node, pod, &self.network)?,
        };

        let listeners = self.listeners.insert(listeners);

        let options = pod_options(config);
        listeners.set_client_address(options.client_address);

        let denials = match &config.member {
            Some(member) => denials::find(member, &federation, &options, &self.network)?,
            None => Denials::default(),
        };

        let probe_ports = &config.network.probe_ports;
        Ok(Some(rules::redirect(&Redirection {
            options: &options,
            local_addresses: addresses.map_or(LocalAddresses::Routed, LocalAddresses::Listed),
            inbound_port: listeners.inbound_port,
            outbound_port: listeners.outbound_port,
            probe_secret: Some(key.secret(config)),
            probe_ports,
            denials: &denials,
        })))
    }

    fn leave(&mut self, config: &PodConfig) -> Option<String> {
        let is_redirected = self
            .is_redirected()
            .unwrap_or_else(|| config.network.is_redirected());

        (!is_redirected
            || self
                .leaving_since
                .get_or_insert_with(Instant::now)
                .elapsed()
                >= LEAVE_DELAY)
            .then(rules::release)
    }
}
