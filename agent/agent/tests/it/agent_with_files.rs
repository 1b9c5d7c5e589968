//! A whole agent with the `files` source, and federation servers in this process.

mod load;

use std::fs;
use std::path::Path;

use agent_agent::config::Config;
use federation_kit::exit::Exit;
use federation_model::{Item, VipRanges};
use federation_testkit::fake_federation::{FakeServer, Federation};
use federation_testkit::{DEADLINE, eventually};
use tempfile::TempDir;

use crate::support::agent::{RunningAgent, agent_config, export_state, write_token};

pub const ECHO: &str = "
apiVersion: v1
kind: Namespace
metadata: {name: demo}
---
apiVersion: v1
kind: Service
metadata: {name: echo, namespace: demo}
spec: {ports: [{name: http, port: 80}]}
---
apiVersion: discovery.k8s.io/v1
kind: EndpointSlice
metadata: {name: echo-1, namespace: demo, labels: {kubernetes.io/service-name: echo}}
addressType: IPv4
ports: [{name: http, port: 8080}]
endpoints: [{addresses: [127.0.0.1]}]
";
pub const EXPORT: &str = "
apiVersion: multicluster.x-k8s.io/v1beta1
kind: ServiceExport
metadata: {name: echo, namespace: demo}
";

fn create_root(federation: &Federation) -> TempDir {
    let root = tempfile::tempdir().unwrap();
    fs::create_dir(root.path().join("objects")).unwrap();
    write_token(&root.path().join("token"), federation, "east");
    root
}

fn config(root: &Path, server: &FakeServer) -> Config {
    let settings = format!(
        "
vip_view = '127.241.0.0/16'
source.files = '{}/objects'
gateways = [{{ address = '127.0.0.1:15443' }}]
",
        root.display()
    );
    agent_config(root, server, &settings)
}

#[tokio::test(flavor = "multi_thread")]
async fn agent_keeps_exports_and_imports_through_invalid_files_and_without_servers() {
    let federation = Federation::new();
    let server = federation.start(1).await;
    let root = create_root(&federation);
    let file = root.path().join("objects/echo.yaml");
    fs::write(&file, format!("{ECHO}---{EXPORT}")).unwrap();
    let vip = VipRanges::DEFAULT.nth(4).unwrap();
    federation.catalog.send_modify(|catalog| {
        catalog.put(Item::Vip("demo/echo".parse().unwrap(), vip));
    });

    let agent = RunningAgent::start(config(root.path(), &server))
        .await
        .unwrap();
    let page = agent
        .wait_status("export committed", |page| {
            export_state(page) == Some("committed")
        })
        .await;
    assert_eq!(page["source"]["ok"], true);
    let page = agent
        .wait_status("import", |page| {
            page["imports"][0]["service"] == "demo/echo"
        })
        .await;
    assert_eq!(page["imports"][0]["vip"], "127.241.0.5");
    assert_eq!(page["imports"][0]["clusters"][0], "east");
    assert!(federation.requests(|requests| requests.published.contains(&"1 bundle".to_owned())));
    eventually(DEADLINE, async || {
        federation.requests(|requests| requests.reported.iter().any(|(_, revision)| *revision > 0))
    })
    .await
    .unwrap();

    // The agent reports an invalid object, and keeps the last valid one.
    fs::write(
        &file,
        format!("{ECHO}---{EXPORT}").replace("port: 80}", "port: 0}"),
    )
    .unwrap();
    let page = agent
        .wait_status("invalid object", |page| page["source"]["ok"] == false)
        .await;
    let problem = &page["source"]["problems"][0];
    assert_eq!(
        (&problem["file"], &problem["line"]),
        (&"echo.yaml".into(), &9.into())
    );
    assert_eq!(problem["field"], "spec.ports[0].port");
    assert_eq!(export_state(&page), Some("committed"));

    // After a restart without reachable servers, the agent has the same instance id and imports.
    let instance = page["instance"].clone();
    fs::write(&file, format!("{ECHO}---{EXPORT}")).unwrap();
    agent
        .wait_status("valid objects", |page| page["source"]["ok"] == true)
        .await;
    agent.stop().await;
    let mut config = config(root.path(), &server);
    config.token_file = None;
    drop(server);
    let agent = RunningAgent::start(config).await.unwrap();
    let page = agent.status.render();
    assert_eq!(page["instance"], instance);
    assert_eq!(page["upstream"]["connected"], false);
    assert_eq!(page["imports"][0]["vip"], "127.241.0.5");
    agent.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn agent_withdraws_removed_export() {
    let federation = Federation::new();
    let server = federation.start(1).await;
    let root = create_root(&federation);
    fs::write(root.path().join("objects/echo.yaml"), ECHO).unwrap();
    fs::write(root.path().join("objects/export.yaml"), EXPORT).unwrap();

    let agent = RunningAgent::start(config(root.path(), &server))
        .await
        .unwrap();

    agent
        .wait_status("export committed", |page| {
            export_state(page) == Some("committed")
        })
        .await;

    fs::remove_file(root.path().join("objects/export.yaml")).unwrap();
    agent
        .wait_status("export withdrawn", |page| export_state(page).is_none())
        .await;

    let is_exported = federation
        .catalog
        .borrow()
        .items
        .values()
        .any(|(_, item)| matches!(item, Item::Export(_)));
    assert!(!is_exported);

    agent.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn agent_start_errors_name_the_cause() {
    let federation = Federation::new();
    let server = federation.start(1).await;
    let root = create_root(&federation);
    let base = config(root.path(), &server);
    let start_error =
        async |config: Config| RunningAgent::start(config).await.map(|_| ()).unwrap_err();

    write_token(&root.path().join("other-cluster"), &federation, "west");
    fs::write(root.path().join("malformed"), "isthmus1.east").unwrap();
    let cases = [
        (
            Some("other-cluster"),
            "holds a token for cluster west, and this is the agent of east",
        ),
        (Some("malformed"), "does not hold a join token"),
        (None, "isthmus token create"),
    ];
    for (file, message) in cases {
        let token_file = file.map(|name| root.path().join(name));
        let failure = start_error(Config {
            token_file,
            ..base.clone()
        })
        .await;
        assert_eq!(failure.exit(), Exit::Usage, "{failure}");
        assert!(failure.to_string().contains(message), "{failure}");
    }

    federation.configure(|behavior| {
        behavior.token_used_by = Some(federation_model::token::KeyHash([7; 32]))
    });
    let failure = start_error(base.clone()).await;
    assert_eq!(failure.exit(), Exit::Unavailable);
    assert!(
        failure
            .to_string()
            .contains("the join token was already used"),
        "{failure}"
    );
    federation.configure(|behavior| behavior.token_used_by = None);

    let listener = std::net::TcpListener::bind("127.0.0.1:0").unwrap();
    let failure = start_error(Config {
        http: listener.local_addr().unwrap(),
        ..base.clone()
    })
    .await;
    assert_eq!(
        failure.exit(),
        Exit::Unavailable,
        "the port is in use: {failure}"
    );

    let agent = RunningAgent::start(base.clone()).await.unwrap();
    let failure = start_error(base.clone()).await;
    assert_eq!(failure.exit(), Exit::Unavailable);
    assert!(
        failure.to_string().contains("is in use by another agent"),
        "{failure}"
    );
    agent.stop().await;
    let failure = start_error(Config {
        cluster: "west".parse().unwrap(),
        ..base
    })
    .await;
    assert_eq!(failure.exit(), Exit::Io);
    assert!(
        failure
            .to_string()
            .contains("belongs to cluster east of lab"),
        "{failure}"
    );
}
