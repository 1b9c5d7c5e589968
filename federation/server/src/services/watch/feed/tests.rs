use std::collections::BTreeSet;

use federation_model::command::Registration;
use federation_model::testing;
use federation_model::{
    Batch, Command, EndpointId, Export, ExportScope, FederationView, Generation, InstanceId,
    ServiceId, SessionNumber, UnixMillis,
};
use proptest::prelude::*;

use super::*;

const CAPACITY: usize = 600;

fn cluster(number: usize) -> ClusterId {
    format!("c{number}").parse().unwrap()
}

fn instance() -> InstanceId {
    "0".repeat(32).parse().unwrap()
}

fn service(number: usize) -> ServiceId {
    format!("demo/s{number:04}").parse().unwrap()
}

/// A catalog with its list of changes, as a server holds it.
struct Catalog {
    state: State,
    changes: ChangeLog,
    snapshots: SharedSnapshots,
    generation: u64,
}

impl Catalog {
    fn new(clusters: usize) -> Self {
        let state = State::default();
        let changes = ChangeLog::new(CAPACITY, Revision(0));
        let mut catalog = Self {
            state,
            changes,
            snapshots: SharedSnapshots::default(),
            generation: 0,
        };

        for number in 0..clusters {
            let id = cluster(number);
            catalog.apply(Command::RegisterCluster(Registration {
                instance: instance(),
                ..testing::registration(id.as_str(), 1)
            }));
        }

        catalog
    }

    fn apply(&mut self, command: Command) {
        let revision = Revision(self.state.revision().0 + 1);
        let batch = Batch {
            at: UnixMillis(1),
            commands: vec![command],
        };
        let applied = self.state.apply(revision, &batch);
        assert_eq!(applied.outcomes, [Ok(())]);
        self.changes.record(revision, batch.at, applied);
    }

    fn put(&mut self, exporter: usize, number: usize, scope: ExportScope) {
        self.generation += 1;

        // Each version adds one endpoint and removes another. Some have no list.
        let endpoints = (0..3).map(|age| {
            (
                EndpointId((self.generation + age) % 5),
                testing::listed_endpoint(&[]),
            )
        });

        let hosts = (0..12).filter(|host| *host != self.generation % 12);
        let export = Export {
            endpoints: hosts
                .map(|host| testing::endpoint(&format!("10.0.0.{host}")))
                .collect(),
            service: service(number),
            generation: Generation(self.generation),
            ports: Vec::new(),
            traffic_distribution: Some(self.generation.to_string()),
            scope,
            localities: Vec::new(),
            endpoint_list: (!self.generation.is_multiple_of(7)).then(|| endpoints.collect()),
            ..testing::export(cluster(exporter).as_str(), "demo/echo")
        };

        self.apply(Command::PutExport {
            instance: instance(),
            session: SessionNumber(0),
            export: Box::new(export),
        });
    }

    fn remove(&mut self, exporter: usize, number: usize) {
        let cluster = cluster(exporter);
        let service = service(number);
        let generation = Generation(self.generation);

        self.apply(Command::RemoveExport {
            cluster,
            instance: instance(),
            session: SessionNumber(0),
            service,
            generation,
        });
    }

    /// The view that a cluster must have.
    fn expected_view(&self, cluster_number: usize) -> FederationView {
        let mut view = FederationView {
            revision: self.state.revision(),
            ..FederationView::default()
        };

        view.incarnation = self.state.incarnation();
        self.state
            .snapshot_for(&cluster(cluster_number))
            .into_iter()
            .for_each(|item| view.upsert(item));
        view
    }
}

/// A watcher and the view that it builds from the events.
struct Watcher {
    number: usize,
    feed: Feed,
    pending: VecDeque<Event>,
    view: FederationView,
    snapshots: usize,
    /// Keys of all entries that it ever received.
    received_keys: BTreeSet<ItemKey>,
}

impl Watcher {
    fn new(number: usize) -> Self {
        Self {
            number,
            feed: Feed::new(cluster(number), None),
            pending: VecDeque::new(),
            view: FederationView::default(),
            snapshots: 0,
            received_keys: BTreeSet::new(),
        }
    }

    /// Reads the next events into `pending`. Returns whether the watcher has caught up.
    fn read(&mut self, catalog: &Catalog) -> bool {
        let Catalog {
            state,
            changes,
            snapshots,
            ..
        } = catalog;
        if self.feed.next_snapshot_page(snapshots, &mut self.pending) {
            return false;
        }

        self.feed
            .next_changes(state, changes, snapshots, &mut self.pending)
            == Next::CaughtUp(state.revision())
    }

    /// Applies the pending events. An event out of order panics.
    fn apply(&mut self) {
        for event in self.pending.drain(..) {
            match event {
                Event::SnapshotBegin => {
                    self.snapshots += 1;
                    self.view = FederationView::default();
                }
                Event::Upsert(item) => {
                    self.received_keys.insert(item.key());
                    self.view.upsert(item);
                }
                Event::Patch(change) => match change.to_patch() {
                    Some(patch) => assert!(self.view.patch(&patch)),
                    None => self.view.upsert(Item::Export(change.export)),
                },
                Event::Remove(key) => {
                    self.view.remove(&key);
                    self.received_keys.insert(key);
                }
                Event::SnapshotEnd(revision, incarnation) => {
                    self.view.revision = revision;
                    self.view.incarnation = incarnation;
                }
                Event::Progress(revision) => self.view.revision = revision,
            }
        }
    }

    fn catch_up(&mut self, catalog: &Catalog) {
        while !self.read(catalog) {
            assert!(self.pending.len() <= PAGE + 2);
            self.apply();
        }
        self.apply();
        self.view.revision = catalog.state.revision();
    }
}

#[derive(Debug, Clone)]
enum Step {
    Put(usize, usize, ExportScope),
    Remove(usize, usize),
    Read(usize),
    CatchUp(usize),
}

fn steps() -> impl Strategy<Value = Vec<Step>> {
    let scope = prop_oneof![
        Just(ExportScope::All),
        proptest::collection::btree_set((0..3usize).prop_map(cluster), 0..3)
            .prop_map(ExportScope::Clusters),
    ];

    let step = prop_oneof![
        6 => (0..3usize, 0..5usize, scope).prop_map(|(exporter, service, scope)| Step::Put(exporter, service, scope)),
        2 => (0..3usize, 0..5usize).prop_map(|(exporter, service)| Step::Remove(exporter, service)),
        3 => (0..3usize).prop_map(Step::Read),
        1 => (0..3usize).prop_map(Step::CatchUp),
    ];
    proptest::collection::vec(step, 0..80)
}

proptest! {
    /// Watchers may read at any time and as far as they like. Once caught up, each sees exactly
    /// what its cluster may see, and it never received an entry that was never visible to it.
    #[test]
    fn watchers_receive_exactly_what_is_visible_to_them(steps in steps()) {
        let mut catalog = Catalog::new(3);
        let mut watchers: Vec<Watcher> = (0..3).map(Watcher::new).collect();
        let mut visible: Vec<BTreeSet<ItemKey>> = vec![BTreeSet::new(); 3];
        for step in steps.into_iter().chain((0..3).map(Step::CatchUp)) {
            match step {
                Step::Put(exporter, service, scope) => catalog.put(exporter, service, scope),
                Step::Remove(exporter, service) => catalog.remove(exporter, service),
                Step::Read(number) => {
                    watchers[number].read(&catalog);
                    watchers[number].apply();
                }
                Step::CatchUp(number) => {
                    watchers[number].catch_up(&catalog);
                    prop_assert_eq!(&watchers[number].view, &catalog.expected_view(number));
                }
            }
            for (number, visible) in visible.iter_mut().enumerate() {
                visible.extend(catalog.state.snapshot_for(&cluster(number)).iter().map(Item::key));
            }
        }
        for watcher in &watchers {
            prop_assert!(watcher.received_keys.is_subset(&visible[watcher.number]));
            prop_assert_eq!(watcher.snapshots, 1);
        }
    }
}

#[test]
fn hidden_changes_send_nothing() {
    let mut catalog = Catalog::new(3);
    let mut watcher = Watcher::new(2);
    watcher.catch_up(&catalog);

    let hidden = ExportScope::Clusters([cluster(1)].into());
    catalog.put(0, 1, hidden.clone());
    catalog.put(0, 1, hidden);
    catalog.put(0, 1, ExportScope::Clusters(BTreeSet::new()));
    catalog.remove(0, 1);
    assert!(watcher.read(&catalog));
    assert!(watcher.pending.is_empty());
}

#[test]
fn slow_watcher_receives_repeated_changes_as_one() {
    let mut catalog = Catalog::new(2);
    catalog.put(0, 1, ExportScope::All);
    let mut watcher = Watcher::new(1);
    watcher.catch_up(&catalog);

    for _ in 0..CAPACITY * 2 {
        catalog.put(0, 1, ExportScope::All);
    }

    assert!(watcher.read(&catalog));
    assert_eq!(watcher.pending.len(), 2, "{:?}", watcher.pending);

    watcher.catch_up(&catalog);
    assert_eq!(
        (watcher.snapshots, watcher.view),
        (1, catalog.expected_view(1))
    );
}

#[test]
fn watcher_receives_only_the_changed_endpoints() {
    let mut catalog = Catalog::new(2);
    catalog.put(0, 1, ExportScope::All);
    let mut watcher = Watcher::new(1);
    watcher.catch_up(&catalog);
    catalog.put(0, 1, ExportScope::All);
    watcher.read(&catalog);

    let Some(Event::Patch(change)) = watcher.pending.front() else {
        panic!("{:?}", watcher.pending)
    };
    let patch = change.to_patch().unwrap();

    let listed = patch
        .export
        .endpoint_list
        .iter()
        .flat_map(|list| list.endpoints().keys());

    assert_eq!(
        (listed.collect(), &patch.removed),
        (vec![&EndpointId(4)], &[EndpointId(1)].into())
    );
}

#[test]
fn watcher_behind_the_change_list_gets_a_new_snapshot() {
    let mut catalog = Catalog::new(2);
    let mut watcher = Watcher::new(1);
    watcher.catch_up(&catalog);
    for number in 0..CAPACITY {
        catalog.put(0, number, ExportScope::All);
    }

    watcher.catch_up(&catalog);
    assert_eq!(
        (watcher.snapshots, watcher.view),
        (2, catalog.expected_view(1))
    );
}

/// 250 watchers stop in the middle of a snapshot while the whole catalog changes repeatedly.
#[test]
fn slow_watchers_share_two_snapshots() {
    const SERVICES: usize = 280;

    let mut catalog = Catalog::new(2);
    for number in 0..SERVICES {
        catalog.put(0, number, ExportScope::All);
    }

    let mut watchers: Vec<Watcher> = Vec::new();
    for round in 0..250 {
        let mut watcher = Watcher::new(1);
        watcher.read(&catalog);
        watcher.read(&catalog);
        watchers.push(watcher);

        if round % 10 == 0 {
            for number in 0..SERVICES {
                catalog.put(0, number, ExportScope::All);
            }
        }
    }

    assert!(catalog.snapshots.count() <= SharedSnapshots::MAX);
    assert!(
        watchers
            .iter()
            .all(|watcher| watcher.pending.len() <= PAGE + 2)
    );

    for watcher in &mut watchers {
        watcher.apply();
        watcher.catch_up(&catalog);
        assert_eq!(watcher.view, catalog.expected_view(1));
    }

    assert_eq!(catalog.snapshots.count(), 0);
}
