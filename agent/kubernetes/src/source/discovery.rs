//! Finds out which CRDs the API server has, and starts and stops the watches of their kinds.
//!
//! It asks at the start, when a watch receives 404, every minute, and every five seconds while a
//! required CRD is missing. If a kind is missing, all its objects are gone. An API server that has
//! just started may not serve its CRDs yet, so a missing kind is confirmed by a second request.
//!
//! Reading order: this file (when) → [`served`] (which kinds) → [`schema`] (which fields of
//! ServiceImport).

mod schema;
mod served;

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use agent_mcs::observed::{Capabilities, McsVersion};
use agent_objects::{Kind, Resource, ServiceExport};
use federation_kit::backoff::Backoff;
use federation_kit::channel::send_if_changed;
use kube::Client;
use tokio::sync::{Notify, mpsc, watch};

use self::schema::{ImportFields, Schema};
use self::served::{Served, custom_kinds, discover};
use super::kinds::{ClusterProperties, ServiceImports};
use super::message::{Message, OffReason};
use super::watch::WatchPath;
use crate::connect::ApiServerError;

/// Interval of the discovery.
const PERIOD: Duration = Duration::from_secs(60);
/// Interval while a required CRD is missing.
const PERIOD_MISSING: Duration = Duration::from_secs(5);
/// Delay before a missing kind is confirmed.
const CONFIRM: Duration = Duration::from_secs(2);
/// First and longest delay between attempts.
const BACKOFF: (Duration, Duration) = (Duration::from_millis(100), Duration::from_secs(10));

/// The routes of all watches.
#[derive(Debug, Default)]
pub(super) struct Routes(pub(super) BTreeMap<&'static Resource, watch::Sender<WatchPath>>);

impl Routes {
    /// Starts, moves or stops the watch of a kind.
    pub(super) fn set(&self, resource: &Resource, route: WatchPath) {
        if let Some(sender) = self.0.get(resource) {
            send_if_changed(sender, route);
        }
    }
}

/// The task.
pub(super) struct Discovery {
    client: Client,
    routes: Arc<Routes>,
    out: mpsc::Sender<Message>,
    rediscover: Arc<Notify>,
    schema: Schema,
    last: Option<Served>,
}

impl Discovery {
    pub(super) fn new(
        client: Client,
        routes: Arc<Routes>,
        out: mpsc::Sender<Message>,
        rediscover: Arc<Notify>,
    ) -> Self {
        Self {
            client,
            routes,
            out,
            rediscover,
            schema: Schema::default(),
            last: None,
        }
    }

    /// Runs until the publisher has ended.
    pub(super) async fn run(mut self) {
        let mut backoff = Backoff::new(BACKOFF.0, BACKOFF.1);
        loop {
            let (message, delay) = match self.discover().await {
                Ok(capabilities) => {
                    backoff.reset();
                    let period = if self.lacks_required() {
                        PERIOD_MISSING
                    } else {
                        PERIOD
                    };
                    (Message::Capabilities(capabilities), period)
                }
                Err(error) => {
                    tracing::debug!(%error, "discovery failed");
                    (Message::DiscoveryFailed(error), backoff.next_delay())
                }
            };

            if self.out.send(message).await.is_err() {
                return;
            }

            tokio::select! {
                () = tokio::time::sleep(delay) => {}
                () = self.rediscover.notified() => tokio::time::sleep(backoff.next_delay()).await,
            }
        }
    }

    /// Whether a required CRD is missing, or the schema of ServiceImport, which the API server
    /// publishes some seconds after it serves the kind.
    fn lacks_required(&self) -> bool {
        let Some(served) = &self.last else {
            return true;
        };
        custom_kinds().any(|kind| kind.without_crd.is_some() && !served.contains_key(kind))
            || (served.contains_key(&ServiceImports::RESOURCE) && !self.schema.is_known())
    }

    async fn discover(&mut self) -> Result<Capabilities, ApiServerError> {
        let mut served = discover(&self.client).await?;
        let expected = |kind: &&Resource| {
            self.last
                .as_ref()
                .is_none_or(|last| last.contains_key(kind))
        };

        if custom_kinds()
            .filter(expected)
            .any(|kind| !served.contains_key(kind))
        {
            self.start_watches(&served);
            tokio::time::sleep(CONFIRM).await;
            let mut confirmed = discover(&self.client).await?;
            for (kind, version) in served {
                confirmed.entry(kind).or_insert(version);
            }
            served = confirmed;
        }

        self.start_watches(&served);
        for kind in custom_kinds().filter(|kind| !served.contains_key(kind)) {
            self.routes.set(kind, WatchPath::Off(OffReason::NotServed));
        }

        let version = |kind: &Resource| {
            let served = served.get(kind)?;
            [McsVersion::V1Beta1, McsVersion::V1Alpha1]
                .into_iter()
                .find(|version| version.as_str() == *served)
        };

        let imports = version(&ServiceImports::RESOURCE);
        let fields = match imports {
            Some(version) => self.schema.import_fields(&self.client, version).await,
            None => ImportFields::default(),
        };

        let capabilities = Capabilities {
            exports: version(&ServiceExport::RESOURCE),
            imports,
            import_slices_field: fields.slices,
            import_lacks: fields.lacks,
            properties: served.contains_key(&ClusterProperties::RESOURCE),
        };

        self.last = Some(served);
        Ok(capabilities)
    }

    fn start_watches(&self, served: &Served) {
        for (kind, version) in served {
            self.routes
                .set(kind, WatchPath::At(kind.path(version).into()));
        }
    }
}
