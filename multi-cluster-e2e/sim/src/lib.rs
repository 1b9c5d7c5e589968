//! Simulates the servers, disks, network and agents of a federation on one thread with virtual
//! time. A seed determines the whole run, so that every failure can be repeated.
//!
//! The simulation runs the real code of the state machine (`federation-model`), consensus and
//! storage (`federation-raft`), the servers' services (`federation-server`) and the agents' client
//! (`federation-client`), with gRPC between agents and servers. It replaces the storage engine, the
//! network, the clocks and random numbers. It does not include sled, TLS handshakes or the gRPC
//! transport between servers.
//!
//! Reading order:
//! - [`plan`] derives a run from a seed, and [`run`] executes it on a [`simulation`].
//! - [`faults`], [`members`] and [`workload`] act on the simulation; [`oracle`] checks the
//!   [`invariants`].
//! - [`disaster`] ends some runs with a loss of the servers' data.
//! - [`environment`] has the disks, the network and the servers, [`agent`] and [`certificates`] the
//!   clients.
//! - [`determinism`] and [`random`] make a run repeatable.
//! - [`defects`] can be planted to prove that the simulation finds them.
//!
//! Tests: `tests/it/` runs seeds, compares repeated runs and plants every defect. `make sim` runs
//! more seeds.

pub mod agent;
pub mod certificates;
pub mod defects;
pub mod determinism;
pub mod disaster;
pub mod environment;
pub mod faults;
pub mod invariants;
pub mod members;
pub mod oracle;
pub mod plan;
pub mod random;
pub mod run;
pub mod simulation;
pub mod trace;
pub mod workload;
