//! Reads dashboards and other files of the repository, and fills in the queries of dashboards as
//! Grafana does.

use std::path::{Path, PathBuf};

use anyhow::{Context, bail, ensure};
use serde_json::Value;

/// Value of `$__rate_interval`. Long enough for several samples in a lab.
const RATE_INTERVAL: &str = "30s";

/// Path of a file, given from the root of the repository.
pub(crate) fn root(path: &str) -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR"))
        .join("../..")
        .join(path)
}

/// Files of a directory with this extension, sorted by name.
pub(crate) fn list(directory: &str, extension: &str) -> anyhow::Result<Vec<PathBuf>> {
    let entries = std::fs::read_dir(root(directory)).with_context(|| directory.to_owned())?;
    let mut paths = entries
        .map(|entry| Ok(entry?.path()))
        .collect::<anyhow::Result<Vec<_>>>()?;
    paths.retain(|path| path.extension().is_some_and(|found| found == extension));
    paths.sort();
    ensure!(!paths.is_empty(), "{directory} has no .{extension} files");
    Ok(paths)
}

/// A Grafana dashboard.
#[derive(Debug, Clone)]
pub(crate) struct Dashboard {
    /// File name without extension.
    pub(crate) name: String,
    /// Content of the file.
    pub(crate) json: Value,
}

/// Reads all dashboards.
pub(crate) fn dashboards() -> anyhow::Result<Vec<Dashboard>> {
    let read = |path: PathBuf| {
        let name = path
            .file_stem()
            .context("no name")?
            .to_string_lossy()
            .into_owned();
        let json =
            serde_json::from_str(&std::fs::read_to_string(&path)?).with_context(|| name.clone())?;
        Ok(Dashboard { name, json })
    };

    list("deploy/dashboards", "json")?
        .into_iter()
        .map(read)
        .collect()
}

/// A query with its origin.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct Query {
    /// Description of where the query comes from, for messages.
    pub(crate) origin: String,
    /// PromQL without variables.
    pub(crate) text: String,
}

/// The array at `pointer`; empty if there is none.
pub(crate) fn array<'a>(value: &'a Value, pointer: &str) -> &'a [Value] {
    value
        .pointer(pointer)
        .and_then(Value::as_array)
        .map(Vec::as_slice)
        .unwrap_or_default()
}

/// The string at `pointer`; empty if there is none.
pub(crate) fn text<'a>(value: &'a Value, pointer: &str) -> &'a str {
    value
        .pointer(pointer)
        .and_then(Value::as_str)
        .unwrap_or_default()
}

impl Dashboard {
    /// Panels without rows, which are only headings.
    pub(crate) fn panels(&self) -> impl Iterator<Item = &Value> {
        array(&self.json, "/panels")
            .iter()
            .filter(|panel| text(panel, "/type") != "row")
    }

    /// Variables of the dashboard.
    pub(crate) fn variables(&self) -> &[Value] {
        array(&self.json, "/templating/list")
    }

    /// Queries of all panels, with "All" selected for each variable.
    pub(crate) fn queries(&self) -> anyhow::Result<Vec<Query>> {
        let mut queries = Vec::new();
        for panel in self.panels() {
            for target in array(panel, "/targets") {
                let origin = format!(
                    "{}: {} {}",
                    self.name,
                    text(panel, "/title"),
                    text(target, "/refId")
                );

                let text = self
                    .fill_variables(text(target, "/expr"))
                    .with_context(|| origin.clone())?;
                queries.push(Query { origin, text });
            }
        }

        Ok(queries)
    }

    /// Series and label of each query variable, from `label_values(SERIES, LABEL)`.
    pub(crate) fn variable_sources(&self) -> anyhow::Result<Vec<(String, String)>> {
        let variables = self
            .variables()
            .iter()
            .filter(|variable| text(variable, "/type") == "query");

        let parse = |variable: &Value| {
            let query = self.fill_variables(text(variable, "/query/query"))?;
            let inner = query
                .strip_prefix("label_values(")
                .and_then(|rest| rest.strip_suffix(')'));
            let (series, label) = inner
                .and_then(|inner| inner.rsplit_once(", "))
                .context("no label_values")?;
            Ok((series.to_owned(), label.to_owned()))
        };

        variables.map(parse).collect()
    }

    /// Replaces variables by values, as Grafana does. An unknown variable is an error.
    fn fill_variables(&self, query: &str) -> anyhow::Result<String> {
        let mut filled = query.replace("$__rate_interval", RATE_INTERVAL);
        for variable in self.variables() {
            let value = match text(variable, "/type") {
                "query" => text(variable, "/allValue"),
                _ => text(variable, "/current/value"),
            };
            filled = filled.replace(&format!("${}", text(variable, "/name")), value);
        }

        if filled.contains('$') {
            bail!("unknown variable in {filled}");
        }

        Ok(filled)
    }
}
