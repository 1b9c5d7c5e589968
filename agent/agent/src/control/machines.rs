//! Authenticates virtual machines, and records their readiness.

mod directory;

use std::collections::BTreeMap;
use std::sync::{Mutex, PoisonError};
use std::time::Duration;

use agent_api::node::NodeReport;
use agent_data_plane::machine::{Grant, NAME_PREFIX, hash};
use agent_ir::Workload;
use agent_kubernetes::machines::{MachineEntry, now};
use agent_xds::MeshReceiver;
use federation_kit::exit::chain;
use futures::future::BoxFuture;
use tokio::sync::watch;

use super::nodes::{NodeControlService, PodConditions};
use super::{ReviewToken, TokenOwner, TokenReviewError};
use crate::config::AccountName;

const HEARTBEAT_INTERVAL: Duration = Duration::from_secs(10);
/// Minimum time between two writes for one machine.
const WRITE_INTERVAL: Duration = Duration::from_secs(1);

/// The first call of a machine uses up its token. Only a client that knows the secret causes
/// requests to the API server.
#[derive(Debug)]
pub(super) struct MachineReviewer {
    mesh: MeshReceiver,
    api: PodConditions,
    /// By the name of the machine.
    grants: Mutex<BTreeMap<String, Grant>>,
}

impl ReviewToken for MachineReviewer {
    fn review<'a>(&'a self, token: &'a str) -> BoxFuture<'a, Result<TokenOwner, TokenReviewError>> {
        Box::pin(self.authenticate(token))
    }
}

impl MachineReviewer {
    pub(super) fn new(nodes: &NodeControlService) -> Self {
        Self {
            mesh: nodes.mesh.clone(),
            api: nodes.conditions.clone(),
            grants: Mutex::default(),
        }
    }

    async fn authenticate(&self, token: &str) -> Result<TokenOwner, TokenReviewError> {
        let invalid = |reason: &str| TokenReviewError::Invalid(reason.into());
        let unavailable = |error| TokenReviewError::Unavailable(Box::new(error));
        let [namespace, name, secret, key] = Vec::from_iter(token.splitn(4, '/'))
            .try_into()
            .map_err(|_| invalid("malformed"))?;
        let ir = self
            .mesh
            .borrow()
            .clone()
            .ok_or_else(|| TokenReviewError::Unavailable("the agent is starting".into()))?
            .ir;
        let name = format!("{namespace}/{NAME_PREFIX}{name}");
        let (pod, machine) = ir
            .machine(&name)
            .filter(|(_, machine)| machine.token_hash == hash(secret))
            .ok_or_else(|| invalid("unknown machine"))?;

        let is_valid = |grant: &Grant| {
            grant.token_hash == machine.token_hash && pod.service_account == grant.service_account
        };
        let grants = || self.grants.lock().unwrap_or_else(PoisonError::into_inner);
        let known = grants().get(&name).cloned().filter(is_valid);
        let grant = match known {
            Some(grant) => grant,
            None => {
                let grant = entry(pod).grant(&self.api.0).await.map_err(unavailable)?;
                let grant = grant.filter(is_valid).ok_or_else(|| {
                    invalid("the Secret of the machine does not match its WorkloadEntry")
                })?;
                grants().retain(|name, _| ir.machine(name).is_some());
                grants().insert(name, grant.clone());
                grant
            }
        };
        let has_key = match &machine.key_hash {
            Some(known) => *known == hash(key),
            None if now() >= grant.expires => return Err(TokenReviewError::Expired),
            None => entry(pod)
                .bind_key(&self.api.0, &hash(key))
                .await
                .map_err(unavailable)?,
        };
        let account = AccountName {
            namespace: pod.namespace.clone(),
            name: grant.service_account,
        };
        has_key
            .then(|| TokenOwner {
                account,
                pod: Some(pod.name.to_string()),
            })
            .ok_or_else(|| invalid("another machine has used the token"))
    }
}

fn entry(pod: &Workload) -> MachineEntry {
    MachineEntry {
        namespace: pod.namespace.to_string(),
        name: pod.name.replacen(NAME_PREFIX, "", 1),
        uid: pod
            .network
            .as_ref()
            .map(|network| network.uid.clone())
            .unwrap_or_default(),
    }
}

impl NodeControlService {
    /// Writes the heartbeats of a connected machine, until its entry is deleted.
    pub(super) async fn follow_machine(
        &self,
        name: &str,
        mut reports: watch::Receiver<NodeReport>,
    ) -> Option<()> {
        let mut mesh = self.mesh.clone();
        let entry = entry(mesh.borrow().as_ref()?.ir.machine(name)?.0);

        let heartbeats = async {
            loop {
                let is_ready = reports
                    .wait_for(|report| report.redirected.contains_key(&entry.uid))
                    .await
                    .ok()?
                    .problem
                    .is_none();

                if let Err(error) = entry.report(&self.conditions.0, is_ready).await {
                    tracing::warn!(machine = name, error = %chain(&error), "cannot record the readiness of a machine, retrying");
                }

                tokio::time::sleep(WRITE_INTERVAL).await;
                let changed = reports.wait_for(|report| report.problem.is_none() != is_ready);
                drop(tokio::time::timeout(HEARTBEAT_INTERVAL, changed).await);
            }
        };

        let deleted = mesh.wait_for(|mesh| {
            mesh.as_ref()
                .and_then(|mesh| mesh.ir.machine(name))
                .is_none_or(|(_, machine)| machine.uid != entry.uid)
        });

        tokio::select! {
            ended = heartbeats => ended,
            _ = deleted => None,
        }
    }
}
