//! A running controller with a fake API server.

use std::future::pending;
use std::sync::Arc;
use std::time::Duration;

use agent_mcs::{Action, Input, Object, desired_objects, diff};
use agent_testkit::fake_api::objects::put;
use federation_kit::drain::{self, DrainTrigger};
use federation_testkit::eventually;
use prometheus_client::encoding::text::encode;
use prometheus_client::registry::Registry;
use serde_json::json;
use tokio::sync::watch;
use tokio::task::JoinHandle;
use tokio::time::timeout;

use super::fixture;
use crate::apply::fake::{FakeApiServer, key};
use crate::apply::{ApplyStatus, Controller};

/// Longer than any delay in these tests. The time is paused.
pub(super) const LONG: Duration = Duration::from_secs(600);

pub(super) struct Harness {
    pub(super) fake: FakeApiServer,
    pub(super) input: watch::Sender<Arc<Input>>,
    pub(super) status: watch::Receiver<Arc<ApplyStatus>>,
    pub(super) trigger: Option<DrainTrigger>,
    pub(super) task: JoinHandle<()>,
    registry: Registry,
}

impl Harness {
    /// Starts with the namespace `demo` and this number of services.
    pub(super) fn new(services: usize) -> Self {
        let fake = FakeApiServer::new();
        fake.edit(|store| put(store, &key("namespaces", "demo"), json!({})));
        Self::on(fake, services)
    }

    pub(super) fn on(fake: FakeApiServer, services: usize) -> Self {
        let (input, inputs) = watch::channel(Arc::new(fixture::input(services, 80)));
        let mut registry = Registry::default();
        let controller = Controller::new(fake.client(), fake.observed(), inputs, &mut registry);
        let status = controller.status();
        let (trigger, watcher) = drain::channel();
        let task = tokio::spawn(controller.run(watcher));

        Self {
            fake,
            input,
            status,
            trigger: Some(trigger),
            task,
            registry,
        }
    }

    /// Waits until no difference is left and no write is running.
    pub(super) async fn settled(&self) {
        let is_idle = |status: &ApplyStatus| status.pending == 0 && status.in_flight == 0;

        // The difference is expensive, so compute it last.
        let settled = eventually(LONG, async || {
            if !is_idle(&self.status.borrow()) {
                return false;
            }

            let missing = self.missing_writes();
            if missing.is_empty() {
                return true;
            }
            // These deletions are postponed for minutes.
            if missing.iter().all(|it| {
                matches!(
                    it,
                    Action::Delete {
                        object: Object::Derived(_),
                        ..
                    }
                )
            }) {
                let _elapsed = timeout(Duration::from_secs(60), pending::<()>()).await;
            }
            false
        })
        .await;

        assert!(
            settled.is_ok(),
            "{} left: {:#?}",
            self.left(),
            self.status.borrow()
        );
    }

    /// The number of missing writes.
    pub(super) fn left(&self) -> usize {
        self.missing_writes().len()
    }

    fn missing_writes(&self) -> Vec<Action> {
        let observed = self.fake.edit(|store| store.observe());
        diff(&desired_objects(&self.input.borrow(), &observed), &observed)
    }

    pub(super) fn status(&self) -> Arc<ApplyStatus> {
        Arc::clone(&self.status.borrow())
    }

    /// Waits until the status satisfies `condition`.
    pub(super) async fn until(&self, condition: impl Fn(&ApplyStatus) -> bool) {
        let seen = eventually(LONG, async || condition(&self.status.borrow())).await;
        assert!(seen.is_ok(), "{:#?}", self.status.borrow());
    }

    pub(super) fn metrics(&self) -> String {
        let mut text = String::new();
        encode(&mut text, &self.registry).unwrap();
        text
    }
}
