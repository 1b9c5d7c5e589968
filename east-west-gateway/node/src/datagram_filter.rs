//! The rules for the datagrams of a pod with a sidecar.

use std::io;
use std::sync::Arc;

use agent_ambient::{Federation, PodConfig};
use agent_inject::ambient::denials::Denials;
use federation_kit::netns::Network;

use crate::denials::datagram_sources;
use crate::sandbox::pod_options;

/// The filter in the network namespace of one pod.
#[derive(Debug)]
pub(crate) struct DatagramFilter {
    network: Network,
    /// The last rules that this process wrote, and the configuration that they are for.
    written: Option<(String, Arc<PodConfig>)>,
}

impl DatagramFilter {
    pub(crate) fn new(network: Network) -> Self {
        Self {
            network,
            written: None,
        }
    }

    /// Takes the namespace in which the pod has a process now.
    pub(crate) fn follow(&mut self, network: Network) {
        if network.id != self.network.id {
            *self = Self::new(network);
        }
    }

    pub(crate) fn forget_rules(&mut self) {
        self.written = None;
    }

    pub(crate) fn reconcile(
        &mut self,
        config: &Arc<PodConfig>,
        federation: &Federation,
    ) -> io::Result<()> {
        let Some(own) = &config.datagram_policy else {
            return Ok(());
        };
        if self.written.as_ref().is_some_and(|(_, it)| it == config) {
            return Ok(());
        }

        let denials = Denials {
            datagram_sources: datagram_sources(&own.policy, federation),
            gateways: own.gateways.clone(),
            ..Denials::default()
        };
        let rules = denials.rules_beside_sidecar(&pod_options(config));
        if self.written.as_ref().is_none_or(|(it, _)| *it != rules) {
            self.network.nft(&rules).map_err(io::Error::other)?;
        }

        self.written = Some((rules, Arc::clone(config)));
        Ok(())
    }
}
