//! Parses objects of the API server into the types of [`content`](super::content).
//!
//! No object causes an error. If an object has values that this controller would never write, its
//! content is `None`; defaults and the fields of other managers are ignored. The whole result is
//! `None` if the namespace or name cannot be that of a service.

mod conditions;
mod derived;
mod export;
mod import;
mod meta;
mod property;
mod slice;

pub use derived::derived;
pub use export::export;
pub use import::import;
pub use property::property;
pub use slice::slice;

#[cfg(test)]
mod tests;
