//! `analyze`: finds errors in manifests before they are applied. Needs no server, and a cluster
//! only with `--live`.

mod labels;

use std::fmt::Write as _;
use std::path::{Path, PathBuf};

use agent_manifests::analysis::analyze;
use agent_manifests::limits::MAX_FILE_BYTES;
use agent_objects::service_labels::preview::ServicePreview;
use agent_objects::source_state::{Problem, Severity};
use agent_policy::Semantics;
use agent_translate::MeshSettings;
use serde::Serialize;
use serde_json::{Value, json};

use self::labels::Target;
use super::plain_text;
use crate::arguments::{AnalyzeArgs, Format};
use crate::failure::{Failure, Kind};
use crate::input;
use crate::output::{Report, counted, note, print, write};

/// Maximum size of all files of one command, in bytes.
const MAX_TOTAL_BYTES: usize = 256 * 1024 * 1024;

/// What was found in manifests.
#[derive(Debug, Clone, PartialEq, Eq, Serialize)]
pub struct Analysis {
    /// Number of files.
    pub files: usize,
    /// Number of valid objects that Isthmus uses.
    pub objects: usize,
    /// The errors, by file and line.
    pub findings: Vec<Problem>,
    /// What the two labels do to each Service.
    pub services: Vec<ServicePreview>,
}

/// Analyses the files and prints the result. Fails if there are errors.
pub async fn run(arguments: &AnalyzeArgs, output: Format) -> Result<(), Failure> {
    let mut files = Vec::new();
    for path in &arguments.paths {
        add(path, &mut files)?;
    }

    let semantics = if arguments.istio {
        Semantics::Istio
    } else {
        Semantics::Isthmus
    };

    let root = arguments.root_namespace.iter().cloned().collect();
    let analysis = analyze(
        &files,
        MeshSettings {
            root,
            semantics,
            cluster_domain: arguments
                .cluster_domain
                .clone()
                .map(Into::into)
                .unwrap_or_default(),
            ..MeshSettings::default()
        },
    );

    let mut findings = analysis.problems.clone();
    if arguments.live && analysis.has_peer_authentications() {
        findings.extend(
            plain_text::fetch(&arguments.cluster)
                .await?
                .refused_by(&analysis),
        );
    }

    let target = if arguments.live {
        Target::live(&arguments.cluster, &analysis.manifests).await?
    } else {
        Target::empty(&analysis.manifests)
    };
    let services = target.preview(&analysis.manifests);
    findings.extend(labels::ended_failovers(&services));

    let analysis = Analysis {
        files: files.len(),
        objects: analysis.objects,
        findings,
        services,
    };

    if analysis.objects == 0 && analysis.findings.is_empty() {
        note("warning: the input has no resource for Isthmus");
    }

    if arguments.sarif {
        write(format!("{:#}\n", analysis.to_sarif()).as_bytes())?;
    } else {
        print(&analysis, output)?;
    }

    match analysis.count(Severity::Error) {
        0 => Ok(()),
        count => Err(Failure::new(
            Kind::Refused,
            counted(count, "error") + " found",
        )),
    }
}

/// Adds a file, or all manifests below a directory.
pub(super) fn add(path: &Path, files: &mut Vec<(String, Vec<u8>)>) -> Result<(), Failure> {
    if path != Path::new("-") && path.is_dir() {
        return manifests(path)
            .map_err(|error| input::unreadable(path, error))?
            .iter()
            .try_for_each(|path| add(path, files));
    }

    files.push((input::name(path), input::read(path, MAX_FILE_BYTES)?));
    if files.iter().map(|(_, bytes)| bytes.len()).sum::<usize>() > MAX_TOTAL_BYTES {
        let cause = format!("the files are larger than {MAX_TOTAL_BYTES} bytes together");
        return Err(Failure::new(Kind::Usage, cause).hint("pass the files of one cluster"));
    }
    Ok(())
}

/// The manifests and subdirectories of a directory, by name. Hidden ones and the templates of a
/// Helm chart, which are no valid YAML, are left out.
fn manifests(directory: &Path) -> std::io::Result<Vec<PathBuf>> {
    let is_chart = directory.join("Chart.yaml").is_file();

    let mut found = Vec::new();
    for entry in std::fs::read_dir(directory)? {
        let (entry, path) = entry.map(|entry| (entry.file_type(), entry.path()))?;
        let name = path
            .file_name()
            .unwrap_or_default()
            .to_string_lossy()
            .to_lowercase();

        // A link to a directory could lead back to this one.
        let is_directory = entry?.is_dir() && !(is_chart && name == "templates");
        let is_manifest = [".yaml", ".yml", ".json"]
            .iter()
            .any(|extension| name.ends_with(extension));

        if !name.starts_with('.') && (is_directory || is_manifest && path.is_file()) {
            found.push(path);
        }
    }

    found.sort();
    Ok(found)
}

impl Analysis {
    fn count(&self, severity: Severity) -> usize {
        self.findings
            .iter()
            .filter(|finding| finding.severity == severity)
            .count()
    }

    /// The findings in the format of code scanning tools (SARIF 2.1.0).
    fn to_sarif(&self) -> Value {
        let result = |finding: &Problem| {
            let field = finding
                .field
                .as_ref()
                .map(|field| format!("{field}: "))
                .unwrap_or_default();

            json!({
                "ruleId": finding.reason.as_str(),
                "level": if finding.severity == Severity::Error { "error" } else { "warning" },
                "message": { "text": format!("{field}{}", finding.message) },
                "locations": [{ "physicalLocation": {
                    "artifactLocation": { "uri": finding.file },
                    "region": { "startLine": finding.line.unwrap_or(1), "startColumn": finding.column.unwrap_or(1) },
                } }],
            })
        };

        json!({
            "$schema": "https://json.schemastore.org/sarif-2.1.0.json",
            "version": "2.1.0",
            "runs": [{
                "tool": { "driver": { "name": "isthmus analyze" } },
                "results": self.findings.iter().map(result).collect::<Vec<_>>(),
            }],
        })
    }
}

impl Report for Analysis {
    fn to_text(&self) -> String {
        let mut text = labels::to_text(&self.services);
        for finding in &self.findings {
            let severity = if finding.severity == Severity::Error {
                "error"
            } else {
                "warning"
            };
            // Writing to a String cannot fail.
            let _ = writeln!(text, "{severity}: {finding} [{}]", finding.reason.as_str());
        }

        let _ = writeln!(
            text,
            "{} with {} for Isthmus: {}, {}",
            counted(self.files, "file"),
            counted(self.objects, "object"),
            counted(self.count(Severity::Error), "error"),
            counted(self.count(Severity::Warning), "warning"),
        );
        text
    }
}

#[cfg(test)]
mod tests {
    #![allow(
        clippy::unwrap_used,
        clippy::indexing_slicing,
        reason = "a test fails by panicking"
    )]

    use super::*;

    #[test]
    fn manifests_below_a_directory_are_analyzed() {
        let root = tempfile::tempdir().unwrap();
        let write = |name: &str, text: &str| {
            let path = root.path().join(name);
            std::fs::create_dir_all(path.parent().unwrap()).unwrap();
            std::fs::write(path, text).unwrap();
        };

        let policy =
            "apiVersion: security.istio.io/v1\nkind: PeerAuthentication\nmetadata: {name: a}\n";
        write(
            "shop/mtls.YAML",
            &format!("{policy}spec: {{mtls: {{mode: STRCT}}}}\n"),
        );
        write("chart/Chart.yaml", "name: chart\n");
        write("chart/templates/a.yaml", "{{ if }}\n");
        write(".git/b.yaml", "{");

        let mut files = Vec::new();
        add(root.path(), &mut files).unwrap();
        assert_eq!(files.len(), 2);

        let agent_manifests::analysis::Analysis {
            objects,
            problems: findings,
            ..
        } = analyze(&files, MeshSettings::default());

        let analysis = Analysis {
            files: files.len(),
            objects,
            findings,
            services: Vec::new(),
        };

        let text = analysis.to_text();
        assert!(
            text.starts_with("error: ")
                && text.contains("shop/mtls.YAML:4:21: spec.mtls.mode: unknown variant `STRCT`"),
            "{text}"
        );

        assert!(
            text.ends_with("2 files with 0 objects for Isthmus: 1 error, 0 warnings\n"),
            "{text}"
        );

        let sarif = analysis.to_sarif();
        let region = &sarif["runs"][0]["results"][0]["locations"][0]["physicalLocation"]["region"];
        assert_eq!(region["startLine"], 4);
    }
}
