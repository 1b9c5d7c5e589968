//! The admission webhooks: one adds sidecars to new pods, and one validates resources.
//!
//! Reading order: [`review`], [`validation`] and `label_preview` (request to response; pure) →
//! [`certificate`] → [`registration`] → [`server`] → `webhooks` and `sidecars` (the tasks).

mod body_budget;
pub mod certificate;
mod connections;
mod label_preview;
pub mod registration;
pub mod review;
pub mod server;
pub(crate) mod sidecars;
pub mod validation;
pub(crate) mod webhooks;
