//! Applies the policies of the local Service to the clients of the import with its name. The agent
//! has reduced them to filters by address.

use std::borrow::Cow;
use std::net::{IpAddr, SocketAddr};
use std::sync::Arc;
use std::time::Duration;

use agent_data_plane::client_filter::PortFilters;
use agent_data_plane::{EgressListener, GatewayConfig, ServicePortId, Target};
use east_west_gateway_route::RefusalReason;
use tokio::time::timeout;

use crate::proxy_state::ProxyState;
use crate::transport::Transport;
use crate::unverified::Step;

/// How long a denied pod waits if the agent has listed it already. Its groups arrive on another
/// stream, which can be later.
const LISTED_POD_WAIT: Duration = Duration::from_secs(1);

/// A local client of an imported port.
#[derive(Debug, Clone, Copy)]
pub(crate) struct ImportClient<'a> {
    pub(crate) transport: Transport,
    pub(crate) port: &'a ServicePortId,
    pub(crate) address: IpAddr,
}

impl ImportClient<'_> {
    fn filters(self, config: &GatewayConfig) -> Option<&PortFilters> {
        match self.transport {
            Transport::Tcp => config.clients.tcp.get(self.port),
            Transport::Udp => config.clients.udp.get(self.port),
        }
    }

    /// Whether it may reach the targets of the local cluster, or else those of other clusters.
    pub(crate) fn is_admitted(self, config: &GatewayConfig, is_target_local: bool) -> bool {
        self.filters(config).is_none_or(|filters| {
            let filter = if is_target_local {
                &filters.local
            } else {
                &filters.remote
            };
            config.clients.admits(filter, self.address)
        })
    }

    /// The listener of its port, with only the targets that it may reach.
    pub(crate) fn listener(
        self,
        config: &GatewayConfig,
    ) -> Result<Cow<'_, EgressListener>, RefusalReason> {
        let listeners = match self.transport {
            Transport::Tcp => &config.egress,
            Transport::Udp => &config.udp_egress,
        };
        let listener = listeners.get(self.port).ok_or(RefusalReason::UnknownName)?;
        if listener.groups.is_empty() {
            return Err(RefusalReason::NoEndpoint);
        }

        let reaches_local = self.is_admitted(config, true);
        let reaches_remote = self.is_admitted(config, false);
        if reaches_local && reaches_remote {
            return Ok(Cow::Borrowed(listener));
        }

        let mut listener = listener.clone();
        let groups = Arc::make_mut(&mut listener.groups);
        for group in groups.iter_mut() {
            group.targets.retain(|Target { cluster, .. }| {
                if *cluster == config.trust.cluster {
                    reaches_local
                } else {
                    reaches_remote
                }
            });
        }
        groups.retain(|group| !group.targets.is_empty());

        if groups.is_empty() {
            return Err(RefusalReason::PolicyDenied);
        }
        Ok(Cow::Owned(listener))
    }

    /// Whether it is denied now, but would not be in other groups.
    pub(crate) fn awaits_groups(self, config: &GatewayConfig) -> bool {
        let Some(PortFilters { local, remote }) = self.filters(config) else {
            return false;
        };

        local.groups().chain(remote.groups()).next().is_some()
            && self.listener(config).err() == Some(RefusalReason::PolicyDenied)
    }
}

/// Gives a denied client time to appear in a group, because a container can start before the
/// kubelet reports its address. The caller decides afterwards.
pub(crate) async fn wait_for_groups(
    proxy: &ProxyState,
    client: ImportClient<'_>,
    socket: SocketAddr,
) {
    if proxy
        .current()
        .is_none_or(|applied| !client.awaits_groups(&applied.config))
    {
        return;
    }

    let limit = if proxy.client_workload(socket).is_some() {
        LISTED_POD_WAIT
    } else {
        Duration::from_secs(proxy.limits.handshake_seconds)
    };

    let evicted = proxy.unverified.admit(Step::Unlisted, socket.into());
    let mut changes = proxy.subscribe();
    let admitted = changes.wait_for(|applied| {
        applied
            .as_ref()
            .is_none_or(|applied| !client.awaits_groups(&applied.config))
    });

    tokio::select! {
        _ = admitted => {}
        _ = timeout(limit, evicted) => {}
    }
}
