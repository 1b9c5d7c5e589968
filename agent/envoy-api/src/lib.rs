//! The messages of Envoy's API that the agent uses, with Envoy's own names and field numbers.
//!
//! The generated code of the full API has 90,000 lines. `proto/` declares only the messages in use.
//! To add a field or message, copy its name and number from Envoy's definition and regenerate
//! `src/gen` (see `tests/generated.rs`). The agent's tests run an Envoy that rejects unknown
//! fields.

#[allow(
    missing_docs,
    unreachable_pub,
    unused_qualifications,
    elided_lifetimes_in_paths,
    missing_debug_implementations,
    clippy::all,
    clippy::allow_attributes_without_reason,
    clippy::use_self,
    clippy::or_fun_call,
    reason = "generated from proto/ by tests/generated.rs"
)]
mod generated {
    include!("gen/packages.rs");
}

pub use generated::{envoy, google, io, opentelemetry, xds};

/// The encoded `FileDescriptorSet` of all messages, to convert them to JSON.
pub const DESCRIPTORS: &[u8] = include_bytes!("gen/descriptors.bin");
