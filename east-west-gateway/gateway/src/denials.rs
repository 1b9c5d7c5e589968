//! The connections that authorization policies have denied, for the agent. A client learns nothing
//! about the policy, so only this cluster can name the cause.

use std::collections::BTreeMap;
use std::sync::{Mutex, PoisonError};

use agent_data_plane::{GatewayConfig, ServicePortId};
use federation_model::{ClusterId, ServiceId, SpiffeId};

use crate::access_log::LoggedConnection;
use crate::transport::Transport;

/// Maximum number of denials between two reports.
const MAX_DENIALS: usize = 100;

/// The denying policies since the last report, by export and client cluster.
#[derive(Debug, Default)]
pub(crate) struct Denials(Mutex<BTreeMap<(ServiceId, ClusterId), String>>);

impl Denials {
    /// Records that the rules of `target` deny `caller`, and names their policies in the log.
    pub(crate) fn record(
        &self,
        config: &GatewayConfig,
        (transport, target): (Transport, &ServicePortId),
        caller: &SpiffeId,
        log: &LoggedConnection,
    ) {
        let route = match transport {
            Transport::Tcp => config.ingress.get(target),
            Transport::Udp => config.udp_ingress.get(target),
        };

        let own = &config.trust.trust_domain;
        let Some(policies) = route.and_then(|it| it.clients.denying_policies(caller, own)) else {
            return;
        };
        log.update(|line| line.policy = Some(policies.to_owned()).filter(|it| !it.is_empty()));

        let mut denials = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        if let Some(cluster) = config.trust.cluster_domains.get(caller.trust_domain())
            && denials.len() < MAX_DENIALS
        {
            let key = (target.service.clone(), cluster.clone());
            denials.insert(key, policies.to_owned());
        }
    }

    pub(crate) fn take(&self) -> BTreeMap<(ServiceId, ClusterId), String> {
        std::mem::take(&mut self.0.lock().unwrap_or_else(PoisonError::into_inner))
    }
}
