//! `isthmus-server`: serves agents and operators over gRPC, checks their certificates and
//! permissions, and holds the clusterset CA. `federation-raft` replicates the state.
//!
//! Rules: the identity of a caller comes from its certificate, never from a message. A cluster
//! writes only what it owns and reads only what it may import. Lasting state belongs in the
//! replicated catalog.
//!
//! Reading order: [`config`] → [`trust`] (clusterset CA, server certificate) → [`authz`] and
//! [`revocation`] → [`app`] (start and run) → [`services`] → [`health`], [`history`] and
//! [`request_counts`] → [`bundle_endpoint`], [`federated_bundles`] and [`dashboard`], which use
//! [`https`]. [`limits`], [`expiry`] and [`metrics`] serve all of them.
//!
//! Tests: unit tests beside the modules; `tests/it` runs three servers over TLS.

pub mod app;
mod audit_log;
pub mod authz;
pub mod bundle_endpoint;
mod clock;
mod command_set;
pub mod config;
pub mod dashboard;
mod declaration;
pub mod expiry;
pub mod federated_bundles;
pub mod health;
pub mod history;
pub mod https;
pub mod limits;
pub mod metrics;
pub mod request_counts;
pub mod revocation;
mod rotation_deadlines;
pub mod services;
pub mod trust;
mod unused_vips;

pub use app::{App, Listeners};
pub use config::Config;

/// Runs a server with the arguments of the process.
pub fn run(daemon: federation_kit::daemon::Daemon) -> std::process::ExitCode {
    daemon.run(Config::load, async |config, process| {
        let listeners = Listeners::bind(&config, process).await?;
        let app = App::build(config, listeners, process).await?;
        process.tasks.spawn(
            "audit log",
            audit_log::follow(app.node(), process.drain.clone()),
        );
        app.run(process);
        Ok(())
    })
}
