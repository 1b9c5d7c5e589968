//! The documents to compare, and what could not be read.

use std::collections::BTreeSet;

use agent_manifests::yaml::{self, Node};
use agent_objects::source_state::{Problem, Severity};
use serde_json::Value;

use crate::json::decode_lossy;
use crate::kubernetes::{List, kind_of};

/// Maximum number of files that a warning names.
const MAX_NAMES: usize = 5;

/// An object, with its position if it is from a file.
pub(crate) struct Source {
    pub(crate) file: Option<String>,
    pub(crate) object: Value,
}

#[derive(Default)]
pub(crate) struct Input {
    pub(crate) sources: Vec<Source>,
    pub(super) unreadable: Vec<Problem>,
    pub(super) warnings: Vec<String>,
}

impl Input {
    /// The objects of files, also those in lists.
    pub(crate) fn from_files(files: &[(String, Vec<u8>)]) -> Self {
        let mut input = Self::default();

        let mut empty = BTreeSet::new();
        for (name, bytes) in files {
            match yaml::documents(bytes) {
                Err(error) => input
                    .unreadable
                    .push(error.into_problem(Severity::Error, name)),
                Ok(documents) if documents.is_empty() => {
                    empty.insert(name.as_str());
                }
                Ok(documents) => {
                    let objects = documents.iter().map(Node::to_json).flat_map(items);
                    input.sources.extend(objects.map(|object| Source {
                        file: Some(name.clone()),
                        object,
                    }));
                }
            }
        }

        input
            .warnings
            .extend(warning("these files are empty", &empty));
        input
    }
}

impl Source {
    /// The name of the file, without its directory.
    pub(super) fn file_name(&self) -> &str {
        self.file
            .as_deref()
            .and_then(|path| path.rsplit('/').next())
            .unwrap_or_default()
    }
}

fn items(object: Value) -> Vec<Value> {
    if kind_of(&object).ends_with("List") {
        decode_lossy::<List>(&object).items
    } else {
        vec![object]
    }
}

/// The document in a field. `None` if it is not YAML.
pub(super) fn embedded(text: &str) -> Option<Value> {
    Some(
        yaml::documents(text.as_bytes())
            .ok()?
            .first()
            .map(Node::to_json)
            .unwrap_or_default(),
    )
}

/// Warnings for documents without a result that can still lead to resources or settings of Istio.
pub(super) fn not_understood(unrelated: &[&Source]) -> Vec<String> {
    let mut charts = BTreeSet::new();

    let mut others = BTreeSet::new();
    for source in unrelated {
        let Source {
            file: Some(file),
            object,
        } = source
        else {
            continue;
        };

        let is_for_helm = matches!(
            kind_of(object),
            "" | "HelmRelease" | "Application" | "ApplicationSet"
        );
        let text = object.to_string();

        // As in a Template of OpenShift.
        let embeds_resource = text.contains(".istio.io/v1");

        if source.file_name() == "Chart.yaml" {
            charts.insert(file.as_str());
        } else if embeds_resource
            || (is_for_helm && (source.file_name().contains("istio") || text.contains("istio")))
        {
            others.insert(file.as_str());
        }
    }

    let charts = warning(
        "the templates of these Helm charts are not read, so pass the output of helm template",
        &charts,
    );
    let others = warning(
        "these files mention Istio, but configure none of its charts, so pass the manifests that they produce",
        &others,
    );
    charts.into_iter().chain(others).collect()
}

fn warning(message: &str, files: &BTreeSet<&str>) -> Option<String> {
    let names = Vec::from_iter(files.iter().copied().take(MAX_NAMES)).join(", ");
    match files.len().saturating_sub(MAX_NAMES) {
        0 if files.is_empty() => None,
        0 => Some(format!("{message}: {names}")),
        rest => Some(format!("{message}: {names} and {rest} more")),
    }
}
