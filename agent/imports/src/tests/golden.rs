//! Golden files: YAML in; exports and plans out, as text. To accept intended changes, run
//! `INSTA_UPDATE=always cargo test -p agent-imports golden` and review the diff.

use super::fixture::{self, Clusterset};
use super::render;

/// An exported service `demo/NAME` with one ready and one unready endpoint.
fn echo(name: &str, address: &str, annotations: &str) -> String {
    format!(
        "
kind: Namespace
metadata: {{name: demo}}
---
kind: Service
metadata: {{name: {name}, namespace: demo}}
spec:
  ports: [{{name: http, port: 80}}]
---
kind: EndpointSlice
addressType: IPv4
metadata: {{name: {name}-1, namespace: demo, labels: {{kubernetes.io/service-name: {name}}}}}
ports: [{{name: http, port: 8080}}]
endpoints:
- {{addresses: [{address}], zone: a}}
- {{addresses: [10.9.9.9], zone: b, conditions: {{ready: false}}}}
---
kind: ServiceExport
metadata: {{name: {name}, namespace: demo, annotations: {{{annotations}}}}}
"
    )
}

const ALL_KINDS: &str = include_str!("input/all_kinds.yaml");

#[test]
fn valid_and_invalid_exports() {
    let view =
        agent_exports::derive_local_view(&fixture::objects(ALL_KINDS), &fixture::facts("east"));
    insta::assert_snapshot!(render::local(&view));
}

#[test]
fn plans_of_exporter_and_importer() {
    let clusterset = Clusterset::new(&[("east", ALL_KINDS), ("west", "")]);
    insta::assert_snapshot!(
        "plan_of_the_exporter",
        render::desired(&clusterset.plan("east"))
    );
    insta::assert_snapshot!(
        "plan_of_an_importer",
        render::desired(&clusterset.plan("west"))
    );
}

#[test]
fn local_exporter_is_preferred() {
    let east = echo("echo", "10.1.0.1", "");
    let west = echo("echo", "10.2.0.1", "");
    let mut clusterset = Clusterset::new(&[("east", &east), ("south", ""), ("west", &west)]);
    insta::assert_snapshot!(
        "two_clusters_seen_from_east",
        render::desired(&clusterset.plan("east"))
    );

    insta::assert_snapshot!(
        "two_clusters_seen_from_south",
        render::desired(&clusterset.plan("south"))
    );

    // The local endpoint fails. The local view has it at once, before the federation does.
    clusterset.edit(
        "east",
        &east.replace("zone: a", "zone: a, conditions: {ready: false}"),
    );
    insta::assert_snapshot!(
        "two_clusters_local_not_ready",
        render::desired(&clusterset.plan("east"))
    );
}

#[test]
fn scope_hides_service_from_other_clusters() {
    let east = echo("echo", "10.1.0.1", "isthmus.dev/scope: 'south'");
    let clusterset = Clusterset::new(&[("east", &east), ("south", ""), ("west", "")]);
    assert_eq!(clusterset.plan("south").clusterset.imports.len(), 1);
    let west = clusterset.plan("west");
    assert!(west.clusterset.imports.is_empty() && west.dns.services.is_empty());
}

#[test]
fn own_export_is_served_while_accepted_and_offered() {
    let east = echo("echo", "10.1.0.1", "");
    let mut clusterset = Clusterset::new(&[("east", "")]);
    clusterset.edit("east", &east);
    let before = clusterset.plan("east");
    assert!(
        before.clusterset.exports.is_empty() && before.dns.services.is_empty(),
        "not accepted yet"
    );

    let mut clusterset = Clusterset::new(&[("east", &east)]);
    assert_eq!(clusterset.plan("east").clusterset.exports.len(), 1);
    clusterset.edit("east", "");
    let after = clusterset.plan("east");
    assert!(
        after.clusterset.exports.is_empty() && after.dns.services.is_empty(),
        "no longer offered"
    );
}

#[test]
fn export_for_own_cluster_has_no_ingress() {
    let clusterset =
        Clusterset::new(&[("east", &echo("echo", "10.1.0.1", "isthmus.dev/scope: east"))]);
    let plan = clusterset.plan("east");
    assert!(plan.clusterset.exports.is_empty());
    assert_eq!(
        plan.clusterset.imports.len(),
        1,
        "local clients still reach it at the VIP"
    );
}
