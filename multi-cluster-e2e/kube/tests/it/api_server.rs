//! Tests with a running API server.
#![allow(
    clippy::indexing_slicing,
    reason = "a test knows the objects that it made itself"
)]

use std::time::Duration;

use multi_cluster_e2e_kube::audit::AuditEvent;
use multi_cluster_e2e_kube::options::ADMIN;
use multi_cluster_e2e_kube::{ApiServer, Kind, Objects, Options, crds};
use multi_cluster_e2e_lab::process::Status;
use multi_cluster_e2e_lab::process::proc_stat::is_alive;
use serde_json::{Value, json};

const TIMEOUT: Duration = Duration::from_secs(60);

fn config_map(namespace: &str, name: &str, value: &str) -> Value {
    json!({
        "apiVersion": "v1", "kind": "ConfigMap",
        "metadata": {"namespace": namespace, "name": name}, "data": {"key": value},
    })
}

#[tokio::test(flavor = "multi_thread")]
async fn restart_keeps_objects_and_audit_log_names_users() -> anyhow::Result<()> {
    let api = ApiServer::start(
        Options {
            audit: true,
            ..Options::default()
        }
        .with_user("reader"),
    )
    .await?;
    let objects = api.objects().await?;
    objects.apply(config_map("default", "a", "1")).await?;
    let mark = api.audit_mark()?;
    objects.apply(config_map("default", "b", "2")).await?;
    let unprivileged = Objects::new(api.client("reader").await?);
    assert!(
        unprivileged
            .apply(config_map("default", "c", "3"))
            .await
            .is_err(),
        "RBAC is off"
    );

    api.stop_api().await?;
    assert!(objects.get(Kind::CONFIG_MAP, "default", "a").await.is_err());
    api.start_api().await?;
    let found = objects
        .get(Kind::CONFIG_MAP, "default", "b")
        .await?
        .unwrap_or_default();
    assert_eq!(found["data"]["key"], "2");

    let in_default = |event: &AuditEvent| {
        event
            .object_ref
            .as_ref()
            .is_some_and(|o| o.resource == "configmaps" && o.namespace == "default")
    };
    let writes: Vec<_> = api
        .audit_writes(&mark)?
        .into_iter()
        .filter(in_default)
        .collect();
    let brief: Vec<String> = writes.iter().map(AuditEvent::brief).collect();
    assert_eq!(
        brief,
        [
            "patch configmaps default/b 201",
            "patch configmaps default/c 403"
        ]
    );
    assert_eq!(
        writes
            .iter()
            .map(|w| w.user.username.as_str())
            .collect::<Vec<_>>(),
        [ADMIN, "reader"]
    );
    api.stop().await;
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn frozen_api_server_answers_after_thaw() -> anyhow::Result<()> {
    let api = ApiServer::start(Options::default()).await?;
    let objects = api.objects().await?;
    api.freeze()?;

    let mut request =
        tokio::spawn(async move { objects.get(Kind::NAMESPACE, "", "default").await });
    assert!(
        tokio::time::timeout(Duration::from_millis(300), &mut request)
            .await
            .is_err(),
        "it answered"
    );

    api.thaw()?;
    assert!(request.await??.is_some());

    api.stop().await;
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn serves_our_crds_and_deletes_owned_objects() -> anyhow::Result<()> {
    let api = ApiServer::start(Options::cluster()).await?;
    api.install_crds(&crds::ours()?).await?;
    let objects = api.objects().await?;
    objects.create_namespace("demo").await?;

    let owner = objects
        .apply(json!({
            "apiVersion": "multicluster.x-k8s.io/v1beta1", "kind": "ServiceImport",
            "metadata": {"namespace": "demo", "name": "echo"},
            "spec": {"type": "ClusterSetIP", "ports": [{"port": 80, "protocol": "TCP"}]},
        }))
        .await?;

    let mut owned = config_map("demo", "owned", "1");
    owned["metadata"]["ownerReferences"] = json!([{
        "apiVersion": owner["apiVersion"], "kind": owner["kind"],
        "name": owner["metadata"]["name"], "uid": owner["metadata"]["uid"],
    }]);

    objects.apply(owned).await?;
    objects.delete(Kind::SERVICE_IMPORT, "demo", "echo").await?;
    objects
        .wait_deleted(Kind::CONFIG_MAP, ("demo", "owned"), TIMEOUT)
        .await?;

    objects.delete(Kind::NAMESPACE, "", "demo").await?;
    objects
        .wait_deleted(Kind::NAMESPACE, ("", "demo"), TIMEOUT)
        .await?;
    api.stop().await;
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn drop_leaves_no_process_or_file() -> anyhow::Result<()> {
    let api = ApiServer::start(Options::default()).await?;
    let kubeconfig = api.kubeconfig(ADMIN)?;

    // A frozen process ignores SIGTERM.
    api.freeze()?;
    let processes = api.processes();
    drop(api);

    for (name, status) in processes {
        let Status::Running { pid, started } = status else {
            anyhow::bail!("{name} did not run")
        };
        assert!(!is_alive(pid, started), "{name} still runs");
    }

    assert!(!kubeconfig.exists());

    Ok(())
}
