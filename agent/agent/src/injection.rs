//! The admission webhooks: one adds sidecars to new pods, and one validates resources.
//!
//! Reading order: [`review`] and [`validation`] (request to response; pure) → [`certificate`] → [`server`].

pub mod certificate;
pub mod review;
pub mod server;
pub mod validation;

pub use server::InjectionServer;
