//! Conversions between messages and `federation-model`, one type per file.
//!
//! `TryFrom` a message checks all limits and names the invalid field; `From` a reference to a model
//! value cannot fail. The sender's identity is not converted: it comes from its certificate.
//!
//! Reading order: [`ConvertError`] and `field` → [`service_id`], [`gateway`] → [`cluster`],
//! [`bundle`], [`vip`], [`export`], [`item`], [`drain`], [`global_host`] → [`registration`],
//! [`failover_inputs`], [`policy`] → [`measurements`], [`traffic`], [`request_counts`],
//! [`capacity`], [`health`].

pub mod bundle;
pub mod capacity;
mod claim;
pub mod cluster;
pub mod cluster_grant;
pub mod cluster_record;
mod connectivity;
pub mod diagnostics;
pub mod drain;
mod endpoint_list;
mod error;
pub mod export;
pub mod failover_inputs;
pub mod field;
pub mod gateway;
pub mod global_host;
pub mod health;
mod history;
pub mod item;
pub mod measurements;
pub mod policy;
mod recovery;
pub mod registration;
pub mod request_counts;
pub mod service_id;
pub mod time;
pub mod traffic;
pub mod vip;

pub use error::{ConvertError, Problem};
