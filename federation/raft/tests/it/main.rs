//! Runs groups of servers in one process, over real mTLS on free ports.
#![allow(
    clippy::unwrap_used,
    clippy::indexing_slicing,
    reason = "a failed test may panic"
)]

mod disk_space;
mod geo_failover;
mod harness;
mod members;
mod real_disks;
mod replication;
mod slow_link;
