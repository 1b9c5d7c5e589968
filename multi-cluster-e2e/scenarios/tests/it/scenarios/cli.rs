//! Output and exit codes of `isthmus` with a running federation.

use multi_cluster_e2e_scenarios::{run, run_isthmus, start_small_lab};
use serde_json::Value;

#[tokio::test(flavor = "multi_thread")]
async fn commands_return_json_and_documented_exit_codes() -> anyhow::Result<()> {
    let lab = start_small_lab().await?;
    let json = async |args: &[&str]| -> anyhow::Result<Value> {
        let ended = run_isthmus(&lab, &[args, &["-o", "json"]].concat()).await?;
        assert_eq!(ended.code, Some(0), "{args:?}: {ended}");
        Ok(serde_json::from_str(&ended.stdout)?)
    };

    let status = json(&["status"]).await?;
    assert_eq!(
        (&status["clusterset"], &status["leader"]),
        (&Value::from("lab"), &Value::from(1))
    );
    assert_eq!(status["clusters_alive"], 2);
    let clusters = json(&["clusters"]).await?;
    assert_eq!(clusters["clusters"][0]["id"], "east");
    assert_eq!(clusters["clusters"][0]["alive"], true);
    let services = json(&["services"]).await?;
    let names: Vec<&Value> = services["services"]
        .as_array()
        .into_iter()
        .flatten()
        .map(|s| &s["name"])
        // The pods of the headless service have exports too.
        .filter(|name| !name.as_str().is_some_and(|name| name.starts_with("pod-")))
        .collect();
    assert_eq!(names, ["echo", "peers", "whoami"]);
    let explained = json(&["explain", "whoami.demo", "--from", "east"]).await?;
    assert_eq!(explained["ports"][0]["order"][0]["cluster"], "east");
    assert_eq!(explained["ports"][0]["order"][1]["cluster"], "west");
    let members = json(&["members"]).await?;
    assert_eq!(members["members"][0]["role"], "leader");
    let trust = json(&["trust", "status"]).await?;
    let east = &trust["domains"][0];
    assert_eq!(
        (&east["trust_domain"], &east["clusters"][0]),
        (&Value::from("east.lab"), &Value::from("east"))
    );
    assert_eq!(
        (&east["authorities"][0]["key"], &east["warnings"]),
        (&"ECDSA P-256".into(), &Value::Array(vec![]))
    );
    let token = run_isthmus(
        &lab,
        &["token", "create", "--cluster", "north", "--ttl", "1m"],
    )
    .await?;
    assert!(
        token.code == Some(0) && token.stdout.starts_with("isthmus1.north."),
        "{token}"
    );

    let audit = json(&["audit"]).await?;
    let actions: Vec<&Value> = audit["changes"]
        .as_array()
        .into_iter()
        .flatten()
        .map(|change| &change["action"])
        .collect();
    assert!(
        actions.contains(&&Value::from("export_added")),
        "{actions:?}"
    );

    let directory = tempfile::tempdir()?;
    let backup = directory.path().join("catalog.backup");
    let backup = backup.to_string_lossy();
    let saved = json(&["snapshot", "save", &backup]).await?;
    assert_eq!(saved["clusters"][0]["id"], "east");
    let inspected = json(&["snapshot", "inspect", &backup]).await?;
    assert_eq!(inspected["revision"], saved["revision"]);
    let again = run_isthmus(&lab, &["snapshot", "save", &backup]).await?;
    assert!(
        again.code == Some(1) && again.stderr.contains("already exists"),
        "{again}"
    );

    let expectations: [(&[&str], i32, &str); 3] = [
        (
            &["explain", "nosuch.demo", "--from", "east"],
            5,
            "no cluster exports",
        ),
        (
            &["explain", "whoami.demo", "--from", "mars"],
            5,
            "no cluster named mars",
        ),
        (
            &["explain", "whoami", "--from", "east"],
            2,
            "the namespace is missing",
        ),
    ];
    for (args, code, message) in expectations {
        let ended = run_isthmus(&lab, args).await?;
        assert_eq!(ended.code, Some(code), "{args:?}: {ended}");
        assert!(ended.stderr.contains(message), "{args:?}: {ended}");
    }
    lab.stop("server-1", true).await?;
    let unreachable = run_isthmus(&lab, &["status"]).await?;
    assert_eq!(unreachable.code, Some(3), "{unreachable}");
    lab.down().await
}

#[tokio::test(flavor = "multi_thread")]
async fn operator_of_another_clusterset_is_rejected_with_exit_code_4() -> anyhow::Result<()> {
    let lab = start_small_lab().await?;
    let directory = tempfile::tempdir()?;
    let layout = multi_cluster_e2e_lab::layout::Layout::create(
        &directory.path().join("lab"),
        multi_cluster_e2e_lab::layout::Keep::Yes,
    )?;
    multi_cluster_e2e_lab::ca::create(&layout, &lab.topology().clusterset)?;
    let servers = lab.topology().api_addresses()[0].to_string();
    let identity = layout.admin().display().to_string();
    let ended = run(
        "isthmus",
        &["--servers", &servers, "--identity", &identity, "status"],
    )
    .await?;
    assert_eq!(ended.code, Some(4), "{ended}");

    // The same with the right CA certificate: the operator trusts the servers, but they do not
    // trust the operator.
    std::fs::copy(
        lab.layout().admin().join("ca.pem"),
        layout.admin().join("ca.pem"),
    )?;
    let ended = run(
        "isthmus",
        &["--servers", &servers, "--identity", &identity, "status"],
    )
    .await?;
    assert_eq!(ended.code, Some(4), "{ended}");
    lab.down().await
}
