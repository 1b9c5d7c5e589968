//! A new pod opens the Secrets that the agents of releases 0.1 to 0.3 have written.

use std::collections::BTreeMap;
use std::fs;
use std::path::Path;

use agent_agent::app::Agent;
use agent_testkit::fake_api::{FakeApi, Fault};
use base64::Engine;
use base64::prelude::BASE64_STANDARD;
use federation_client::last_known_good::Store;
use federation_kit::daemon::Process;
use federation_model::testing::parse;
use federation_testkit::fake_federation::Federation;
use serde_json::{Value, json};
use tempfile::TempDir;

use crate::support::agent::agent_config;

const INSTALLATIONS: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/../../deploy/installations");

/// The files in Base64, by the name of their Secret and their own name.
type Secrets = BTreeMap<String, BTreeMap<String, String>>;

fn recorded(release: &str) -> Secrets {
    let path = Path::new(INSTALLATIONS).join(release).join("secrets.json");
    serde_json::from_slice(&fs::read(path).unwrap()).unwrap()
}

/// Opens an empty data directory with these Secrets, and checks that the identity stays.
async fn open(secrets: &Secrets) -> TempDir {
    // The fake API server stores no Secrets. The first matching response applies.
    let api = FakeApi::start().await;
    for (name, data) in secrets {
        let metadata = json!({"name": name, "resourceVersion": "1"});
        let secret =
            json!({"apiVersion": "v1", "kind": "Secret", "metadata": metadata, "data": data});
        let response = Fault::stream(secret.to_string());
        api.inject(&format!("/secrets/{name}"), usize::MAX, response);
    }
    api.inject("/secrets/", usize::MAX, Fault::status(404, None));

    let root = tempfile::tempdir().unwrap();
    let settings = format!(
        "
source.kubernetes = {{ kubeconfig = '{}', export_by_label = 'off' }}
replicas = {{ name = 'a', listen = '127.0.0.1:0' }}
control.listen = '127.0.0.1:0'
",
        api.kubeconfig(root.path()).display()
    );
    let server = Federation::new().start(1).await;
    let config = agent_config(root.path(), &server, &settings);
    let (_trigger, process) = Process::new("agent");
    let agent = Box::pin(Agent::bind(config, &process)).await.unwrap();

    let stored = |name: &str| {
        BASE64_STANDARD
            .decode(&secrets["isthmus-agent"][name])
            .unwrap()
    };
    let owner: Value = serde_json::from_slice(&stored("agent.json")).unwrap();
    assert_eq!(agent.status().render()["instance"], owner["instance"]);
    for name in ["ca.key", "membership.json"] {
        let opened = fs::read(root.path().join("data").join(name)).unwrap();
        assert_eq!(opened, stored(name), "{name}");
    }
    root
}

#[tokio::test(flavor = "multi_thread")]
async fn agent_keeps_the_identity_of_release_0_1() {
    open(&recorded("0.1")).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn agent_keeps_the_identity_and_the_state_of_releases_0_2_and_0_3() {
    for release in ["0.2", "0.3"] {
        let root = open(&recorded(release)).await;
        let data = root.path().join("data");

        // The agent renames a snapshot that it cannot decode.
        let objects = fs::read_to_string(data.join("objects.snapshot")).unwrap();
        assert!(objects.contains("demo/east"), "{release}: {objects}");

        let store = Store::new(data.join("view.lkg"), parse("lab"), parse("east"));
        let view = store.load().unwrap().unwrap();
        for service in ["demo/east", "demo/west"] {
            assert!(view.exports.contains_key(&parse(service)), "{release}");
            assert!(view.vips.contains_key(&parse(service)), "{release}");
        }
    }
}
