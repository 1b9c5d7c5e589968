//! Whether resources have the same effect as in Istio. A verdict combines the decoder, the table of
//! fields, and the findings of the translation with Istio's semantics.

mod findings;
mod gateway_api;
#[cfg(test)]
mod tests;

use std::collections::BTreeMap;
use std::fmt;

use agent_objects::source_state::Reason;
use agent_objects::{LocalObjects, fields};
use agent_policy::{ClusterDomain, Semantics};
use agent_translate::MeshSettings;
use agent_translate::analysis::check_files;
use serde::Serialize;
use serde_json::Value;

use crate::analysis::add_implied_roots;
use crate::istio::{self, is_mesh_api, text};
use crate::object::{Contents, Found, ObjectId};

/// How a resource compares to Istio, from best to worst.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize)]
#[serde(rename_all = "snake_case")]
pub enum Verdict {
    /// It has the same effect.
    Same,
    /// It is a part of Istio itself, whose task Isthmus performs without it.
    NotNeeded,
    /// It applies, but with another effect.
    Differs,
    /// It has no effect, or its requests fail.
    Unsupported,
}

/// The verdict for one resource.
#[derive(Debug, Clone, PartialEq, Eq, Serialize)]
pub struct Comparison {
    /// The worst verdict of its details.
    pub result: Verdict,
    pub kind: String,
    /// `metadata.namespace`, as written.
    pub namespace: String,
    /// `metadata.name`.
    pub name: String,
    /// What differs, or what to use instead.
    pub details: Vec<String>,
}

impl Comparison {
    /// For an object without known differences.
    pub fn same(object: &Value) -> Self {
        let [kind, namespace, name] = ["/kind", "/metadata/namespace", "/metadata/name"]
            .map(|pointer| text(object, pointer).to_owned());
        Self {
            result: Verdict::Same,
            kind,
            namespace,
            name,
            details: Vec::new(),
        }
    }

    /// Adds a detail, once. The result becomes at least as bad as `verdict`.
    pub fn add(&mut self, verdict: Verdict, detail: impl Into<String>) {
        let detail = detail.into();
        self.result = self.result.max(verdict);
        if !self.details.contains(&detail) {
            self.details.push(detail);
        }
    }

    /// The same with one more detail.
    #[must_use]
    pub fn with(mut self, verdict: Verdict, detail: impl Into<String>) -> Self {
        self.add(verdict, detail);
        self
    }
}

/// One result for each object. `None`: it is not a resource of Istio or of the Gateway API, or the
/// agent leaves it to another controller.
///
/// Each namespace may have EnvoyFilters, because the chart values can allow them.
pub fn compare(objects: &[&Value], mut settings: MeshSettings) -> Vec<Option<Comparison>> {
    settings.semantics = Semantics::Istio;
    settings.envoy_filter_namespaces.insert("*".to_owned());
    add_implied_roots(&mut settings);
    let mut comparisons = Vec::new();

    // Files can define a resource several times, as for several environments. Each repetition is
    // translated separately.
    let mut repetitions: BTreeMap<ObjectId, usize> = BTreeMap::new();
    let mut translations: BTreeMap<usize, (LocalObjects, BTreeMap<ObjectId, usize>)> =
        BTreeMap::new();

    for (position, object) in objects.iter().enumerate() {
        let (comparison, found) = decode(object, &settings.cluster_domain);
        comparisons.push(comparison);

        let Some(Found {
            id,
            object: decoded,
            ..
        }) = found
        else {
            continue;
        };

        let repetition = *repetitions
            .entry(id.clone())
            .and_modify(|count| *count += 1)
            .or_default();
        let (local, positions) = translations.entry(repetition).or_default();
        decoded.store(&id.key, local);
        positions.insert(id, position);
    }

    for (local, positions) in translations.values() {
        for finding in check_files(local, &settings) {
            let Some(verdict) = findings::verdict(&finding) else {
                continue;
            };

            let (Some((kind, key)), Some(field)) = (finding.resource(), &finding.field) else {
                continue;
            };

            let position = positions.get(&ObjectId {
                kind: kind.title(),
                key: key.clone(),
            });

            if let Some(Some(comparison)) =
                position.and_then(|position| comparisons.get_mut(*position))
            {
                comparison.add(verdict, format!("{field}: {}", finding.message));
            }
        }
    }

    comparisons
}

/// What the object alone shows, and its decoded form if the translation needs it.
fn decode(object: &Value, cluster_domain: &ClusterDomain) -> (Option<Comparison>, Option<Found>) {
    let api = text(object, "/apiVersion");
    let kind = text(object, "/kind");
    let read = || Contents::parse(object.to_string().as_bytes(), cluster_domain).into_parts("");

    if !is_mesh_api(api) {
        return (
            None,
            if kind == "Service" {
                read().0.pop()
            } else {
                None
            },
        );
    }

    let mut comparison = Comparison::same(object);
    if kind == "EnvoyFilter" && istio::is_built_in_filter(object) {
        return (
            Some(comparison.with(Verdict::NotNeeded, istio::INSTEAD_OF_BUILT_IN_FILTER)),
            None,
        );
    }

    let (mut found, problems) = read();
    match problems.iter().find(|problem| {
        !matches!(
            problem.reason,
            Reason::FieldIgnored | Reason::MetadataIgnored
        )
    }) {
        Some(problem) if problem.reason == Reason::NotRead => return (None, None),
        Some(problem) => {
            let field = problem
                .field
                .iter()
                .filter(|field| field.to_string() != "kind");
            let field: String = field.map(|field| format!("{field}: ")).collect();

            let effect = if api.starts_with("security.") {
                "; a stricter policy replaces it"
            } else {
                ""
            };

            comparison.add(
                Verdict::Unsupported,
                format!("{field}{}{effect}", problem.message),
            );
        }
        None => {
            for finding in fields::findings(object) {
                comparison.add(Verdict::Differs, finding.to_string());
            }
            if !api.contains(".istio.io/") {
                gateway_api::add_differences(object, &mut comparison);
            }
        }
    }

    (Some(comparison), found.pop())
}

impl fmt::Display for Verdict {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::Same => "same",
            Self::NotNeeded => "not needed",
            Self::Differs => "differs",
            Self::Unsupported => "unsupported",
        })
    }
}
