//! What is wrong with manifests before they are applied.

use std::collections::BTreeMap;

use agent_objects::source_state::{Problem, Reason};
use agent_objects::{GLOBAL_NAMESPACE, PeerAuthentication, Table};
use agent_policy::{ISTIO_ROOT, RootNamespaces};
use agent_translate::workloads::peer_authentication::PeerPolicies;
use agent_translate::{MeshSettings, analysis};
use serde_json::Value;

use crate::merge::merge;
use crate::object::{Contents, Found};
use crate::yaml::{self, Diagnostic, Node};

/// The result for some files.
#[derive(Debug, Default)]
pub struct Analysis {
    /// Number of valid objects that Isthmus uses.
    pub objects: usize,
    /// By file and line.
    pub problems: Vec<Problem>,
    /// All documents, also those of other kinds. A List is replaced by its items.
    pub manifests: Vec<Value>,
    /// The PeerAuthentications among the objects.
    policies: Table<PeerAuthentication>,
    root: RootNamespaces,
}

impl Analysis {
    pub fn has_peer_authentications(&self) -> bool {
        !self.policies.is_empty()
    }

    /// Whether the files require mTLS for a port of a pod with these labels.
    pub fn requires_mtls(
        &self,
        namespace: &str,
        labels: &BTreeMap<String, String>,
        port: u16,
    ) -> bool {
        PeerPolicies::new(&self.policies, &self.root)
            .required_by_labels(namespace, labels)
            .contains(port)
    }
}

/// Analyses files: their names and contents. Documents without a `kind`, and kinds that do not
/// concern Isthmus, are ignored. `isthmus-system` is always a root namespace.
pub fn analyze(files: &[(String, Vec<u8>)], mut settings: MeshSettings) -> Analysis {
    add_implied_roots(&mut settings);
    let mut problems = Vec::new();

    let mut manifests = Vec::new();
    let mut found: Vec<(&str, Vec<Found>)> = Vec::new();
    for (name, bytes) in files {
        let contents = match yaml::documents(bytes) {
            Ok(mut documents) => {
                documents.retain(|document| document.get("kind").is_some());
                manifests.extend(documents.iter().flat_map(items));
                Contents::of(&documents, &settings.cluster_domain)
            }
            Err(error) => error.into(),
        };

        let (objects, of_file) = contents.into_parts(name);
        problems.extend(
            of_file
                .into_iter()
                .filter(|problem| problem.reason != Reason::NotRead),
        );
        found.push((name, objects));
    }

    let (objects, duplicates) = merge(
        found
            .iter()
            .map(|(name, objects)| (*name, objects.as_slice())),
    );
    problems.extend(duplicates);

    let findings = analysis::check_files(&objects, &settings);
    problems.extend(
        findings
            .into_iter()
            .filter_map(|finding| locate(finding, &found)),
    );

    problems.sort_by(|a, b| (&a.file, a.line, a.column).cmp(&(&b.file, b.line, b.column)));
    let count = found.iter().map(|(_, objects)| objects.len()).sum();
    Analysis {
        objects: count,
        problems,
        manifests,
        policies: objects.peer_authentications,
        root: settings.root,
    }
}

/// The items of a List, or else the document itself.
fn items(document: &Node) -> Vec<Value> {
    let mut object = document.to_json();
    match object.get_mut("items").map(Value::take) {
        Some(Value::Array(items)) => items,
        _ => vec![object],
    }
}

/// Adds the root namespaces that the chart always sets.
pub(crate) fn add_implied_roots(settings: &mut MeshSettings) {
    let mut implied = vec![GLOBAL_NAMESPACE];
    if settings.semantics.is_istio() {
        implied.push(ISTIO_ROOT);
    }

    settings.root = implied
        .into_iter()
        .flat_map(str::parse)
        .chain(settings.root.iter().cloned())
        .collect();
}

/// Adds the position of its field to a finding.
fn locate(finding: Problem, found: &[(&str, Vec<Found>)]) -> Option<Problem> {
    let (kind, key) = finding.resource()?;
    let is_concerned = |found: &&Found| found.id.kind == kind.title() && found.id.key == *key;

    // The first definition applies.
    let (file, object) = found
        .iter()
        .find_map(|(file, objects)| Some((file, objects.iter().find(is_concerned)?)))?;
    let error = Diagnostic::at(
        object.document.as_ref()?,
        finding.field.as_ref()?,
        finding.message,
    );
    Some(
        Diagnostic {
            reason: finding.reason,
            ..error
        }
        .into_problem(finding.severity, file),
    )
}

#[cfg(test)]
mod tests;
