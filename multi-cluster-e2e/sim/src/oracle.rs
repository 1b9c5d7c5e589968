//! Records what servers apply, what they acknowledge and what agents see. Each event is checked at
//! once against the properties in `invariants/`.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use federation_model::state::{Applied, Outcome};
use federation_model::{
    Batch, ClusterId, ExportScope, FederationView, Generation, Revision, ServiceId, State, Vip,
};
use federation_raft::dependencies::ApplyHooks;
use tokio::sync::watch;

use crate::defects::Defect;
use crate::invariants::{
    Property, Violation, acknowledged, catalog, fencing, one_history, one_log, revisions, scope,
    views, vips,
};
use crate::trace::Trace;

/// An entry of the replicated log.
#[derive(Debug, Clone)]
pub struct Entry {
    /// The server that applied it first.
    pub server: u64,
    /// The commands. `None` for Raft's own entries.
    pub batch: Option<Batch>,
    /// One outcome per command.
    pub outcomes: Vec<Outcome>,
    /// The state after the entry.
    pub state: Arc<State>,
}

/// The events that the properties refer to.
#[derive(Debug)]
pub struct History {
    /// The log by revision.
    pub log: BTreeMap<u64, Entry>,
    /// The last applied revision, by server and start.
    pub applied: BTreeMap<(u64, u64), u64>,
    /// Every VIP ever assigned.
    pub vips: BTreeMap<ServiceId, Vip>,
    /// Each term with its leaders. openraft can elect a second leader in a term; the first one then
    /// steps down.
    pub leaders: BTreeSet<(u64, u64)>,
    /// The revision of the last view, by agent.
    pub seen: BTreeMap<String, u64>,
    /// The scope of each export, by service, cluster and version.
    pub scopes: BTreeMap<(ServiceId, ClusterId, u64), ExportScope>,
    /// Acknowledged revisions, with a description of the change.
    pub acknowledged: BTreeMap<u64, String>,
    /// Number of views that agents received.
    pub views: u64,
    /// Set once the servers have lost data.
    pub fork: Option<one_history::Fork>,
    /// All events in order.
    pub trace: Trace,
}

/// Records and checks events. Clones share the history.
#[derive(Clone)]
pub struct Oracle {
    history: Arc<Mutex<History>>,
    violation: watch::Sender<Option<Violation>>,
}

impl Oracle {
    /// Creates an oracle with an empty history.
    #[must_use]
    pub fn new(trace: Trace) -> Self {
        let history = History {
            log: BTreeMap::new(),
            applied: BTreeMap::new(),
            vips: BTreeMap::new(),
            leaders: BTreeSet::new(),
            seen: BTreeMap::new(),
            scopes: BTreeMap::new(),
            acknowledged: BTreeMap::new(),
            views: 0,
            fork: None,
            trace,
        };

        Self {
            history: Arc::new(Mutex::new(history)),
            violation: watch::Sender::new(None),
        }
    }

    /// The history so far.
    pub fn history(&self) -> MutexGuard<'_, History> {
        self.history.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Records an event that no property refers to.
    pub fn note(&self, event: impl AsRef<str>) {
        self.history().trace.note(event);
    }

    /// Waits for the first violation. Later ones are usually consequences.
    pub async fn violation(&self) -> Violation {
        let mut violation = self.violation.subscribe();
        match violation.wait_for(Option::is_some).await.as_deref() {
            Ok(Some(violation)) => violation.clone(),
            _ => std::future::pending().await,
        }
    }

    /// Records a violation.
    pub fn report(&self, violation: Violation) {
        self.note(format!("VIOLATION {violation}"));
        self.violation.send_if_modified(|first| {
            let unset = first.is_none();
            if unset {
                *first = Some(violation);
            }
            unset
        });
    }

    fn check(&self, result: Result<(), Violation>) {
        if let Err(violation) = result
            && (violation.property == Property::OneHistory || self.history().fork.is_none())
        {
            self.report(violation);
        }
    }

    /// Hooks for the state machine of `server`. `start` counts its starts.
    #[must_use]
    pub fn hooks(&self, server: u64, start: u64, defect: Option<Defect>) -> Arc<dyn ApplyHooks> {
        Arc::new(ServerHooks {
            oracle: self.clone(),
            server,
            start,
            defect,
        })
    }

    /// Records that `server` leads in `term`.
    pub fn leads(&self, server: u64, term: u64) {
        let mut history = self.history();
        if history.leaders.insert((term, server)) {
            history
                .trace
                .note(format!("server {server} leads in term {term}"));
        }
    }

    /// Records that `cluster` received the acknowledgement for this generation of its export.
    pub fn export_acknowledged(
        &self,
        cluster: &ClusterId,
        service: &ServiceId,
        generation: Generation,
        revision: Revision,
    ) {
        let result = {
            let mut history = self.history();
            history.trace.note(format!(
                "{cluster}: export of {service} acknowledged at {revision}"
            ));
            acknowledged::export(&mut history, cluster, service, generation, revision)
        };
        self.check(result);
    }

    /// Records that an operator received the acknowledgement for a token.
    pub fn token_acknowledged(&self, hash: federation_model::TokenHash, revision: Revision) {
        let result = {
            let mut history = self.history();
            history
                .trace
                .note(format!("operator: token acknowledged at {revision}"));
            acknowledged::token(&mut history, hash, revision)
        };
        self.check(result);
    }

    /// Records that `agent`, which belongs to `cluster`, received a view.
    pub fn viewed(&self, agent: &str, cluster: &ClusterId, view: &FederationView) {
        let result = {
            let mut history = self.history();
            history.views += 1;
            history
                .trace
                .note(format!("{agent} sees revision {}", view.revision));
            match &history.fork {
                Some(fork) => one_history::view(fork, agent, view),
                None => revisions::view(&mut history, agent, view)
                    .and_then(|()| scope::view(&history, agent, cluster, view))
                    .and_then(|()| views::view(&history, agent, cluster, view)),
            }
        };

        self.check(result);
    }
}

impl fmt::Debug for Oracle {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Oracle").finish_non_exhaustive()
    }
}

#[derive(Debug)]
struct ServerHooks {
    oracle: Oracle,
    server: u64,
    start: u64,
    defect: Option<Defect>,
}

impl ApplyHooks for ServerHooks {
    fn apply(&self, state: &mut State, revision: Revision, batch: &Batch) -> Applied {
        match self.defect {
            Some(defect) => defect.apply(state, revision, batch),
            None => state.apply(revision, batch),
        }
    }

    fn applied(
        &self,
        revision: Revision,
        batch: Option<&Batch>,
        outcomes: &[Outcome],
        state: &State,
    ) {
        let result = {
            let history = &mut *self.oracle.history();
            history
                .trace
                .note(format!("server {} applies {revision}", self.server));

            revisions::applied(history, self.server, self.start, revision).and_then(|()| {
                if one_log::is_known(history, self.server, revision, batch, outcomes, state)? {
                    return Ok(());
                }

                let before = history
                    .log
                    .last_key_value()
                    .map(|(_, entry)| Arc::clone(&entry.state));
                let state = Arc::new(state.clone());
                let batch = batch.cloned();

                let entry = Entry {
                    server: self.server,
                    batch,
                    outcomes: outcomes.to_vec(),
                    state: Arc::clone(&state),
                };

                let allowed = fencing::entry(before.as_deref(), revision, &entry);
                history.log.insert(revision.0, entry);
                allowed
                    .and_then(|()| vips::state(history, &state))
                    .and_then(|()| catalog::state(&state))
            })
        };

        self.oracle.check(result);
    }

    fn replaced(&self, state: &State) {
        let result = {
            let history = &mut *self.oracle.history();
            history.trace.note(format!(
                "server {} installs the snapshot of {}",
                self.server,
                state.revision()
            ));
            revisions::applied(history, self.server, self.start, state.revision())
                .and_then(|()| one_log::snapshot(history, self.server, state))
        };

        self.oracle.check(result);
    }
}
