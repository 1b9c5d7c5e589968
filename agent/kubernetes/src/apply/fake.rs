//! Connects a client to the fake API server without sockets, so that tests can pause the time. The
//! connection adds latency and measures concurrent writes.

use std::sync::{Arc, Mutex, Weak};
use std::time::Duration;

use axum::body::Body;
use http::{Method, Request, Response};

use agent_testkit::fake_api::FakeApi;
pub(crate) use agent_testkit::fake_api::objects::key;
pub(crate) use agent_testkit::fake_api::{Call, Fault};

/// The API server with a connection in memory. Clones share their state.
#[derive(Clone)]
pub(crate) struct FakeApiServer {
    api: FakeApi,
    state: Arc<Mutex<State>>,
}

#[derive(Default)]
struct State {
    /// Paths of objects that are being written. An entry expires with its request, also if the
    /// client cancels it.
    in_flight: Vec<Weak<str>>,
    max_in_flight: usize,
    /// Whether two writes of one object ever ran at the same time.
    overlapped: bool,
    latency: Duration,
}

impl std::ops::Deref for FakeApiServer {
    type Target = FakeApi;

    fn deref(&self) -> &FakeApi {
        &self.api
    }
}

impl FakeApiServer {
    pub(crate) fn new() -> Self {
        let api = FakeApi::default();
        api.set(|shared| {
            shared.served = vec![
                "/apis/apps/v1/deployments",
                "/apis/networking.istio.io/v1/virtualservices",
            ];
            shared.serves_objects = true;
            shared.page = usize::MAX;
        });

        api.set_watches_deliver(true);
        let state = State {
            latency: Duration::from_millis(1),
            ..State::default()
        };

        Self {
            api,
            state: Arc::new(Mutex::new(state)),
        }
    }

    pub(crate) fn client(&self) -> kube::Client {
        let fake = self.clone();
        let service = tower::service_fn(move |request: Request<kube::client::Body>| {
            let fake = fake.clone();
            async move { Ok::<_, std::convert::Infallible>(fake.serve(request.map(Body::new)).await) }
        });
        kube::Client::new(service, "default")
    }

    pub(crate) fn set_latency(&self, latency: Duration) {
        self.state.lock().unwrap().latency = latency;
    }

    /// The maximum number of concurrent writes, and whether two of them were for the same object.
    pub(crate) fn concurrency(&self) -> (usize, bool) {
        let state = self.state.lock().unwrap();
        (state.max_in_flight, state.overlapped)
    }

    async fn serve(&self, request: Request<Body>) -> Response<Body> {
        let (call, fault) = self.receive(request).await;
        let object: Arc<str> = call.path.trim_end_matches("/status").into();

        if call.method != Method::GET {
            let mut state = self.state.lock().unwrap();
            state.in_flight.retain(|other| other.strong_count() > 0);

            state.overlapped |= state
                .in_flight
                .iter()
                .filter_map(Weak::upgrade)
                .any(|other| other == object);

            state.in_flight.push(Arc::downgrade(&object));
            state.max_in_flight = state.max_in_flight.max(state.in_flight.len());
        }

        let latency = self.state.lock().unwrap().latency;
        tokio::time::sleep(latency).await;
        self.respond(&call, fault).await
    }
}
