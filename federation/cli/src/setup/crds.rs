//! The CRDs of the chart in a cluster.

use serde::Deserialize;

use super::helm::{Release, crd_names};
use crate::failure::Failure;
use crate::kubectl::Cluster;
use crate::kubernetes::Object;

const RELEASE_NAME: &str = "meta.helm.sh/release-name";
const RELEASE_NAMESPACE: &str = "meta.helm.sh/release-namespace";

pub(crate) type Crd = Object<CrdSpec>;

#[derive(Default, Deserialize)]
#[serde(default)]
pub(crate) struct CrdSpec {
    names: Names,
    versions: Vec<Version>,
}

#[derive(Default, Deserialize)]
#[serde(default)]
struct Names {
    kind: String,
}

#[derive(Default, Deserialize)]
#[serde(default)]
struct Version {
    schema: Validation,
}

#[derive(Default, Deserialize)]
#[serde(default)]
struct Validation {
    #[serde(rename = "openAPIV3Schema")]
    open_api: Schema,
}

#[derive(Default, Deserialize)]
#[serde(default)]
struct Schema {
    description: String,
}

/// The installed CRDs that are copies of ours, of any release.
pub(crate) async fn own(cluster: &Cluster) -> Result<Vec<Crd>, Failure> {
    let names = crd_names();
    let mut found = cluster
        .list(
            &["crd"]
                .into_iter()
                .chain(names.iter().map(String::as_str))
                .collect::<Vec<_>>(),
        )
        .await?;

    found.retain(is_own);
    Ok(found)
}

/// Release 0.1 left no owner in its CRDs, and Istio leaves our annotations in those that it
/// overwrites. So the description decides: ours begin with an article and the kind, those of the
/// Kubernetes SIGs with the kind, and Istio's have none.
fn is_own(crd: &Crd) -> bool {
    let Some(version) = crd.spec.versions.first() else {
        return false;
    };

    let description = &version.schema.open_api.description;
    ["A", "An"]
        .iter()
        .any(|article| description.starts_with(&format!("{article} {} ", crd.spec.names.kind)))
}

/// Gives our CRDs without an owner to a release, so that the chart upgrades them.
pub(crate) async fn adopt(cluster: &Cluster, release: &Release) -> Result<(), Failure> {
    let own = own(cluster).await?;
    let names: Vec<&str> = own
        .iter()
        .filter(|crd| crd.annotation(RELEASE_NAME).is_empty())
        .map(Crd::name)
        .collect();
    if names.is_empty() {
        return Ok(());
    }

    let metadata = serde_json::json!({"metadata": {
        "labels": {"app.kubernetes.io/managed-by": "Helm"},
        "annotations": {RELEASE_NAME: release.name, RELEASE_NAMESPACE: cluster.namespace, "helm.sh/resource-policy": "keep"},
    }});

    cluster
        .run(
            &[
                &[
                    "patch",
                    "crd",
                    "--type=merge",
                    "--patch",
                    &metadata.to_string(),
                ],
                &names[..],
            ]
            .concat(),
        )
        .await
        .map(drop)
}

#[cfg(test)]
mod tests {
    use serde_json::{Value, json};

    use super::*;
    use crate::json::typed;

    #[test]
    fn only_crds_of_the_chart_are_recognized() {
        let directory =
            std::fs::read_dir(concat!(env!("CARGO_MANIFEST_DIR"), "/../../deploy/crds")).unwrap();
        for file in directory.map(|entry| entry.unwrap().path()) {
            let crd = serde_saphyr::from_str(&std::fs::read_to_string(&file).unwrap()).unwrap();
            assert!(is_own(&typed(&crd)), "{file:?}");
        }

        for description in [
            json!(
                "ServiceExport declares that the Service should be consumable from other clusters."
            ),
            Value::Null,
        ] {
            let versions = json!([{"schema": {"openAPIV3Schema": {"description": description}}}]);
            assert!(!is_own(&typed(
                &json!({"spec": {"names": {"kind": "ServiceExport"}, "versions": versions}})
            )));
        }
    }
}
