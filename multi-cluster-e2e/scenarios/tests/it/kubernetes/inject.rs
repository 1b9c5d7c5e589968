//! kubectl reads the same values before and after `isthmus inject`.

use std::path::Path;

use anyhow::ensure;
use multi_cluster_e2e_kube::binaries::Binaries;
use multi_cluster_e2e_scenarios::run;
use serde_json::{Value, json};
use tokio::process::Command;

/// Scalars on which versions or parsers of YAML disagree.
const SCALARS: &[&str] = &[
    "0400",
    "'0400'",
    "0o17",
    "0x1F",
    "1_000",
    "1e3",
    "'1e3'",
    "1.10",
    "'1.10'",
    "+1",
    "08",
    "yes",
    "'yes'",
    "No",
    "y",
    "'n'",
    "on",
    "'off'",
    "TRUE",
    "'null'",
    "'~'",
    "12:30",
    "2027-01-09",
    "''",
    "\"\\ta\\n\"",
    "\" a \"",
    "'#a'",
    "'a: b'",
    "\"\\e\"",
    "'='",
    "ü",
];

#[tokio::test]
async fn kubectl_reads_the_same_values_after_inject() -> anyhow::Result<()> {
    let directory = tempfile::tempdir()?;
    let [settings, before, after] =
        ["settings.json", "before.yaml", "after.yaml"].map(|name| directory.path().join(name));

    let fields = json!({
        "cluster": "east", "trust_domain": "east.lab", "agent": "agent:15012",
        "ca_config_map": "ca", "proxy_image": "envoy", "capture_image": "isthmus",
    });
    std::fs::write(&settings, fields.to_string())?;

    let mut pod = "apiVersion: v1\nkind: Pod\nmetadata: {name: web, namespace: shop}\n\
        spec:\n  containers: [{name: app, image: web}]\nvalues:\n"
        .to_owned();
    pod.extend(
        SCALARS
            .iter()
            .map(|it| format!("- {{on: {it}, 'no': {it}}}\n")),
    );
    std::fs::write(&before, pod)?;

    let paths = [&settings, &before].map(|path| path.display().to_string());
    let injected = run(
        "isthmus",
        &["inject", "--settings", &paths[0], "-f", &paths[1]],
    )
    .await?;
    ensure!(injected.stdout.contains("isthmus-proxy"), "{injected}");
    std::fs::write(&after, injected.stdout)?;

    let expected = read_with_kubectl(&before).await?;
    assert_eq!(expected.len(), SCALARS.len());
    assert_eq!(read_with_kubectl(&after).await?, expected);
    Ok(())
}

/// The field `values` of an object. This command of kubectl needs no API server.
async fn read_with_kubectl(file: &Path) -> anyhow::Result<Vec<Value>> {
    let output = Command::new(Binaries::find()?.program("kubectl"))
        .args(["label", "--local", "a=b", "--output=json", "--filename"])
        .arg(file)
        .output()
        .await?;
    ensure!(output.status.success(), "{output:?}");

    let object: Value = serde_json::from_slice(&output.stdout)?;
    Ok(serde_json::from_value(object["values"].clone())?)
}
