//! Compares the resources of an Istio installation with Isthmus, and derives chart values from them.
//!
//! Reading order: [`Migration::new`] → `operator` → `mesh_config` → `gateways` → `workloads` → `differences`.

mod differences;
mod gateways;
mod mesh_config;
mod operator;
mod workloads;

use std::fmt;
use std::path::Path;

use agent_manifests::object::Contents;
use agent_manifests::yaml;
use agent_objects::source_state::{Reason, Severity};
use serde::Serialize;
use serde_json::{Value, json};

use crate::json::{Fields, merged};
use crate::output::note;

/// An object, with its position if it is from a file.
pub(crate) struct Source {
    pub(crate) file: Option<String>,
    pub(crate) object: Value,
}

/// The result of a comparison.
#[derive(Debug, Serialize)]
pub(crate) struct Migration {
    /// All resources that concern the mesh, the unsupported ones last.
    pub(crate) resources: Vec<Comparison>,
    /// The chart values that the results assume.
    pub(crate) values: Value,
}

#[derive(Debug, Serialize)]
pub(crate) struct Comparison {
    pub(crate) result: Verdict,
    pub(crate) kind: String,
    pub(crate) namespace: String,
    pub(crate) name: String,
    #[serde(skip_serializing_if = "Option::is_none")]
    file: Option<String>,
    /// What differs, or what to use instead.
    pub(crate) details: Vec<String>,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize)]
#[serde(rename_all = "lowercase")]
pub(crate) enum Verdict {
    Same,
    Differs,
    Unsupported,
}

/// The differences of a resource, or why it has no effect.
type Outcome = Result<Vec<String>, String>;

/// What is known about the whole installation.
struct Installation {
    values: Value,
    /// The labels of gateway pods that the user owns.
    own_gateways: Vec<Value>,
}

impl Installation {
    /// Sets the chart value at a path such as `sidecars/enabled`. Null changes nothing.
    fn set(&mut self, path: &str, value: impl Serialize) {
        if let Some(value) = Some(json!(value)).filter(|value| !value.is_null()) {
            self.values =
                merged([&self.values, &path.rsplit('/').fold(value, |value, key| json!({ key: value }))]);
        }
    }

    /// Adds an entry to a list, once.
    fn add(&mut self, path: &str, entry: Value) {
        let list = self.values.list(&format!("/{path}"));
        if !list.contains(&entry) {
            self.set(path, [list, &[entry]].concat());
        }
    }
}

impl Migration {
    pub(crate) fn new(sources: &[Source]) -> Self {
        let values = json!({"semantics": "istio", "sidecars": {"enabled": true}, "ingress": {"enabled": true}, "telemetry": {"enabled": true}});
        let mut installation = Installation { values, own_gateways: Vec::new() };
        let is_routed = |Source { object, .. }: &&Source| {
            is_mesh_api(object.text("/apiVersion")) && operator::spec(object).is_none()
        };
        // Resources refer to the providers and gateways of the installation.
        let (last, first): (Vec<_>, Vec<_>) = sources.iter().partition(is_routed);
        let compared = first.into_iter().chain(last).filter_map(|source @ Source { file, object }| {
            let outcome = match operator::spec(object) {
                Some(spec) => Ok(operator::convert(spec, &mut installation)),
                None if is_routed(&source) => compare(object, &mut installation)?,
                None => workloads::compare(object, sources, &mut installation)?,
            };
            let (result, details) = match outcome {
                Ok(details) => (if details.is_empty() { Verdict::Same } else { Verdict::Differs }, details),
                Err(reason) => (Verdict::Unsupported, vec![reason]),
            };
            let [namespace, name] =
                ["/metadata/namespace", "/metadata/name"].map(|field| object.text(field).to_owned());
            let kind = object.at("/kind").as_str().unwrap_or("meshConfig").to_owned();
            Some(Comparison { result, kind, namespace, name, file: file.clone(), details })
        });
        let mut resources: Vec<_> = compared.collect();
        resources.sort_by_key(|it| (it.result, it.namespace.clone(), it.kind.clone(), it.name.clone()));
        Self { resources, values: installation.values }
    }

    pub(crate) fn count(&self, verdict: Verdict) -> usize {
        self.resources.iter().filter(|resource| resource.result == verdict).count()
    }
}

/// Decodes a resource as the agent does. `None` if it is for another controller.
fn compare(object: &Value, installation: &mut Installation) -> Option<Outcome> {
    let (_, problems) = Contents::parse(object.to_string().as_bytes()).into_parts("");
    match problems.first() {
        None => Some(differences::find(object, installation)),
        Some(problem) if problem.reason == Reason::NotRead => None,
        Some(problem) => {
            let field =
                problem.field.iter().filter(|field| *field != "kind").map(|field| format!("{field}: "));
            let effect = if object.text("/apiVersion").starts_with("security.") {
                "; a stricter policy replaces it"
            } else {
                ""
            };
            Some(Err(format!("{}{}{effect}", field.collect::<String>(), problem.message)))
        }
    }
}

/// Whether an `apiVersion` or the name of a CRD belongs to Istio or to the Gateway API.
pub(crate) fn is_mesh_api(name: &str) -> bool {
    let group = name.split('/').next().unwrap_or_default();
    [".istio.io", "gateway.networking.k8s.io", "gateway.networking.x-k8s.io"]
        .iter()
        .any(|api| group.ends_with(api))
}

/// The objects of a file, also those in lists.
pub(crate) fn parse(name: &str, bytes: &[u8]) -> Result<Vec<Source>, String> {
    let documents =
        yaml::documents(bytes).map_err(|error| error.into_problem(Severity::Error, name).to_string())?;
    let objects = documents.iter().map(yaml::Node::to_json);
    let objects = objects.flat_map(|it| {
        if it.text("/kind").ends_with("List") { it.list("/items").to_vec() } else { vec![it] }
    });
    Ok(objects.map(|object| Source { file: Some(name.to_owned()), object }).collect())
}

/// The chart values for a file that configures Istio. Prints what they leave out. `None` for other files, which Helm reads.
pub(crate) fn values_of_file(path: &Path) -> Option<Value> {
    // A pipe can be read only once.
    let bytes = path.is_file().then(|| std::fs::read(path).ok())??;
    let sources = parse("", &bytes)
        .ok()
        .filter(|all| all.iter().any(|source| operator::spec(&source.object).is_some()))?;
    let Migration { resources, values } = Migration::new(&sources);
    for detail in resources.iter().flat_map(|resource| &resource.details) {
        note(format_args!("{}: {detail}", path.display()));
    }
    note("Istio's injection labels need --set sidecars.istio=true, once Istio no longer runs");
    Some(values)
}

impl fmt::Display for Verdict {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.serialize(f)
    }
}
