//! Messages of the watches and of the discovery to the publisher.

use std::time::Instant;

use agent_mcs::observed::Capabilities;
use agent_objects::source_state::Generation;
use agent_objects::{ClusterDomain, Document, Finding, ObjectKey, RouteObject, fail_closed};
use serde_json::Value;

use super::kinds::{Insert, KindRef};
use super::warnings::{self, Warning};
use crate::connect::ApiServerError;

/// One step of a watch, or of the discovery.
pub(super) enum Message {
    /// Objects changed.
    Changed {
        kind: KindRef,
        change: Change,
        /// The `resourceVersion` after the change.
        version: String,
        /// When the last byte of the change was received.
        received_at: Instant,
    },
    /// A bookmark: there are no changes up to this `resourceVersion`.
    Bookmark(KindRef, String),
    /// A watch starts to list.
    Listing(KindRef, ListReason),
    /// A watch is established.
    Watching(KindRef),
    /// A request failed.
    Failed(KindRef, ApiServerError),
    /// The kind is not watched.
    Off(KindRef, OffReason),
    /// What the API server serves.
    Capabilities(Capabilities),
    DiscoveryFailed(ApiServerError),
    /// The uid of the agent's ClusterRole, if it is known.
    Release(Option<String>),
}

/// Why a kind is listed.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum ListReason {
    /// For the first time.
    First,
    /// The API server no longer has the changes since the last known version (410).
    Expired,
}

/// Why a kind is not watched.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum OffReason {
    /// Its CRD is not installed.
    NotServed,
    /// It is not needed.
    NotNeeded,
}

/// How the objects of a kind changed.
pub(super) enum Change {
    /// A complete list.
    Replace(Vec<Item>),
    /// An object was created or changed.
    Set(Item),
    /// An object was deleted.
    Remove(ObjectKey),
}

/// An object: how to put it into the index, or its error.
pub(super) struct Item {
    pub(super) key: ObjectKey,
    pub(super) decoded: Result<Insert, Finding>,
    /// What replaces an invalid security policy if no valid version is known.
    pub(super) fallback: Option<Insert>,
    /// Set for routes of services and Gateways, also for invalid ones.
    pub(super) route: Option<Box<RouteObject>>,
    pub(super) warnings: Vec<Warning>,
    pub(super) generation: Option<Generation>,
}

impl Item {
    pub(super) fn decode(
        kind: KindRef,
        key: ObjectKey,
        json: &str,
        cluster_domain: &ClusterDomain,
    ) -> Self {
        let document = Document::from_json(key.clone(), json).with_cluster_domain(cluster_domain);
        let decoded = kind.decode(&document);
        let route = RouteObject::read(kind.resource(), &document, decoded.as_ref().err());

        let fallback = decoded.as_ref().err().and_then(|_| {
            let replacement =
                fail_closed(kind.resource(), &serde_json::from_str::<Value>(json).ok()?)?
                    .to_string();
            kind.decode(&Document::from_json(key.clone(), &replacement))
                .ok()
        });

        Self {
            key,
            decoded,
            fallback,
            route: route.map(Box::new),
            warnings: warnings::find(kind.resource(), &document),
            generation: warnings::generation(kind.resource(), &document),
        }
    }
}
