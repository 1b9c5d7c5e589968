//! Signals changes of a few objects, which the caller then reads. No change is missed: the start of
//! each watch is a signal, too.

use std::fmt;
use std::time::Duration;

use federation_kit::backoff::Backoff;
use futures::stream::{self, BoxStream};
use futures::{FutureExt, StreamExt};
use http::Request;
use http::header::ACCEPT;
use http_body_util::BodyExt;
use kube::Client;
use kube::client::Body;
use tokio::time::timeout;

/// The API server ends each watch after this time. A silence of twice as long means that the
/// connection has failed.
const WATCH_TIME: Duration = Duration::from_secs(120);
/// The content of the objects is not needed, and can be secret.
const METADATA: &str = "application/json;as=PartialObjectMetadata;g=meta.k8s.io;v=v1";

/// A watch that is opened again when it ends.
pub struct Changes(BoxStream<'static, ()>);

struct Watch {
    client: Client,
    url: String,
    events: Option<Body>,
    backoff: Backoff,
}

impl Changes {
    /// Watches the objects with this name in a collection, such as `/api/v1/configmaps`.
    pub fn of_name(client: Client, collection: &str, name: &str) -> Self {
        Self::of_selection(
            client,
            &format!("{collection}?fieldSelector=metadata.name%3D{name}"),
        )
    }

    /// Watches a collection with a query.
    pub(crate) fn of_selection(client: Client, selection: &str) -> Self {
        let url = format!(
            "{selection}&watch=1&timeoutSeconds={}",
            WATCH_TIME.as_secs()
        );

        let backoff = Backoff::new(Duration::from_millis(100), Duration::from_secs(10));
        let watch = Watch {
            client,
            url,
            events: None,
            backoff,
        };
        Self(stream::unfold(watch, Watch::next).boxed())
    }

    /// Waits until the objects may have changed. Cancel-safe.
    pub async fn next(&mut self) {
        self.0.next().await;
        while self.0.next().now_or_never().is_some() {}
    }
}

impl Watch {
    async fn next(mut self) -> Option<((), Self)> {
        if let Some(events) = &mut self.events
            && let Ok(Some(Ok(_))) = timeout(2 * WATCH_TIME, events.frame()).await
        {
            return Some(((), self));
        }

        loop {
            self.backoff.wait().await;
            self.events = self.open().await;
            if self.events.is_some() {
                self.backoff.reset();
                return Some(((), self));
            }
        }
    }

    /// Callers report errors when they read the objects.
    async fn open(&mut self) -> Option<Body> {
        let request = Request::get(&self.url)
            .header(ACCEPT, METADATA)
            .body(Body::empty())
            .ok()?;
        let response = timeout(Duration::from_secs(30), self.client.send(request))
            .await
            .ok()?
            .ok()?;

        if response.status().is_success() {
            Some(response.into_body())
        } else {
            None
        }
    }
}

impl fmt::Debug for Changes {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("Changes")
    }
}
