//! What the tasks of the node proxy share.

use std::collections::{BTreeMap, BTreeSet};
use std::net::SocketAddr;
use std::sync::Arc;

use agent_ambient::{ConnectionPolicy, Federation, Member, NodeConfig};
use agent_api::node::NodeReport;
use east_west_gateway_data_path::standard_metrics::StandardMetrics;
use east_west_gateway_data_path::traffic::TrafficRecorder;
use federation_kit::channel::send_if_changed;
use federation_kit::tasks::Tasks;
use federation_model::ClusterId;
use federation_trust::{SharedBundles, SharedIdentity};
use prometheus_client::metrics::counter::Counter;
use tokio::sync::watch;

use crate::config::Config;
use crate::machine::Tunnels;
use crate::session::{Budgets, Lifetimes};

#[derive(Debug)]
pub(crate) struct Node {
    pub(crate) settings: Config,
    /// Set on a virtual machine.
    pub(crate) tunnels: Option<Tunnels>,
    pub(crate) config: watch::Sender<NodeConfig>,
    /// The destinations of the configuration that have no ready endpoint.
    pub(crate) without_endpoints: watch::Sender<BTreeSet<SocketAddr>>,
    /// See [`NodeConfig::active_clusters`]. Open connections are checked again after each change.
    pub(crate) active_clusters: watch::Sender<BTreeMap<SocketAddr, ClusterId>>,
    /// Updated before the pods learn of a new configuration.
    pub(crate) bundles: SharedBundles,
    /// By UID. A pod that leaves ambient mode keeps its entry for its open connections.
    pub(crate) pods: watch::Sender<BTreeMap<String, Arc<Pod>>>,
    pub(crate) report: watch::Sender<NodeReport>,
    pub(crate) metrics: StandardMetrics,
    pub(crate) traffic: TrafficRecorder,
    /// Connections that a limit or a failed handshake has ended.
    pub(crate) rejected: Counter,
    pub(crate) connections: Tasks,
    pub(crate) budgets: Budgets,
    pub(crate) lifetimes: Arc<Lifetimes>,
}

#[derive(Debug)]
pub(crate) struct Pod {
    pub(crate) name: String,
    pub(crate) identity: SharedIdentity,
    /// Open connections are checked again after each change.
    pub(crate) access: watch::Sender<Access>,
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct Access {
    pub(crate) member: Arc<Member>,
    pub(crate) federation: Arc<Federation>,
}

impl Node {
    /// Passes the configuration on to the pods. A pod that has left has no policies, because its
    /// clients stop using mTLS.
    pub(crate) fn update_pods(&self) {
        let config = self.config.borrow();
        let Some(federation) = &config.federation else {
            return;
        };

        send_if_changed(&self.without_endpoints, config.without_endpoints());
        send_if_changed(&self.active_clusters, config.active_clusters());

        self.pods.send_modify(|pods| {
            pods.retain(|uid, _| config.pods.contains_key(uid));

            for (uid, pod) in &config.pods {
                let left = || {
                    let last = pods.get(uid)?.access.borrow().member.as_ref().clone();
                    Some(
                        Member {
                            policy: ConnectionPolicy::default(),
                            waypoint: None,
                            ..last
                        }
                        .into(),
                    )
                };

                let Some(member) = pod.member.clone().or_else(left) else {
                    continue;
                };

                let access = Access {
                    member,
                    federation: Arc::clone(federation),
                };

                let new = || {
                    Pod {
                        name: pod.name.clone(),
                        identity: SharedIdentity::empty(),
                        access: watch::Sender::new(access.clone()),
                    }
                    .into()
                };
                send_if_changed(&pods.entry(uid.clone()).or_insert_with(new).access, access);
            }
        });
    }

    /// Changes the report for the agent.
    pub(crate) fn report(&self, change: impl FnOnce(&mut NodeReport)) {
        self.report.send_if_modified(|report| {
            let before = report.clone();
            change(report);
            *report != before
        });
    }
}
