//! The decisions of operators that have reached other clusters, but not this agent's catalog.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use agent_ir::memo::Memo;
use federation_model::operator_state::Decisions;
use federation_model::{
    ClusterId, FederationView, OperatorState, SignedOperatorState, TrustDomain,
};

use crate::Answer;

#[derive(Debug)]
pub(crate) struct KnownDecisions {
    clusterset: TrustDomain,
    own: Memo<Option<Arc<SignedOperatorState>>, Option<OperatorState>>,
    /// They stay although the cluster that has sent them no longer answers.
    pub(crate) missed: Decisions,
}

impl KnownDecisions {
    pub(crate) fn new(clusterset: TrustDomain, missed: Decisions) -> Self {
        Self {
            clusterset,
            own: Memo::default(),
            missed,
        }
    }

    /// The state that the servers have sent. `None` if the catalog has none, as in a view that
    /// release 0.3 has saved.
    pub(crate) fn own_state(&mut self, catalog: &FederationView) -> Arc<Option<OperatorState>> {
        self.own.get(catalog.operator_state.clone(), |_| {
            catalog.decode_operator_state()
        })
    }

    /// Reads the states of other clusters. Returns the clusters whose agents are revoked.
    pub(crate) fn update(
        &mut self,
        catalog: &FederationView,
        answers: &BTreeMap<ClusterId, Answer>,
    ) -> BTreeSet<ClusterId> {
        let own = self.own_state(catalog);
        let Some(own) = own.as_ref() else {
            return BTreeSet::new();
        };

        let mut latest = own.decisions.hidden();
        self.missed = self.missed.hidden().later_than(&latest);
        for state in answers.values().filter_map(|it| it.operator_state.as_ref()) {
            // Servers that started empty have the same CA, but another catalog.
            if state.lineage.founded == own.lineage.founded && state.decisions != own.decisions {
                self.missed
                    .merge(&state.decisions.hidden().missed_by(&latest));
            }
        }

        latest.merge(&self.missed);
        latest.revoked_agents(&self.clusterset)
    }
}
