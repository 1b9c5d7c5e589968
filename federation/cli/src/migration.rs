//! Compares the resources of an Istio installation with Isthmus, and derives chart values from
//! them.
//!
//! Reading order: `input` → [`Migration::new`] → `releases` and `values` (find the configuration) →
//! `charts` → `operator` → `mesh_config` → `gateways`; `controllers` → `workloads` → `ambient` →
//! `differences`. The verdicts of resources come from [`agent_manifests::verdict`].

mod ambient;
mod charts;
mod controllers;
mod differences;
mod gateways;
mod input;
mod mesh_config;
mod operator;
mod pointer;
mod releases;
mod specs;
mod values;
mod workloads;

use std::collections::BTreeSet;
use std::path::Path;

use agent_manifests::istio::is_mesh_api;
use agent_manifests::verdict::{self, Comparison, Verdict};
use agent_objects::source_state::Problem;
use agent_translate::MeshSettings;
use federation_model::Namespace;
use serde::Serialize;
use serde_json::{Value, json};

use self::controllers::{Controllers, Owner};
pub(crate) use self::input::{Input, Source};
use self::pointer::Fields;
use crate::json::{decode_lossy, merged};
use crate::kubernetes::{api_version_of, kind_of};
use crate::output::note;
use crate::values::Values;

/// The result of a comparison.
#[derive(Debug, Default, Serialize)]
pub(crate) struct Migration {
    /// All resources that concern the mesh, the unsupported ones last.
    pub(crate) resources: Vec<Resource>,
    /// The chart values that the results assume.
    pub(crate) values: Value,
    /// Number of Gateways, Ingresses, their classes and routes that belong to other controllers.
    pub(crate) other_controllers: usize,
    /// Number of documents without a setting of Istio.
    pub(crate) unrelated: usize,
    /// The files that do not parse.
    pub(crate) unreadable: Vec<Problem>,
    /// What the input lacks, and steps that the values need.
    pub(crate) warnings: Vec<String>,
}

#[derive(Debug, Serialize)]
pub(crate) struct Resource {
    #[serde(flatten)]
    pub(crate) comparison: Comparison,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) file: Option<String>,
}

/// What is known about the whole installation.
#[derive(Default)]
struct Installation {
    values: Value,
    /// The labels of gateway pods that the user owns.
    own_gateways: Vec<Value>,
    /// Each `meshConfig`, as written.
    mesh_configs: Vec<Value>,
    ambient_namespaces: BTreeSet<String>,
    /// Whether the input is from a cluster in which Istio's ambient mode runs.
    runs_ztunnel: bool,
    /// Whether Istio traces all requests by default, as with the profile `demo`.
    samples_all_requests: bool,
    warnings: Vec<String>,
}

impl Installation {
    /// The chart values so far. Some are copies of Istio's fields, which Helm validates later.
    fn chart_values(&self) -> Values {
        decode_lossy(&self.values)
    }

    /// Sets the chart value at a path such as `sidecars/enabled`. Null changes nothing.
    fn set(&mut self, path: &str, value: impl Serialize) {
        if let Some(value) = Some(json!(value)).filter(|value| !value.is_null()) {
            self.values = merged([
                &self.values,
                &path
                    .rsplit('/')
                    .fold(value, |value, key| json!({ key: value })),
            ]);
        }
    }

    /// Adds an entry to a list, once.
    fn add(&mut self, path: &str, entry: Value) {
        let list = self.values.list(&format!("/{path}"));
        if !list.contains(&entry) {
            self.set(path, [list, &[entry]].concat());
        }
    }

    /// Reports what the input lacks for an object. The verdict stays, because the rest can be in
    /// other files.
    fn warn(
        &mut self,
        Comparison {
            kind,
            namespace,
            name,
            ..
        }: &Comparison,
        message: &str,
    ) {
        let key = format!("{namespace}/{name}");
        let subject = format!("{kind} {}", key.trim_start_matches('/'));
        self.warnings
            .push(format!("{}: {message}", subject.trim_end()));
    }

    /// The settings of an agent with these values, as far as the translation of files depends on
    /// them.
    fn settings(&self) -> MeshSettings {
        let names = self.chart_values().sidecars.root_namespaces.into_iter();
        let root = names
            .filter_map(|name| name.parse::<Namespace>().ok())
            .collect();
        MeshSettings {
            root,
            cluster_domain: self
                .chart_values()
                .cluster_domain
                .parse()
                .unwrap_or_default(),
            ..MeshSettings::default()
        }
    }
}

impl Migration {
    pub(crate) fn new(
        Input {
            sources,
            unreadable,
            warnings,
        }: Input,
    ) -> Self {
        let values = json!({"semantics": "istio", "sidecars": {"enabled": true}, "ingress": {"enabled": true}, "telemetry": {"enabled": true}});
        let mut installation = Installation {
            values,
            warnings,
            ..Installation::default()
        };

        let mut migration = Self {
            unreadable,
            ..Self::default()
        };

        // Resources refer to the providers, classes and gateways of the installation.
        let mut objects = Vec::new();

        for source in &sources {
            match charts::compare(source, &mut installation) {
                Some(comparison) => migration.push(source, comparison),
                None => objects.push(source),
            }
        }

        let controllers = Controllers::new(&sources, &installation);
        let mut resources = Vec::new();
        let mut unrelated = Vec::new();

        for source in objects {
            match controllers.owner(&source.object) {
                Owner::Other => migration.other_controllers += 1,
                Owner::Istio(comparison) => migration.push(source, comparison),
                Owner::Mesh if is_mesh_api(api_version_of(&source.object)) => {
                    resources.push(source)
                }
                Owner::Mesh => {
                    match workloads::compare(&source.object, &sources, &mut installation) {
                        Some(comparison) => migration.push(source, comparison),
                        None => unrelated.push(source),
                    }
                }
            }
        }

        let services = sources
            .iter()
            .filter(|source| kind_of(&source.object) == "Service");

        let translated: Vec<_> = resources
            .iter()
            .copied()
            .chain(services)
            .map(|source| &source.object)
            .collect();

        for (source, compared) in resources
            .into_iter()
            .zip(verdict::compare(&translated, installation.settings()))
        {
            match compared {
                Some(mut comparison) => {
                    differences::add(&source.object, &mut comparison, &mut installation);
                    migration.push(source, comparison);
                }
                None => migration.other_controllers += 1,
            }
        }

        migration.finish(installation, &unrelated)
    }

    fn push(&mut self, source: &Source, comparison: Comparison) {
        self.resources.push(Resource {
            comparison,
            file: source.file.clone(),
        });
    }

    fn finish(mut self, mut installation: Installation, unrelated: &[&Source]) -> Self {
        ambient::add_label(&mut installation);
        let Installation {
            values,
            mesh_configs,
            mut warnings,
            ..
        } = installation;

        if mesh_configs.len() > 1 {
            let count = mesh_configs.len();
            warnings.push(format!(
                "the values combine {count} meshConfigs, and the last one wins: pass those of one cluster"
            ));
        }

        warnings.extend(input::not_understood(unrelated));
        if self.resources.is_empty() {
            warnings.push("the input has no resource and no configuration of Istio".to_owned());
        }

        self.resources
            .sort_by_key(|Resource { comparison: it, .. }| {
                (
                    it.result,
                    it.namespace.clone(),
                    it.kind.clone(),
                    it.name.clone(),
                )
            });

        Self {
            values,
            warnings,
            unrelated: unrelated.len(),
            ..self
        }
    }

    pub(crate) fn count(&self, verdict: Verdict) -> usize {
        self.resources
            .iter()
            .filter(|resource| resource.comparison.result == verdict)
            .count()
    }
}

/// The chart values for a file that configures Istio. Prints what they leave out. `None` for other
/// files, which Helm reads.
pub(crate) fn values_of_file(path: &Path) -> Option<Value> {
    // A pipe can be read only once.
    if !path.is_file() {
        return None;
    }

    let bytes = crate::input::read(path, agent_manifests::limits::MAX_FILE_BYTES).ok()?;
    let input = Input::from_files(&[(String::new(), bytes)]);
    if !input.sources.iter().any(releases::is_unambiguous) {
        return None;
    }

    let Migration {
        resources,
        values,
        warnings,
        ..
    } = Migration::new(input);

    for detail in resources
        .iter()
        .flat_map(|resource| &resource.comparison.details)
        .chain(&warnings)
    {
        note(format_args!("{}: {detail}", path.display()));
    }

    note("Istio's injection labels need --set sidecars.istio=true, once Istio no longer runs");
    Some(values)
}
