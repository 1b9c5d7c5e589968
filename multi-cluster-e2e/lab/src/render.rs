//! Renders the files that a lab needs before it starts: configuration of the daemons and of
//! Prometheus, and the clusters' manifests.

pub mod agent;
pub mod gateway;
pub mod manifests;
pub mod prometheus;
pub mod server;

#[cfg(test)]
mod tests;
