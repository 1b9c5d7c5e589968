//! Istio's behavior, from resources through real Envoys. The cases are in `tests/istio`, and are
//! read at run time. Each case also checks the verdict of `isthmus migrate` for its resources.
//! `ISTHMUS_CASE` selects the cases whose name contains its value.
//!
//! Reading order: [`case`] → [`topology`] → [`cluster`] → [`server`] → [`client`] →
//! [`expectations`].

mod case;
mod client;
mod cluster;
mod credentials;
mod expectations;
mod server;
mod topology;

use std::path::Path;

use agent_manifests::verdict::{Verdict, compare};
use agent_manifests::yaml::{self, Node};
use agent_translate::MeshSettings;
use anyhow::{Result, ensure};
use serde_json::Value;

use self::case::Case;
use self::cluster::Cluster;
use self::topology::Topology;
use federation_testkit::namespace::in_network_namespace;

/// A test for each file.
macro_rules! files {
    ($($name:ident),*) => {
        $(#[test]
        fn $name() {
            run_file(stringify!($name));
        })*

        #[test]
        fn each_file_has_a_test() {
            let tested = ["topology", $(stringify!($name)),*].map(file_name);
            for file in std::fs::read_dir(Path::new(env!("CARGO_MANIFEST_DIR")).join(CASES)).unwrap() {
                let name = file.unwrap().file_name().into_string().unwrap();
                assert!(tested.contains(&name), "no test reads {name}");
            }
        }
    };
}

files!(
    authorization,
    destinations,
    envoy_filters,
    gateways,
    gateways_tls,
    peers,
    routes_actions,
    routes_hosts,
    routes_matching,
    tokens
);

/// The directory with the cases.
const CASES: &str = "tests/istio";
/// The page with the differences that no field of a resource shows.
const GENERAL_DIFFERENCES: &str = "../../docs/reference/istio.md";

fn file_name(test: &str) -> String {
    format!("{}.yaml", test.replace('_', "-"))
}

fn read(path: &str) -> String {
    std::fs::read_to_string(Path::new(env!("CARGO_MANIFEST_DIR")).join(path)).expect(path)
}

fn document(name: &str) -> Node {
    yaml::documents(read(&format!("{CASES}/{}", file_name(name))).as_bytes())
        .expect(name)
        .remove(0)
}

fn run_file(name: &str) {
    in_network_namespace(async {
        let cases = document(name);
        let selected = std::env::var("ISTHMUS_CASE").unwrap_or_default();
        let mut cluster = Cluster::start(Topology::parse(&document("topology"))).await;
        let mut failed = 0;

        for node in cases.items().unwrap() {
            let title = node.get("name").and_then(Node::text).unwrap();
            if title.contains(&selected) {
                let failures = run_case(&mut cluster, node)
                    .await
                    .unwrap_or_else(|error| vec![format!("{error:#}")]);

                if !failures.is_empty() {
                    eprintln!(
                        "FAILED {}: {title}\n    {}",
                        file_name(name),
                        failures.join("\n    ")
                    );
                    failed += 1;
                }
            }
        }

        assert_eq!(failed, 0, "cases have failed");
    });
}

/// Returns the expectations that are not met. Fails if the case cannot run.
async fn run_case(cluster: &mut Cluster, node: &Node) -> Result<Vec<String>> {
    let case = Case::parse(node)?;
    let resources = cluster.topology.resources_with(&case.resources);
    let settings = cluster.topology.settings_with(case.settings.as_ref())?;

    let mut failures = Vec::new();
    if let Err(error) = check_verdict(&case, &resources, settings.clone()) {
        failures.push(format!("verdict: {error}"));
    }

    cluster.apply(&case, &resources, settings).await?;

    for (index, request) in case.requests.iter().enumerate() {
        if let Err(error) = expectations::check(cluster, &resources, request).await {
            failures.push(format!(
                "request {}, from {} to {}: {error:#}",
                index + 1,
                request.sender(),
                request.url
            ));
        }
    }

    Ok(failures)
}

/// Checks that `isthmus migrate` reports the resources of a case that differs, and no others.
fn check_verdict(case: &Case, resources: &[Value], settings: MeshSettings) -> Result<()> {
    let objects: Vec<&Value> = resources.iter().collect();
    let comparisons = compare(&objects, settings).into_iter().flatten();
    let reports: Vec<String> = comparisons
        .filter(|it| it.result != Verdict::Same)
        .map(|it| {
            format!(
                "{} {}: {}: {}",
                it.kind,
                it.name,
                it.result,
                it.details.join("; ")
            )
        })
        .collect();

    if let Some(part) = &case.reported {
        ensure!(
            reports.iter().any(|report| report.contains(part)),
            "no {part:?} in {reports:?}"
        );
    }

    match (&case.differs, &case.general) {
        (Some(_), Some(quote)) => {
            let words = |text: &str| text.split_whitespace().collect::<Vec<_>>().join(" ");
            let is_listed = words(&read(GENERAL_DIFFERENCES)).contains(&words(quote));
            ensure!(is_listed, "no {quote:?} in {GENERAL_DIFFERENCES}");
        }
        (Some(istio), None) => ensure!(
            !reports.is_empty(),
            "all resources are `same`, but: {istio}"
        ),
        (None, general) => {
            ensure!(general.is_none(), "`general` requires `differs`");
            ensure!(
                reports.is_empty() || case.reported.is_some(),
                "the case is the same, but: {reports:?}"
            );
        }
    }

    Ok(())
}
