//! The crates of the workspace and their dependencies.

use std::collections::{BTreeMap, BTreeSet};
use std::path::Path;

use anyhow::Context;
use cargo_metadata::{Dependency, DependencyKind, MetadataCommand, Package, PackageId};

/// One crate of the workspace.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Member {
    /// Name of the crate.
    pub name: String,
    /// Directory from the root, separated by `/`.
    pub directory: String,
    /// Direct normal and build dependencies.
    pub dependencies: BTreeSet<String>,
    /// Direct dependencies of tests.
    pub dev_dependencies: BTreeSet<String>,
    /// All crates that are linked into this one, directly or indirectly.
    pub linked: BTreeSet<String>,
}

impl Member {
    /// Creates a crate without dependencies, in the directory that belongs to its name, for tests
    /// of rules.
    pub fn sample(name: &str) -> Self {
        Self {
            name: name.to_owned(),
            directory: name.replace('-', "/"),
            dependencies: BTreeSet::new(),
            dev_dependencies: BTreeSet::new(),
            linked: BTreeSet::new(),
        }
    }
}

/// Reads the crates of the workspace at `root` from `cargo metadata`, without changing the lock
/// file.
///
/// Dependencies for other platforms than Linux are left out, because they may not be downloaded.
///
/// # Errors
/// If Cargo fails.
pub fn members(root: &Path) -> anyhow::Result<Vec<Member>> {
    let platform = format!("{}-unknown-linux-gnu", std::env::consts::ARCH);
    let metadata = MetadataCommand::new()
        .current_dir(root)
        .other_options([
            "--locked".to_owned(),
            "--filter-platform".to_owned(),
            platform,
        ])
        .exec()
        .context("cargo metadata")?;
    let resolve = metadata
        .resolve
        .as_ref()
        .context("cargo metadata returned no dependency graph")?;
    let names: BTreeMap<&PackageId, &str> = metadata
        .packages
        .iter()
        .map(|package| (&package.id, package.name.as_str()))
        .collect();
    let graph: BTreeMap<&PackageId, Vec<&PackageId>> = resolve
        .nodes
        .iter()
        .map(|node| {
            let linked = node.deps.iter().filter(|dependency| {
                dependency
                    .dep_kinds
                    .iter()
                    .any(|kind| kind.kind == DependencyKind::Normal)
            });
            (&node.id, linked.map(|dependency| &dependency.pkg).collect())
        })
        .collect();

    let member = |package: &&Package| {
        let direct = |matches: fn(&Dependency) -> bool| {
            package
                .dependencies
                .iter()
                .filter(|d| matches(d))
                .map(|d| d.name.clone())
                .collect()
        };

        let directory = package.manifest_path.parent()?.strip_prefix(root).ok()?;
        let linked = reachable(&package.id, &graph);

        Some(Member {
            name: package.name.to_string(),
            directory: directory.as_str().to_owned(),
            dependencies: direct(|dependency| dependency.kind != DependencyKind::Development),
            dev_dependencies: direct(|dependency| dependency.kind == DependencyKind::Development),
            linked: linked
                .into_iter()
                .filter_map(|id| names.get(id))
                .map(|name| (*name).to_owned())
                .collect(),
        })
    };
    let members: Option<Vec<Member>> = metadata.workspace_packages().iter().map(member).collect();
    members.context("a crate of the workspace is outside its root directory")
}

/// Everything that can be reached from `start`, without `start`.
fn reachable<'a>(
    start: &'a PackageId,
    graph: &BTreeMap<&'a PackageId, Vec<&'a PackageId>>,
) -> BTreeSet<&'a PackageId> {
    let mut reached = BTreeSet::new();
    let mut pending = vec![start];
    while let Some(id) = pending.pop() {
        let dependencies = graph.get(id).into_iter().flatten().copied();
        pending.extend(dependencies.filter(|id| reached.insert(*id)));
    }
    reached
}
