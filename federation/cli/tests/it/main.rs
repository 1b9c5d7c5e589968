//! Integration tests of the `isthmus` command line.

#![allow(clippy::unwrap_used, reason = "a failed conversion is a failed test")]

mod authz;
mod causes;
mod cluster_domain;
mod deletion;
mod drain_progress;
mod drains;
mod explain_gateway;
mod explain_pod;
mod fake_cluster;
mod gitops;
mod global_dns;
mod history;
mod migrate;
mod pages;
mod paths;
mod plain_text;
mod reports;
mod sample;
mod snapshot;
mod spill_over;
mod top;
mod upgrade;
