//! Tests real federation servers under load: it kills, freezes, partitions and slows them down at
//! random while clients publish and watch, records everything that the clients receive, and checks
//! the record.
//!
//! It must not check the record itself (that is `multi-cluster-e2e/history`), read the servers'
//! internal state, or leave a process or file behind.
//!
//! Reading order: [`fault`] (which faults a seed gives; pure) → [`network`] (the proxies between
//! servers and clients) → [`servers`] → [`recorder`] and [`clients`] → [`federation`] (all of them
//! together) → [`round`] → [`outcome`].
//!
//! The fault schedule is tested beside its module; whole rounds run in
//! `multi-cluster-e2e/scenarios/tests/it/scenarios/random_faults.rs`.

pub mod clients;
pub mod fault;
pub mod federation;
pub mod network;
pub mod outcome;
pub mod recorder;
pub mod round;
pub mod servers;
