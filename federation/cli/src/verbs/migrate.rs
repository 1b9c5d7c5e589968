//! `migrate`: compares an Istio installation with Isthmus.

use std::path::PathBuf;

use agent_manifests::istio::is_mesh_api;
use agent_manifests::verdict::Verdict;
use agent_manifests::yaml;
use federation_model::printable;
use serde_json::Value;

use super::analyze;
use crate::arguments::{Format, MigrateArgs};
use crate::failure::{Failure, Kind};
use crate::json::decode_lossy;
use crate::kubectl;
use crate::kubernetes::{List, Object, Workload, decode_object, kind_of};
use crate::migration::{Input, Migration, Resource, Source};
use crate::output::{Report, Table, note, print, write};

/// Kinds of Kubernetes whose labels, annotations, containers or classes can concern Istio.
const BUILT_IN: &str = "namespaces,services,deployments,statefulsets,daemonsets,cronjobs,pods,\
    ingresses.networking.k8s.io,ingressclasses.networking.k8s.io";

/// Prints the comparison and the chart values. Fails if a file does not parse, or if a resource is
/// unsupported.
pub async fn run(arguments: &MigrateArgs, output: Format) -> Result<(), Failure> {
    let input = if arguments.paths.is_empty() {
        read_cluster(arguments.context.as_deref()).await?
    } else {
        read_files(&arguments.paths)?
    };

    let migration = Migration::new(input);
    print(&migration, output)?;

    let values = yaml::to_text(&migration.values)
        .map_err(|error| Failure::new(Kind::Refused, error.to_string()))?;

    if let Some(path) = &arguments.write_values {
        let name = path.display();
        std::fs::write(path, values)
            .map_err(|error| Failure::new(Kind::Usage, format!("cannot write {name}: {error}")))?;
        note(format_args!(
            "wrote the chart values; use them with: isthmus install -f {name}"
        ));
    } else if output != Format::Json {
        write(format!("\nChart values:\n{}", printable::lines(&values)).as_bytes())?;
    }

    if let Some(first) = migration.unreadable.first() {
        let cause = format!(
            "files that do not parse: {}; the first is {first}",
            migration.unreadable.len()
        );
        return Err(Failure::new(Kind::Usage, cause).hint(
            "the result and the values lack their content; correct them, or pass the rendered templates",
        ));
    }

    match migration.count(Verdict::Unsupported) {
        0 => Ok(()),
        count => Err(
            Failure::new(Kind::Refused, format!("unsupported resources: {count}"))
                .hint("replace them before you move their namespaces"),
        ),
    }
}

fn read_files(paths: &[PathBuf]) -> Result<Input, Failure> {
    let mut files = Vec::new();
    paths
        .iter()
        .try_for_each(|path| analyze::add(path, &mut files))?;
    Ok(Input::from_files(&files))
}

async fn read_cluster(context: Option<&str>) -> Result<Input, Failure> {
    let crds = kubectl::run(context, &["get", "customresourcedefinitions", "-o", "name"]).await?;
    let kinds = crds
        .lines()
        .filter_map(|line| line.rsplit('/').next())
        .filter(|name| is_mesh_api(name));
    let kinds = kinds.chain([BUILT_IN]).collect::<Vec<_>>().join(",");
    let mut objects = list(context, &kinds, "--selector=").await?;

    // The template of a pod is in its controller.
    objects.retain(|it| {
        kind_of(it) != "Pod"
            || decode_lossy::<Object>(it)
                .metadata
                .owner_references
                .is_empty()
    });

    // The ConfigMap of istiod takes precedence, so it comes last.
    for key in shared_mesh_configs(&objects) {
        objects.extend(list(context, "configmaps", &format!("--field-selector={key}")).await?);
    }

    objects.extend(list(context, "configmaps", "--selector=istio.io/rev").await?);
    let mut input = Input::default();
    input.sources.extend(
        objects
            .into_iter()
            .map(|object| Source { file: None, object }),
    );
    Ok(input)
}

async fn list(context: Option<&str>, kinds: &str, selector: &str) -> Result<Vec<Value>, Failure> {
    let text = kubectl::run(
        context,
        &["get", "--all-namespaces", "-o", "json", kinds, selector],
    )
    .await?;

    let list: Value = serde_json::from_str(&text).map_err(|error| {
        Failure::new(
            Kind::Refused,
            format!("kubectl printed invalid JSON: {error}"),
        )
    })?;
    Ok(decode_object::<List>(&list)?.items)
}

/// Field selectors for the second ConfigMap that istiod can read, as in managed installations.
fn shared_mesh_configs(objects: &[Value]) -> Vec<String> {
    let istiods = objects
        .iter()
        .map(decode_lossy::<Workload>)
        .filter(|it| it.spec.template.label("app") == "istiod");

    let selectors = istiods.filter_map(|istiod| {
        let variables = istiod.spec.template.container().env;
        let name = variables
            .into_iter()
            .find(|it| it.name == "SHARED_MESH_CONFIG")?
            .value;

        Some(format!(
            "metadata.namespace={},metadata.name={name}",
            istiod.namespace()
        ))
    });

    selectors.collect()
}

impl Report for Migration {
    fn to_text(&self) -> String {
        let mut table = Table::new(&["RESULT", "KIND", "NAME", "DETAILS"]);
        for Resource {
            comparison: resource,
            file,
        } in &self.resources
        {
            let name = match (resource.namespace.as_str(), resource.name.as_str()) {
                (_, "") => file.clone().unwrap_or_default(),
                ("", name) => name.to_owned(),
                (namespace, name) => format!("{namespace}/{name}"),
            };

            let mut cells = [resource.result.to_string(), resource.kind.clone(), name];
            for detail in resource
                .details
                .iter()
                .cloned()
                .chain(resource.details.is_empty().then(String::new))
            {
                table.row(
                    std::mem::replace(&mut cells, [" "; 3].map(str::to_owned))
                        .into_iter()
                        .chain([detail]),
                );
            }
        }

        let counts = [
            Verdict::Same,
            Verdict::Differs,
            Verdict::Unsupported,
            Verdict::NotNeeded,
        ]
        .map(|verdict| format!("{verdict}: {}", self.count(verdict)));

        let mut lines = vec![
            table.to_text(),
            counts.join(", "),
            format!(
                "Left out: {} of other controllers, {} without a setting of Istio",
                self.other_controllers, self.unrelated
            ),
            crate::manual::with_links(
                "Defaults that differ for all resources: docs/reference/istio.md".to_owned(),
            ),
        ];

        lines.extend(
            self.warnings
                .iter()
                .map(|warning| format!("warning: {}", printable::line(warning))),
        );

        lines.extend(
            self.unreadable
                .iter()
                .map(|problem| format!("not read: {problem}")),
        );
        lines.join("\n") + "\n"
    }
}
