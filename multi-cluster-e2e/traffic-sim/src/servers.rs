//! The real state machine, with fake streams: a watch and a publication complete at once.
//! `isthmus-sim` tests Raft and the real streams.

use std::collections::BTreeMap;
use std::sync::Arc;

use anyhow::Context;
use federation_model::command::COMMAND_SET;
use federation_model::state::Remains;
use federation_model::testing::parse;
use federation_model::view::ClusterRecord;
use federation_model::{
    Backup, Batch, ClusterId, Command, Export, FederationView, Generation, Revision, SessionNumber,
    SignedOperatorState, State, StreamId, UnixMillis,
};

use crate::agent::Agent;

#[derive(Debug, Default)]
pub(crate) struct Servers {
    pub(crate) state: State,
    pub(crate) backup: State,
    /// What each agent has sent on its present stream.
    published: BTreeMap<ClusterId, Arc<ClusterRecord>>,
    /// Increases with each batch, also across restores.
    batches: u64,
}

impl Servers {
    /// Returns whether all commands were accepted. Each batch takes a millisecond.
    pub(crate) fn commit(&mut self, commands: Vec<Command>, now: UnixMillis) -> bool {
        self.batches += 1;
        let revision = Revision(self.state.revision().0 + 1);
        let batch = Batch {
            at: now.max(self.state.now().plus(1)),
            commands,
        };

        self.state
            .apply(revision, &batch)
            .outcomes
            .iter()
            .all(Result::is_ok)
    }

    /// What a leader does without a request.
    pub(crate) fn maintain(&mut self, connected: impl Iterator<Item = ClusterId>, now: UnixMillis) {
        let mut commands = vec![Command::RaiseCommandSet { to: COMMAND_SET }];
        commands.extend(connected.map(|cluster| Command::RenewLease {
            cluster,
            instance: federation_model::testing::instance(1),
        }));
        commands.push(Command::ExpireLeases);

        self.commit(commands, now);
    }

    /// Gives the agent the present catalog. After a restore, it first returns what it has stored.
    pub(crate) fn watch(
        &mut self,
        cluster: &ClusterId,
        agent: &mut Agent,
        now: UnixMillis,
    ) -> anyhow::Result<()> {
        if agent.catalog.incarnation != self.state.incarnation()
            && let Some(saved) = &agent.operator_state
        {
            let vips = agent.catalog.vips.iter();
            let merge = Command::MergeSavedState {
                cluster: cluster.clone(),
                decisions: self.state.unknown_decisions(&saved.decisions),
                vips: vips.map(|(id, vip)| (id.clone(), *vip)).collect(),
            };
            self.commit(vec![merge], now);
        }

        let mut view = FederationView {
            revision: self.state.revision(),
            incarnation: self.state.incarnation(),
            operator_state: agent.catalog.operator_state.clone(),
            ..FederationView::default()
        };
        for item in self.state.snapshot_for(cluster) {
            view.upsert(item);
        }
        view.keep_unpublished(&agent.catalog);

        let state = self
            .state
            .operator_state(Vec::new(), [0; 32])
            .context("no operator state")?;
        if agent.operator_state.as_deref() != Some(&state) {
            view.operator_state = Some(Arc::new(SignedOperatorState {
                payload: state.to_bytes()?,
                chain: Vec::new(),
                signature: Vec::new(),
            }));
            agent.operator_state = Some(state.into());
        }

        agent.catalog = view.into();
        Ok(())
    }

    /// Publishes `record` if it has changed, or if the catalog lacks a granted export.
    pub(crate) fn publish(&mut self, record: &Arc<ClusterRecord>, now: UnixMillis) {
        let cluster = &record.registration.cluster;
        let grant = self.state.grant_of(cluster);
        let is_complete = record
            .exports
            .keys()
            .all(|id| !grant.allows(&id.namespace) || self.state.export(id, cluster).is_some());
        if is_complete && self.published.get(cluster) == Some(record) {
            return;
        }

        let instance = &record.registration.instance;
        let generation = Generation(self.batches);
        let session = SessionNumber(self.state.session_number(cluster).0 + 1);
        let mut commands = vec![Command::OpenSession {
            session,
            stream: StreamId(0),
            registration_seq: 0,
            registration: record.registration.clone(),
        }];

        for export in record.exports.values() {
            let export = Box::new(Export {
                generation,
                ..Export::clone(export)
            });
            commands.push(Command::PutExport {
                instance: instance.clone(),
                session,
                export,
            });
        }
        for export in self.state.exports() {
            if export.cluster == *cluster && !record.exports.contains_key(&export.service) {
                commands.push(Command::RemoveExport {
                    cluster: cluster.clone(),
                    instance: instance.clone(),
                    session,
                    service: export.service.clone(),
                    generation,
                });
            }
        }
        commands.push(Command::ConfirmPublished {
            cluster: cluster.clone(),
            session,
        });

        self.commit(commands, now);
        self.published.insert(cluster.clone(), Arc::clone(record));
    }

    pub(crate) fn restore(&mut self, state: State) {
        let taken_at = state.now();
        self.state = Backup::of(state, parse("lab"), taken_at, String::new()).into_restored();
        self.published.clear();
    }

    /// Rebuilds the catalog from one agent.
    pub(crate) fn recover(&mut self, survivor: &Agent, now: UnixMillis) -> anyhow::Result<()> {
        let saved = survivor
            .operator_state
            .as_deref()
            .context("no operator state")?;

        self.restore(State::rebuild(Remains {
            backup: None,
            newest: saved,
            copies: std::slice::from_ref(saved),
            trusted_view: &survivor.catalog,
            other_views: &[],
            overrides: BTreeMap::new(),
            now,
        }));
        Ok(())
    }
}
