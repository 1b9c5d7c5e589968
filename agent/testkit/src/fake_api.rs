//! The fake API server, with lists, watches, writes and injected faults. Tests with a real one are
//! in `multi-cluster-e2e`. Integration tests reach it through a socket, unit tests through
//! `agent/kubernetes/src/apply/fake.rs`.

pub mod objects;
mod respond;

use std::sync::{Arc, Mutex, MutexGuard};

use agent_mcs::ObservedObjects;
use agent_mcs::testing::Store;
use axum::Router;
use axum::extract::{Request, State};
use objects::object_path;
use serde_json::{Value, json};
use tokio::net::TcpListener;
use tokio::sync::watch;

pub use respond::{Call, Fault};

pub const NAMESPACES: &str = "/api/v1/namespaces";
pub const SERVICES: &str = "/api/v1/services";
pub const SLICES: &str = "/apis/discovery.k8s.io/v1/endpointslices";
pub const PODS: &str = "/api/v1/pods";
pub const NODES: &str = "/api/v1/nodes";
pub const EXPORTS: &str = "/apis/multicluster.x-k8s.io/v1beta1/serviceexports";
pub const OLD_EXPORTS: &str = "/apis/multicluster.x-k8s.io/v1alpha1/serviceexports";
pub const IMPORTS: &str = "/apis/multicluster.x-k8s.io/v1beta1/serviceimports";
pub const PROPERTIES: &str = "/apis/about.k8s.io/v1beta1/clusterproperties";
pub const POLICIES: &str = "/apis/isthmus.dev/v1alpha1/failoverpolicies";

/// The state that all requests share.
#[derive(Debug, Default)]
pub struct Shared {
    store: Store,
    /// A part of the path, the number of remaining requests, and their fault.
    faults: Vec<(String, usize, Fault)>,
    calls: Vec<Call>,
    /// Earlier resource versions have expired.
    oldest: usize,
    /// Whether [`FakeApi::observed`] receives changes.
    watches_deliver: bool,
    /// Whether single objects can be read and written. Otherwise the response is 404.
    pub serves_objects: bool,
    /// Paths of the installed CRDs.
    pub served: Vec<&'static str>,
    /// Whether streaming lists are supported.
    pub streaming: bool,
    /// Maximum number of objects in a page.
    pub page: usize,
}

/// The server. Clones share their state. It stops with its runtime.
#[derive(Debug, Clone, Default)]
pub struct FakeApi {
    shared: Arc<Mutex<Shared>>,
    /// Notifies of each change. The value is the number of times that all watches were closed.
    changed: watch::Sender<u64>,
    observed: watch::Sender<Arc<ObservedObjects>>,
    address: Option<std::net::SocketAddr>,
}

impl FakeApi {
    /// Starts on a free port, with every CRD and the namespace `demo`.
    pub async fn start() -> Self {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        Self::on(listener)
    }

    pub fn on(listener: TcpListener) -> Self {
        let shared = Shared {
            served: vec![EXPORTS, IMPORTS, PROPERTIES, POLICIES],
            streaming: true,
            page: 500,
            ..Shared::default()
        };

        let api = Self {
            address: listener.local_addr().ok(),
            ..Self::default()
        };
        *api.lock() = shared;
        api.put(NAMESPACES, json!({"metadata": {"name": "demo"}}));

        let respond = |State(api): State<Self>, request: Request| async move {
            let (call, fault) = api.receive(request).await;
            api.respond(&call, fault).await
        };
        let app = Router::new().fallback(respond).with_state(api.clone());
        tokio::spawn(async move { axum::serve(listener, app).await });
        api
    }

    /// Writes a kubeconfig for this server.
    pub fn kubeconfig(&self, directory: &std::path::Path) -> std::path::PathBuf {
        let path = directory.join("kubeconfig");
        std::fs::write(
            &path,
            kubeconfig(&format!("http://{}", self.address.unwrap())),
        )
        .unwrap();
        path
    }

    pub fn observed(&self) -> watch::Receiver<Arc<ObservedObjects>> {
        self.observed.subscribe()
    }

    /// Changes the stored objects as another client.
    pub fn edit<T>(&self, edit: impl FnOnce(&mut Store) -> T) -> T {
        let edited = edit(&mut self.lock().store);
        self.deliver();
        edited
    }

    /// The stored object.
    pub fn get(&self, path: &str) -> Option<Value> {
        self.lock().store.get(path).cloned()
    }

    /// Creates or replaces an object of a collection. Its uid stays the same.
    pub fn put(&self, path: &str, mut object: Value) {
        let text = |field: &str| {
            object["metadata"][field]
                .as_str()
                .unwrap_or_default()
                .to_owned()
        };

        let namespace = text("namespace");
        let name = text("name");
        object["metadata"]["uid"] = json!(format!("uid-{namespace}-{name}"));
        self.edit(|store| objects::put(store, &object_path(path, &namespace, &name), object));
    }

    pub fn delete(&self, path: &str, namespace: &str, name: &str) {
        self.edit(|store| store.remove(&object_path(path, namespace, name)));
    }

    /// Closes every watch.
    pub fn cut(&self) {
        self.changed.send_modify(|cut| *cut += 1);
    }

    /// Expires all resource versions: a client that missed events must list again.
    pub fn expire_versions(&self) {
        self.set(|shared| shared.oldest = shared.store.events.len() + 1);
    }

    /// Injects `fault` into the next `times` requests whose path contains `path`, after earlier
    /// faults.
    pub fn inject(&self, path: &str, times: usize, fault: Fault) {
        self.lock().faults.push((path.to_owned(), times, fault));
    }

    pub fn clear_faults(&self) {
        self.lock().faults.clear();
    }

    /// Stops or resumes the changes of [`Self::observed`].
    pub fn set_watches_deliver(&self, deliver: bool) {
        self.lock().watches_deliver = deliver;
        self.deliver();
    }

    /// All requests, except those about Events.
    pub fn calls(&self) -> Vec<Call> {
        self.lock()
            .calls
            .iter()
            .filter(|call| !call.path.contains("/events"))
            .cloned()
            .collect()
    }

    /// Requests whose path contains `path`.
    pub fn calls_of(&self, path: &str) -> Vec<Call> {
        self.lock()
            .calls
            .iter()
            .filter(|call| call.path.contains(path))
            .cloned()
            .collect()
    }

    pub fn clear_calls(&self) {
        self.lock().calls.clear();
    }

    /// The number of requests whose URL contains `part`.
    pub fn count(&self, part: &str) -> usize {
        self.lock()
            .calls
            .iter()
            .filter(|call| format!("{}?{}", call.path, call.query).contains(part))
            .count()
    }

    pub fn set(&self, change: impl FnOnce(&mut Shared)) {
        change(&mut self.lock());
    }

    fn lock(&self) -> MutexGuard<'_, Shared> {
        self.shared.lock().unwrap()
    }

    fn deliver(&self) {
        self.changed.send_modify(|_| {});
        let shared = self.lock();
        if shared.watches_deliver {
            self.observed.send_replace(Arc::new(shared.store.observe()));
        }
    }

    /// Creates a Service, its slice with one endpoint, and its ServiceExport.
    pub fn export(&self, name: &str) {
        self.put(SERVICES, service(name));
        self.put(SLICES, slice(name, "10.0.0.1"));
        self.put(
            EXPORTS,
            json!({"metadata": {"namespace": "demo", "name": name}}),
        );
    }
}

pub fn kubeconfig(server: &str) -> String {
    json!({
        "apiVersion": "v1", "kind": "Config", "current-context": "fake",
        "clusters": [{"name": "fake", "cluster": {"server": server}}],
        "users": [{"name": "fake", "user": {"token": "not-a-secret"}}],
        "contexts": [{"name": "fake", "context": {"cluster": "fake", "user": "fake"}}],
    })
    .to_string()
}

pub fn service(name: &str) -> Value {
    json!({"metadata": {"namespace": "demo", "name": name},
           "spec": {"clusterIP": "10.96.0.9", "ports": [{"port": 80, "protocol": "TCP"}]}})
}

pub fn slice(service: &str, address: &str) -> Value {
    json!({"metadata": {"namespace": "demo", "name": format!("{service}-abcde"),
                        "labels": {"kubernetes.io/service-name": service},
                        "managedFields": [{"manager": "kube-controller-manager", "fieldsV1": {"f:x": {}}}]},
           "addressType": "IPv4", "ports": [{"port": 8080, "protocol": "TCP", "name": ""}],
           "endpoints": [{"addresses": [address], "conditions": {"ready": true}, "nodeName": "n",
                          "targetRef": {"kind": "Pod", "name": "p"}}]})
}
