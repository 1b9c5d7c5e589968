//! Tests of single commands. Sequences of commands are tested in `tests/it`.

mod assigned_domains;
mod audit;
mod claims;
mod clock;
mod cluster_grants;
mod declarations;
mod declared_credentials;
mod drains;
mod exports;
mod hidden_drains;
mod leases;
mod owners;
mod relationships;
mod rotation;
mod sessions;
mod tokens;
mod trust;
mod vips;
mod visibility;

use super::*;
use crate::cluster::LEASE_MILLIS;
use crate::command::{Batch, Command, Registration};
use crate::export::{Export, ExportKind, ExportScope, MtlsMode};
use crate::ids::{Generation, SessionNumber, StreamId, UnixMillis};
use crate::item::{Item, ItemKey};
use crate::rejection::Rejection;
use crate::testing::{self, instance, registration};

fn cluster(name: &str) -> ClusterId {
    name.parse().unwrap()
}

fn service(name: &str) -> ServiceId {
    format!("demo/{name}").parse().unwrap()
}

fn domain(name: &str) -> TrustDomain {
    name.parse().unwrap()
}

/// A state with a clock. Each command is a log entry.
#[derive(Debug, Default)]
struct Machine {
    state: State,
    now: u64,
}

impl Machine {
    /// Registers clusters at time 0, each with agent 1.
    fn with_clusters(names: &[&str]) -> Self {
        let mut machine = Self::default();
        for name in names {
            machine.accept(register(name, 1));
        }
        machine
    }

    fn apply(&mut self, command: Command) -> Applied {
        let revision = Revision(self.state.revision().0 + 1);
        let applied = self.state.apply(
            revision,
            &Batch {
                at: UnixMillis(self.now),
                commands: vec![command],
            },
        );

        assert_eq!(self.state.revision(), revision);
        assert_eq!(self.state.violations(), Vec::<String>::new());
        assert_eq!(applied.outcomes.len(), 1);

        applied
    }

    /// Applies a command that must be accepted, and returns the changed keys.
    fn accept(&mut self, command: Command) -> Vec<ItemKey> {
        let applied = self.apply(command);
        assert_eq!(applied.outcomes, [Ok(())]);
        applied.changed
    }

    /// Applies a command that must be rejected and may change only the revision.
    fn reject(&mut self, command: Command) -> Rejection {
        let before = self.state.clone();
        let applied = self.apply(command);
        assert_eq!(applied.changed, []);
        assert_eq!(
            State {
                revision: self.state.revision(),
                now: self.state.now(),
                ..before
            },
            self.state
        );

        applied
            .outcomes
            .into_iter()
            .next()
            .and_then(Result::err)
            .expect("the command was not rejected")
    }

    fn put(&mut self, export: Export) -> Vec<ItemKey> {
        self.accept(put(1, export))
    }
}

fn register(name: &str, agent: u8) -> Command {
    Command::RegisterCluster(registration(name, agent))
}

fn renew(name: &str, agent: u8) -> Command {
    Command::RenewLease {
        cluster: cluster(name),
        instance: instance(agent),
    }
}

fn export(cluster: &str, service: &str, generation: u64) -> Export {
    Export {
        generation: Generation(generation),
        ..testing::export(cluster, &format!("demo/{service}"))
    }
}

fn put(agent: u8, export: Export) -> Command {
    put_in(0, agent, export)
}

fn put_in(session: u64, agent: u8, export: Export) -> Command {
    let session = SessionNumber(session);
    Command::PutExport {
        instance: instance(agent),
        session,
        export: Box::new(export),
    }
}

fn remove(cluster_name: &str, service_name: &str, generation: u64) -> Command {
    remove_in(0, cluster_name, service_name, generation)
}

fn remove_in(session: u64, cluster_name: &str, service_name: &str, generation: u64) -> Command {
    Command::RemoveExport {
        session: SessionNumber(session),
        cluster: cluster(cluster_name),
        instance: instance(1),
        service: service(service_name),
        generation: Generation(generation),
    }
}

fn put_bundle_in(session: u64, from: &str, bundle: Bundle) -> Command {
    let session = SessionNumber(session);
    Command::PutBundle {
        cluster: cluster(from),
        instance: instance(1),
        session,
        bundle,
    }
}

/// Opens a session.
fn open(name: &str, agent: u8, session: u64, stream: u64) -> Command {
    let session = SessionNumber(session);
    let stream = StreamId(stream);
    Command::OpenSession {
        session,
        stream,
        registration_seq: 0,
        registration: registration(name, agent),
    }
}

fn only(names: &[&str]) -> ExportScope {
    ExportScope::Clusters(names.iter().map(|name| cluster(name)).collect())
}

#[test]
fn first_batch_sets_the_incarnation() {
    let mut state = State::default();
    state.skip_to(Revision(3));
    assert_eq!(state.incarnation(), Incarnation(0));

    for (revision, at) in [(4, 70), (5, 80)] {
        let batch = Batch {
            at: UnixMillis(at),
            commands: vec![register("east", 1)],
        };
        state.apply(Revision(revision), &batch);
        assert_eq!(state.incarnation(), Incarnation(70));
    }
}

#[test]
fn old_state_keeps_incarnation_zero() {
    let mut machine = Machine {
        now: 5,
        ..Machine::default()
    };
    machine.accept(register("east", 1));
    assert_eq!(machine.state.incarnation(), Incarnation(5));

    let mut old = serde_json::to_value(&machine.state).unwrap();
    old.as_object_mut().unwrap().remove("incarnation");
    machine.state = serde_json::from_value(old).unwrap();
    machine.now = 90;
    machine.put(export("east", "echo", 1));
    assert_eq!(machine.state.incarnation(), Incarnation(0));
}
