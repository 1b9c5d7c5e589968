//! Integration tests of the lab's crate. Tests with all processes are in
//! `multi-cluster-e2e/scenarios`.

mod chart;
