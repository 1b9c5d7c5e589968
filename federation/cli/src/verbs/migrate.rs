//! `migrate`: compares an Istio installation with Isthmus.

use std::path::PathBuf;

use serde_json::Value;

use super::analyze;
use crate::arguments::{Format, MigrateArgs};
use crate::failure::{Failure, Kind};
use crate::json::Fields;
use crate::kubectl;
use crate::migration::{self, Migration, Source, Verdict};
use crate::output::{Report, Table, note, print, write};

/// Kinds of Kubernetes whose labels, annotations or containers can concern Istio.
const BUILT_IN: &str = "namespaces,services,deployments,statefulsets,daemonsets,cronjobs,pods";

/// Prints the comparison and the chart values. Fails if a resource is unsupported.
pub async fn run(arguments: &MigrateArgs, output: Format) -> Result<(), Failure> {
    let sources = if arguments.paths.is_empty() {
        read_cluster(arguments.context.as_deref()).await?
    } else {
        read_files(&arguments.paths)?
    };
    let migration = Migration::new(&sources);
    print(&migration, output)?;
    let values = serde_saphyr::to_string(&migration.values)
        .map_err(|error| Failure::new(Kind::Refused, error.to_string()))?;
    if let Some(path) = &arguments.write_values {
        let name = path.display();
        std::fs::write(path, values)
            .map_err(|error| Failure::new(Kind::Usage, format!("cannot write {name}: {error}")))?;
        note(format_args!("wrote the chart values; use them with: isthmus install -f {name}"));
    } else if output != Format::Json {
        write(format!("\nChart values:\n{values}").as_bytes())?;
    }
    match migration.count(Verdict::Unsupported) {
        0 => Ok(()),
        count => Err(Failure::new(Kind::Refused, format!("unsupported resources: {count}"))
            .hint("replace them before you move their namespaces")),
    }
}

fn read_files(paths: &[PathBuf]) -> Result<Vec<Source>, Failure> {
    let (mut files, mut sources) = (Vec::new(), Vec::new());
    paths.iter().try_for_each(|path| analyze::add(path, &mut files))?;
    for (name, bytes) in files {
        sources
            .extend(migration::parse(&name, &bytes).map_err(|problem| Failure::new(Kind::Usage, problem))?);
    }
    Ok(sources)
}

async fn read_cluster(context: Option<&str>) -> Result<Vec<Source>, Failure> {
    let crds = kubectl::run(context, &["get", "customresourcedefinitions", "-o", "name"]).await?;
    let kinds =
        crds.lines().filter_map(|line| line.rsplit('/').next()).filter(|name| migration::is_mesh_api(name));
    let kinds = kinds.chain([BUILT_IN]).collect::<Vec<_>>().join(",");
    let mut sources = Vec::new();
    for selection in [[&kinds, "--selector="], ["configmaps", "--selector=istio.io/rev"]] {
        let text = kubectl::run(
            context,
            &[&["get", "--all-namespaces", "-o", "json"], selection.as_slice()].concat(),
        )
        .await?;
        let list: Value = serde_json::from_str(&text)
            .map_err(|error| Failure::new(Kind::Refused, format!("kubectl printed invalid JSON: {error}")))?;
        // The template of a pod is in its controller.
        let objects = list
            .list("/items")
            .iter()
            .filter(|it| it.text("/kind") != "Pod" || it.list("/metadata/ownerReferences").is_empty());
        sources.extend(objects.map(|object| Source { file: None, object: object.clone() }));
    }
    Ok(sources)
}

impl Report for Migration {
    fn to_text(&self) -> String {
        let mut table = Table::new(&["RESULT", "KIND", "NAME", "DETAILS"]);
        for resource in &self.resources {
            let name =
                [resource.namespace.as_str(), &resource.name].join("/").trim_start_matches('/').to_owned();
            let mut cells = [resource.result.to_string(), resource.kind.clone(), name];
            for detail in
                resource.details.iter().cloned().chain(resource.details.is_empty().then(String::new))
            {
                table.row(
                    std::mem::replace(&mut cells, [" "; 3].map(str::to_owned)).into_iter().chain([detail]),
                );
            }
        }
        let counts = [Verdict::Same, Verdict::Differs, Verdict::Unsupported]
            .map(|verdict| format!("{verdict}: {}", self.count(verdict)));
        format!(
            "{}\n{}\nDefaults that differ for all resources: docs/reference/istio.md\n",
            table.to_text(),
            counts.join(", ")
        )
    }
}
