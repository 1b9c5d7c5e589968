//! Property of publish sessions: late and repeated commands have no effect. The state always equals
//! the one after every command arrived once and in order.

use std::collections::BTreeMap;

use federation_model::bundle::CaCertificate;
use federation_model::command::Registration;
use federation_model::testing::instance;
use federation_model::*;
use proptest::collection::vec;
use proptest::prelude::*;
use proptest::sample::Index;

/// A command of an agent.
#[derive(Debug, Clone)]
enum Change {
    Put(u8),
    Remove(u8),
    Bundle,
    /// Registers again with another region.
    Register,
}

/// A publish stream.
#[derive(Debug, Clone)]
struct Stream {
    /// The agent, 1 or 2.
    agent: u8,
    changes: Vec<Change>,
    /// Number of commands that arrive before the next stream opens. Of the last stream, all arrive.
    arrive: Index,
}

fn stream() -> impl Strategy<Value = Stream> {
    let change = prop_oneof![
        4 => (0..3u8).prop_map(Change::Put),
        2 => (0..3u8).prop_map(Change::Remove),
        1 => Just(Change::Bundle),
        1 => Just(Change::Register),
    ];

    (1..3u8, vec(change, 0..8), any::<Index>()).prop_map(|(agent, changes, arrive)| Stream {
        agent,
        changes,
        arrive,
    })
}

fn cluster() -> ClusterId {
    "east".parse().unwrap()
}

/// A headless export with its generation in a label.
fn export(service: u8, generation: Generation) -> Export {
    Export {
        generation,
        kind: ExportKind::Headless,
        labels: BTreeMap::from([("generation".to_owned(), generation.to_string())]),
        ..testing::export("east", &format!("demo/s{service}"))
    }
}

/// The commands of a stream; the first one opens it. All streams use one `counter` for generations,
/// like an agent that continues after the generations in the catalog.
fn commands(number: u64, stream: &Stream, counter: &mut u64) -> Vec<Command> {
    let session = SessionNumber(number);
    let open = |registration_seq: u64, region: Option<String>| Command::OpenSession {
        session,
        registration_seq,
        stream: StreamId(1_000 + number),
        registration: Registration {
            region: region.map(|region| region.parse().unwrap()),
            ..testing::registration("east", stream.agent)
        },
    };

    let mut commands = vec![open(0, None)];

    for change in &stream.changes {
        *counter += 1;

        let generation = Generation(*counter);

        let instance = instance(stream.agent);
        commands.push(match change {
            Change::Put(service) => Command::PutExport {
                instance,
                session,
                export: Box::new(export(*service, generation)),
            },
            Change::Remove(service) => {
                let service = format!("demo/s{service}").parse().unwrap();
                Command::RemoveExport {
                    cluster: cluster(),
                    instance,
                    session,
                    service,
                    generation,
                }
            }
            Change::Bundle => {
                let authorities = vec![CaCertificate(counter.to_be_bytes().to_vec())];
                let trust_domain = "east.lab".parse().unwrap();
                let bundle = Bundle::new(trust_domain, authorities, *counter, 1);

                Command::PutBundle {
                    cluster: cluster(),
                    instance,
                    session,
                    bundle,
                }
            }
            Change::Register => open(*counter, Some(format!("r{counter}"))),
        });
    }

    commands
}

/// A state that applies one command per log entry.
#[derive(Default)]
struct Machine {
    state: State,
    now: u64,
}

impl Machine {
    fn apply(&mut self, command: Command) -> Result<(), Rejection> {
        let revision = Revision(self.state.revision().0 + 1);
        let batch = Batch {
            at: UnixMillis(self.now),
            commands: vec![command],
        };
        let outcome = self.state.apply(revision, &batch).outcomes.remove(0);
        assert_eq!(self.state.violations(), Vec::<String>::new());
        outcome
    }

    /// The data of the cluster that watchers see, without its lease.
    fn content(&self) -> (Vec<Export>, Vec<Bundle>, Option<Region>) {
        let region = self
            .state
            .cluster(&cluster())
            .and_then(|cluster| cluster.region.clone());
        let exports = self.state.exports().cloned().map(|e| Export {
            first_seen: UnixMillis(0),
            ..e
        });
        (exports.collect(), self.state.bundles().collect(), region)
    }
}

proptest! {
    #[test]
    fn late_and_repeated_commands_have_no_effect(
        streams in vec(stream(), 1..5),
        noise in vec((any::<Index>(), any::<bool>()), 0..60),
    ) {
        let mut clean = Machine::default();
        let mut noisy = Machine::default();
        let mut noise = noise.into_iter();
        let mut counter = 0;
        // Commands that may arrive at any later time, again or for the first time.
        let mut proposed: Vec<Command> = Vec::new();
        let mut late: Vec<Command> = Vec::new();
        for (number, stream) in (1..).zip(&streams) {
            let commands = commands(number, stream, &mut counter);
            let last = number == streams.len() as u64;
            let arrive = if last { commands.len() } else { 1 + stream.arrive.index(commands.len()) };
            for (at, command) in commands.iter().take(arrive).enumerate() {
                while let Some((which, true)) = noise.next() {
                    if !proposed.is_empty() {
                        let _ = noisy.apply(proposed[which.index(proposed.len())].clone());
                    }
                }
                for machine in [&mut clean, &mut noisy] {
                    if at == 0 {
                        // Expire the lease, because another agent would have to wait for it.
                        machine.now += 100_000;
                        prop_assert_eq!(machine.apply(Command::ExpireLeases), Ok(()));
                    }
                    prop_assert_eq!(machine.apply(command.clone()), Ok(()));
                }
                proposed.push(command.clone());
                // The remaining commands of the previous stream may now arrive late.
                proposed.append(&mut late);
            }
            late.extend(commands.into_iter().skip(arrive));
            let renewal = Command::RenewLease { cluster: cluster(), instance: instance(stream.agent) };
            proposed.push(renewal);
        }
        for (which, _) in noise {
            let _ = noisy.apply(proposed[which.index(proposed.len())].clone());
        }
        prop_assert_eq!(noisy.content(), clean.content());
    }
}
