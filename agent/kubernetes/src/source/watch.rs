//! One watch per kind: a list, then the changes since, without end.
//!
//! `kube::runtime::watcher` (kube-runtime 4.2, `step_trampolined`) is not used because it
//! - lists again only after a 410 that arrives as an event; after HTTP status 410 it repeats the
//!   request for ever;
//! - reopens a closed watch at once and without an event, so that no caller can apply a backoff;
//! - restarts an interrupted streaming list without `Event::Init`: objects deleted meanwhile would
//!   stay;
//! - never sees `Retry-After`, which `Client::request_events` drops.
//!
//! The rules here:
//! - Only a complete list replaces the known objects. They stay whatever fails.
//! - Only a version that the server does not have, or a new API path, cause a new list. Otherwise a
//!   watch resumes at the last `resourceVersion`.
//! - A streaming list (KEP-3157) is requested first. API servers without them are asked for pages.
//! - Failed requests are repeated with backoff and jitter, or as `Retry-After` says; after 403
//!   every 30 seconds.
//! - Every wait has a timeout, and every line a maximum length.
//!
//! Reading order: [`lines`] → [`request`] → [`event`] → [`list`] → [`watcher`].

mod event;
mod failure;
mod limits;
mod lines;
mod list;
mod request;
mod watcher;

pub(super) use request::get;
pub(super) use watcher::{WatchPath, Watcher};
