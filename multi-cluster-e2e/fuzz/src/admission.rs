//! The object in a request to the admission webhooks. Any pod can send one, so the API server may
//! not have validated it.

use std::path::Path;
use std::sync::LazyLock;

use agent_inject::ambient::add_wait_container;
use agent_inject::{Settings, inject};
use agent_objects::{admission, fields};
use federation_model::testing::parse;
use serde_json::{Value, json};

static SETTINGS: LazyLock<Settings> = LazyLock::new(|| Settings {
    cluster: parse("east"),
    trust_domain: parse("east.lab"),
    agent: "isthmus-agent.isthmus-system.svc:15012".to_owned(),
    ca_config_map: "isthmus-ca".to_owned(),
    proxy_image: "envoy".to_owned(),
    capture_image: Some("isthmus".to_owned()),
    istio_annotations: true,
    istio_semantics: true,
    telemetry: true,
    pull_secrets: vec!["registry".to_owned()],
    resources: Default::default(),
    client_address: Default::default(),
    version: None,
    user: Default::default(),
    salt: String::new(),
});

pub(crate) fn check(input: &[u8]) -> bool {
    let Ok(mut object) = serde_json::from_slice::<Value>(input) else {
        return false;
    };
    if object.get("kind").is_some() {
        let _ = fields::ignored(&object);
        return admission::review(&object, &Default::default())
            .is_none_or(|objection| !objection.finding.to_string().is_empty());
    }

    let _ = add_wait_container(&mut object.clone(), "isthmus", &SETTINGS);
    if inject(&mut object, &SETTINGS).is_err() {
        return false;
    }
    // The API server can call a webhook again with its own result.
    let mut again = object.clone();
    assert!(
        inject(&mut again, &SETTINGS).is_err() || again == object,
        "a pod gets one sidecar"
    );
    true
}

/// The resources in the YAML files below `path`.
fn resources(path: &Path) -> Vec<Value> {
    if path.is_dir() {
        return path
            .read_dir()
            .unwrap()
            .flat_map(|entry| resources(&entry.unwrap().path()))
            .collect();
    }

    if path.extension().is_none_or(|extension| extension != "yaml") {
        return Vec::new();
    }

    let mut documents: Vec<Value> =
        serde_saphyr::from_multiple(&std::fs::read_to_string(path).unwrap()).unwrap();
    documents.retain(|document| {
        document["apiVersion"]
            .as_str()
            .is_some_and(|version| version.contains('/'))
    });
    documents
}

pub(crate) fn seeds() -> Vec<Vec<u8>> {
    let container = json!({
        "name": "app",
        "ports": [{"name": "http", "containerPort": 80}],
        "readinessProbe": {"httpGet": {"port": "http", "path": "/"}, "timeoutSeconds": 1},
    });
    let annotations = [
        json!({"isthmus.dev/exclude-inbound-ports": "81,82", "isthmus.dev/exclude-outbound-ips": "10.0.0.0/8"}),
        json!({"isthmus.dev/proxy-cpu": "100m", "isthmus.dev/proxy-memory-limit": "1.5Gi"}),
        json!({"prometheus.io/scrape": "true", "prometheus.io/port": "80", "prometheus.io/path": "/m"}),
        json!({"proxy.istio.io/config": "concurrency: 2\nterminationDrainDuration: 5s"}),
    ];
    let pods = annotations
        .map(|all| json!({"metadata": {"annotations": all}, "spec": {"containers": [container]}}));

    let golden = Path::new(env!("CARGO_MANIFEST_DIR")).join("../../agent/golden/cases");
    resources(&golden)
        .iter()
        .chain(&pods)
        .map(|object| object.to_string().into())
        .collect()
}
