//! Integration tests of the `isthmus` command line.

#![allow(clippy::unwrap_used, reason = "a failed conversion is a failed test")]

mod authz;
mod cluster_domain;
mod explain_gateway;
mod explain_pod;
mod fake_cluster;
mod migrate;
mod pages;
mod paths;
mod plain_text;
mod reports;
mod sample;
mod snapshot;
mod top;
mod upgrade;
