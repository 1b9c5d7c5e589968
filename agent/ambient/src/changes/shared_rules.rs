//! Sends the rules that pods have in common only once, so that more pods cost no further copies.

use std::collections::BTreeSet;
use std::mem::take;
use std::sync::Arc;

use agent_policy::Authorization;
use serde::{Deserialize, Serialize};

use super::OwnChanges;
use crate::{NodeConfig, PodConfig};

/// The rules of some pods of one update. The pods themselves have empty rules in that update.
#[derive(Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct SharedRules {
    /// Their UIDs.
    pods: BTreeSet<String>,
    connection: Arc<Authorization>,
    /// Those that their waypoint enforces.
    waypoint: Option<Arc<Authorization>>,
}

/// The rules in the configuration of one pod.
struct PodRules<'a> {
    uid: &'a String,
    connection: &'a mut Arc<Authorization>,
    waypoint: Option<&'a mut Arc<Authorization>>,
}

impl<'a> PodRules<'a> {
    fn new(uid: &'a String, pod: &'a mut PodConfig) -> Option<Self> {
        let Some(member) = pod.member.as_mut().map(Arc::make_mut) else {
            return Some(Self {
                uid,
                connection: &mut pod.datagram_policy.as_mut()?.policy.rules,
                waypoint: None,
            });
        };

        Some(Self {
            uid,
            connection: &mut member.policy.rules,
            waypoint: member.waypoint.as_mut().map(|it| &mut it.rules),
        })
    }
}

impl OwnChanges {
    fn pod_rules(&mut self) -> impl Iterator<Item = PodRules<'_>> {
        let pods = self.pods.iter_mut();
        pods.filter_map(|(uid, pod)| PodRules::new(uid, Arc::make_mut(pod.as_mut()?)))
    }

    pub(crate) fn share_rules(&mut self) {
        let mut all: Vec<SharedRules> = Vec::new();

        for pod in self.pod_rules() {
            let connection = take(pod.connection);
            let waypoint = pod.waypoint.map(take);
            let is_same =
                |it: &&mut SharedRules| it.connection == connection && it.waypoint == waypoint;

            if let Some(known) = all.iter_mut().find(is_same) {
                known.pods.insert(pod.uid.clone());
            } else {
                let pods = BTreeSet::from([pod.uid.clone()]);
                all.push(SharedRules {
                    pods,
                    connection,
                    waypoint,
                });
            }
        }

        self.rules = all;
    }

    /// The reverse of [`Self::share_rules`]. The pods also share the rules that `config` has.
    pub(super) fn restore_rules(&mut self, config: &NodeConfig) {
        for shared in take(&mut self.rules) {
            let connection = reuse(shared.connection, config);
            let waypoint = shared.waypoint.map(|rules| reuse(rules, config));

            for pod in self.pod_rules().filter(|it| shared.pods.contains(it.uid)) {
                *pod.connection = Arc::clone(&connection);
                if let Some((own, rules)) = pod.waypoint.zip(waypoint.as_ref()) {
                    *own = Arc::clone(rules);
                }
            }
        }
    }
}

fn reuse(rules: Arc<Authorization>, config: &NodeConfig) -> Arc<Authorization> {
    let mut known = config.pods.values().flat_map(|pod| rules_of(pod));
    known.find(|it| **it == rules).cloned().unwrap_or(rules)
}

fn rules_of(pod: &PodConfig) -> impl Iterator<Item = &Arc<Authorization>> {
    let member = pod.member.as_deref();
    let all = [
        member.map(|it| &it.policy.rules),
        member.and_then(|it| Some(&it.waypoint.as_ref()?.rules)),
        pod.datagram_policy.as_ref().map(|it| &it.policy.rules),
    ];
    all.into_iter().flatten()
}
