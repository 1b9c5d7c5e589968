//! Runs Helm 3 or 4 with the chart that this binary contains.

use std::fs;
use std::path::Path;

use federation_model::release::parse_version;
use include_dir::{Dir, include_dir};
use serde::Deserialize;
use serde::de::DeserializeOwned;
use serde_json::Value;
use tempfile::TempDir;
use tokio::process::Command;

use super::{problem, removed_values};
use crate::arguments::ChartArgs;
use crate::failure::{Failure, Kind};
use crate::json::merged;
use crate::kubectl::{Cluster, ToolError, execute};
use crate::kubernetes::Object;
use crate::migration;
use crate::output::note;
use crate::values::Values;

static CHART: Dir<'_> = include_dir!("$ISTHMUS_CHART");
/// The first version with `--dry-run=server` and all template functions of the chart.
const OLDEST: (u64, u64) = (3, 14);

/// `helm`, and the chart in a temporary directory.
#[derive(Debug)]
pub(crate) struct Helm {
    directory: TempDir,
    major_version: u64,
}

/// A release of the chart.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub(crate) struct Release {
    pub(crate) name: String,
    /// The version of its chart. `None`: it is not installed.
    pub(crate) version: Option<String>,
    /// The values that differ from the defaults, without those that the chart has removed.
    pub(crate) values: Value,
    /// The revision of an operation that did not end.
    pending: Option<u64>,
    /// Whether a tool applies it from Git. `values` then has only what its objects show.
    pub(crate) is_synced: bool,
}

impl Release {
    pub(super) fn synced(name: &str, version: Option<String>, values: Value) -> Self {
        Self {
            name: name.to_owned(),
            version,
            values,
            pending: None,
            is_synced: true,
        }
    }
}

/// The output of `helm get metadata`.
#[derive(Default, Deserialize)]
#[serde(default)]
struct ReleaseMetadata {
    version: String,
    status: String,
    revision: u64,
}

/// The output of `helm upgrade --dry-run`.
#[derive(Default, Deserialize)]
#[serde(default)]
struct DryRunOutput {
    manifest: String,
}

/// The values with the defaults of the chart.
pub(crate) fn with_defaults(values: &Value) -> Result<Values, Failure> {
    Values::decode(&merged([&defaults(), values]))
}

pub(crate) fn defaults() -> Value {
    serde_saphyr::from_str(chart_file("values.yaml")).unwrap_or_default()
}

/// Empty if the chart has no such file.
pub(super) fn chart_file(path: &str) -> &'static str {
    CHART
        .get_file(path)
        .and_then(|file| file.contents_utf8())
        .unwrap_or_default()
}

/// Whether this is the repository of a published release, whose image is for amd64 and arm64.
pub(crate) fn is_published_image(repository: &str) -> bool {
    // In the sources, the default is the local name that `make images` gives.
    repository.contains('/')
        && with_defaults(&Value::Null).is_ok_and(|values| values.image.repository == repository)
}

/// The names of the chart's CRDs.
pub(crate) fn crd_names() -> Vec<String> {
    let files = CHART.get_dir("files/crds").into_iter().flat_map(Dir::files);
    let stems = files.filter_map(|file| file.path().file_stem()?.to_str()?.split_once('_'));
    stems
        .map(|(group, plural)| format!("{plural}.{group}"))
        .collect()
}

/// Writes the chart without its tests.
pub(crate) fn extract_chart(directory: &Path) -> Result<(), Failure> {
    let extract = || {
        fs::create_dir_all(directory)?;
        CHART.extract(directory)?;
        fs::remove_dir_all(directory.join("ci"))?;
        fs::remove_file(directory.join("test.sh"))?;
        fs::remove_file(directory.join("schemas.py"))
    };
    extract().map_err(Failure::from_io)
}

impl Helm {
    pub(crate) async fn new() -> Result<Self, Failure> {
        let version = run(
            Command::new("helm"),
            &["version", "--template", "{{.Version}}"],
            "",
        )
        .await?;
        if parse_version(&version) < OLDEST {
            return Err(problem(
                format!("helm {version} is too old"),
                format!("install Helm {}.{} or newer", OLDEST.0, OLDEST.1),
            ));
        }

        let directory = tempfile::tempdir().map_err(Failure::from_io)?;
        CHART.extract(directory.path()).map_err(Failure::from_io)?;
        Ok(Self {
            directory,
            major_version: parse_version(&version).0,
        })
    }

    /// The values of `--values` and `--set`. Helm parses them, with a chart that only prints them.
    pub(crate) async fn given_values(&self, arguments: &ChartArgs) -> Result<Value, Failure> {
        let chart = tempfile::tempdir().map_err(Failure::from_io)?;
        let write = || {
            fs::create_dir(chart.path().join("templates"))?;
            fs::write(
                chart.path().join("Chart.yaml"),
                "{apiVersion: v2, name: values, version: 1.0.0}",
            )?;

            fs::write(
                chart.path().join("templates/values.yaml"),
                "values: {{ toJson .Values }}",
            )
        };

        write().map_err(Failure::from_io)?;
        let mut helm = Command::new("helm");
        helm.arg("template").arg(chart.path());

        for (index, file) in arguments.files.iter().enumerate() {
            let converted = chart.path().join(format!("istio-{index}.json"));
            let values = migration::values_of_file(file)
                .map(|values| fs::write(&converted, values.to_string()));
            helm.arg("--values").arg(
                values
                    .transpose()
                    .map_err(Failure::from_io)?
                    .map_or(file, |()| &converted),
            );
        }

        helm.args(arguments.set.iter().flat_map(|values| ["--set", values]));
        let output = execute(helm, "", "template")
            .await
            .map_err(|failure| failure.with_kind(Kind::Usage))?;

        parse(
            output
                .lines()
                .find_map(|line| line.strip_prefix("values: "))
                .unwrap_or_default(),
        )
    }

    /// The release that has installed a workload, such as `deployment/isthmus-agent`, or else the
    /// one named `default`.
    pub(crate) async fn release(
        &self,
        cluster: &Cluster,
        workload: &str,
        default: &str,
    ) -> Result<Release, Failure> {
        let found: Vec<Object> = cluster.list(&[workload]).await?;
        let name = found.first().map_or(default, |object| {
            object.annotation("meta.helm.sh/release-name")
        });
        if name.is_empty() {
            let cause = format!(
                "{workload} in {} does not belong to a Helm release",
                cluster.context
            );
            return Err(problem(
                cause,
                "change it with the tool that has applied it, such as Argo CD",
            ));
        }

        let get =
            async |part| run(in_cluster(cluster), &["get", part, name, "-o", "json"], "").await;

        let metadata: ReleaseMetadata = match get("metadata").await {
            Err(failure) if failure.is(ToolError::UnknownRelease) => {
                return Ok(Release {
                    name: name.to_owned(),
                    ..Release::default()
                });
            }
            result => parse(&result?)?,
        };

        Ok(Release {
            name: name.to_owned(),
            version: Some(without_build_metadata(&metadata.version).to_owned()),
            values: removed_values::migrate(parse(&get("values").await?)?),
            pending: metadata
                .status
                .starts_with("pending")
                .then_some(metadata.revision),
            is_synced: false,
        })
    }

    /// Validates the values, and returns the objects of one template. Needs no cluster.
    pub(crate) async fn render(
        &self,
        values: &Value,
        template: &str,
    ) -> Result<Vec<Value>, Failure> {
        let chart = self.directory.path().to_string_lossy();
        let arguments = [
            "template",
            "isthmus",
            &chart,
            "--kube-version=1.30.0",
            "--values=-",
            "--show-only",
            template,
        ];

        let invalid = |failure: Failure| {
            failure
                .with_kind(Kind::Usage)
                .hint(crate::values::CORRECT_VALUES)
        };

        let manifests = run(Command::new("helm"), &arguments, &values.to_string())
            .await
            .map_err(invalid)?;
        serde_saphyr::from_multiple(&manifests)
            .map_err(|error| Failure::new(Kind::Refused, error.to_string()))
    }

    /// Installs or upgrades a release with exactly these values. Does not wait for its pods.
    pub(crate) async fn apply(
        &self,
        cluster: &Cluster,
        release: &Release,
        values: &Value,
    ) -> Result<(), Failure> {
        if let Some(revision) = release.pending {
            // Helm rejects all other operations while this record exists.
            note(format_args!(
                "discarding the interrupted revision {revision} of the release {}",
                release.name
            ));

            cluster
                .delete(&[
                    "secret",
                    &format!("sh.helm.release.v1.{}.v{revision}", release.name),
                ])
                .await?;
        }

        // Helm 3 also overwrites the fields that others have changed. Helm 4 does that only with
        // server-side apply, which it does not choose for a release that Helm 3 has written.
        let force: &[&str] = if self.major_version > 3 {
            &["--server-side=true", "--force-conflicts"]
        } else {
            &[]
        };

        self.upgrade(cluster, release, values, force)
            .await
            .map(drop)
    }

    /// The manifests that [`Self::apply`] would apply, without Secrets. Empty after an interrupted
    /// operation, which only `apply` may discard.
    pub(crate) async fn manifests(
        &self,
        cluster: &Cluster,
        release: &Release,
        values: &Value,
    ) -> Result<String, Failure> {
        // Helm would reject the existing objects, because no release owns them.
        if release.is_synced {
            let chart = self.directory.path().to_string_lossy();
            let template = [
                "template",
                &release.name,
                &chart,
                "--no-hooks",
                "--kube-version=1.30.0",
                "--values=-",
            ];
            let manifests = run(in_cluster(cluster), &template, &values.to_string()).await?;
            return Ok(without_secrets(&manifests));
        }

        if release.pending.is_some() {
            note(format_args!(
                "warning: an operation on the release {} was interrupted, so it gets no dry run",
                release.name
            ));
            return Ok(String::new());
        }

        let output = self
            .upgrade(
                cluster,
                release,
                values,
                &["--dry-run=server", "-o", "json"],
            )
            .await?;

        // Helm 3 first prints that the release does not exist.
        let output: DryRunOutput = parse(output.lines().last().unwrap_or_default())?;
        Ok(without_secrets(&output.manifest))
    }

    async fn upgrade(
        &self,
        cluster: &Cluster,
        release: &Release,
        values: &Value,
        more: &[&str],
    ) -> Result<String, Failure> {
        let chart = self.directory.path().to_string_lossy();
        let arguments = [
            &[
                "upgrade",
                "--install",
                &release.name,
                &chart,
                "--reset-values",
                "--values=-",
            ],
            more,
        ]
        .concat();

        let result = run(in_cluster(cluster), &arguments, &values.to_string()).await;
        result.map_err(|failure| {
            failure
                .with_kind(Kind::Refused)
                .hint("remove the cause, and run this command again")
        })
    }

    pub(crate) async fn uninstall(
        &self,
        cluster: &Cluster,
        release: &Release,
    ) -> Result<(), Failure> {
        run(
            in_cluster(cluster),
            &["uninstall", &release.name, "--ignore-not-found"],
            "",
        )
        .await
        .map(drop)
    }
}

/// Flux appends a digest to the version of a chart, as in `0.4.0+69e45f08`.
fn without_build_metadata(version: &str) -> &str {
    version.split_once('+').map_or(version, |(own, _)| own)
}

/// Helm 3.14 has no `--hide-secret`.
fn without_secrets(manifests: &str) -> String {
    let is_secret = |document: &&str| document.lines().any(|line| line == "kind: Secret");
    manifests
        .split_inclusive("\n---\n")
        .filter(|document| !is_secret(document))
        .collect()
}

fn in_cluster(cluster: &Cluster) -> Command {
    let mut helm = cluster.configure(Command::new("helm"));
    helm.args(["--kube-context", &cluster.context]);
    helm
}

async fn run(mut helm: Command, arguments: &[&str], input: &str) -> Result<String, Failure> {
    helm.args(arguments);
    execute(helm, input, arguments.first().unwrap_or(&"")).await
}

fn parse<T: DeserializeOwned>(output: &str) -> Result<T, Failure> {
    serde_json::from_str(output)
        .map_err(|error| Failure::new(Kind::Refused, format!("helm printed invalid JSON: {error}")))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::verbs::version::VERSION;

    #[test]
    fn contained_chart_has_this_version_its_defaults_and_the_crds() {
        let chart: Value = serde_saphyr::from_str(
            CHART
                .get_file("Chart.yaml")
                .unwrap()
                .contents_utf8()
                .unwrap(),
        )
        .unwrap();

        assert_eq!([&chart["version"], &chart["appVersion"]], [VERSION; 2]);
        assert_eq!(
            with_defaults(&Value::Null)
                .unwrap()
                .server
                .service
                .api_node_port,
            30_400
        );
        assert!(crd_names().contains(&"serviceexports.multicluster.x-k8s.io".to_owned()));
    }

    #[test]
    fn version_of_flux_is_that_of_the_chart() {
        assert_eq!(without_build_metadata("0.4.0+69e45f08"), "0.4.0");
        assert_eq!(without_build_metadata("0.5.0-rc.1"), "0.5.0-rc.1");
    }

    #[test]
    fn printed_manifests_have_no_secrets() {
        let [first, last] = [
            "---\nkind: Service\n---\n",
            "kind: Role\nrules:\n  kind: Secret\n",
        ];
        let secret = "# Source: a.yaml\nkind: Secret\ndata: {url: PLANTED}\n---\n";
        assert_eq!(
            without_secrets(&[first, secret, last].concat()),
            [first, last].concat()
        );
    }
}
