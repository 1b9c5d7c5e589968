use federation_model::{IpFamily, ServiceId};

use super::*;
use crate::content::{ConditionKind, ConditionStatus, SliceRole};
use crate::observed::ImportField;
use crate::tests::fixture::{input, setup};

const DEMO: &str = "\n---\nkind: Namespace\nmetadata: {name: demo}";
const DEMO_AND_EXPORT: &str = "\n---\nkind: Namespace\nmetadata: {name: demo}\n---
kind: ServiceExport\nmetadata: {name: echo, namespace: demo}";

fn desired_from(yaml: &str) -> DesiredObjects {
    let (input, api) = setup(&format!("kind: Federation\n{yaml}"));
    desired_objects(&input, &api.observe())
}

fn echo() -> ServiceId {
    "demo/echo".parse().unwrap()
}

/// `Ready=True Exported; ...`
fn describe(conditions: &[Condition]) -> String {
    let one = |c: &Condition| format!("{}={} {}", c.kind.as_str(), c.status.as_str(), c.reason);
    conditions.iter().map(one).collect::<Vec<_>>().join("; ")
}

#[test]
fn export_conditions_follow_the_publish_state() {
    const OWN: &str = "exports: [{cluster: east, service: demo/echo, ports: [':80/TCP']";

    let previous = "\nstatus: {conditions: [{type: Ready, status: 'True', reason: Exported, message: m}, \
               {type: Conflict, status: 'False', reason: NoConflicts, message: m}]}";

    let cases = [
        // Not sent yet; sent; committed; in the catalog, also after a restart; changed since.
        (
            "",
            ", not_sent: true}]",
            "",
            "Valid=True Valid; Ready=False Pending",
        ),
        (
            "publish_states: {demo/echo: pending}\n",
            ", not_sent: true}]",
            "",
            "Valid=True Valid; Ready=False Pending",
        ),
        (
            "publish_states: {demo/echo: committed}\n",
            ", not_sent: true}]",
            "",
            "Valid=True Valid; Ready=True Exported",
        ),
        (
            "",
            "}]",
            "",
            "Valid=True Valid; Ready=True Exported; Conflict=False NoConflicts",
        ),
        (
            "publish_states: {demo/echo: pending}\n",
            "}]",
            "",
            "Valid=True Valid; Ready=True Exported; Conflict=False NoConflicts",
        ),
        (
            "publish_states: {demo/echo: 'no'}\n",
            ", not_sent: true}]",
            "",
            "Valid=True Valid; Ready=False Failed",
        ),
        // The latest change was rejected; the federation keeps the previous version.
        (
            "publish_states: {demo/echo: 'no'}\n",
            "}]",
            "",
            "Valid=True Valid; Ready=False Failed; Conflict=False NoConflicts",
        ),
        // Without the catalog, previous conditions stay.
        (
            "unknown: true\n",
            "}]",
            "",
            "Valid=True Valid; Ready=False Pending",
        ),
        (
            "unknown: true\n",
            "}]",
            previous,
            "Valid=True Valid; Ready=True Exported; Conflict=False NoConflicts",
        ),
        // Exporters of the same service may disagree.
        (
            "",
            "}, {cluster: west, age: 9, service: demo/echo, headless: true}]",
            "",
            "Valid=True Valid; Ready=True Exported; Conflict=True PortConflict,TypeConflict",
        ),
        // An export that this cluster cannot see causes no conflict.
        (
            "",
            "}, {cluster: west, age: 9, service: demo/echo, headless: true, scope: [south]}]",
            "",
            "Valid=True Valid; Ready=True Exported; Conflict=False NoConflicts",
        ),
    ];

    for (before, after, status, expected) in cases {
        let yaml = format!("{before}{OWN}{after}{DEMO_AND_EXPORT}{status}");
        assert_eq!(
            describe(&desired_from(&yaml).export_conditions[&echo()]),
            expected,
            "{yaml}"
        );
    }
}

#[test]
fn unchecked_and_deleted_exports_have_no_desired_conditions() {
    let deleting = format!("invalid: {{demo/echo: NoService}}{DEMO_AND_EXPORT}").replace(
        "name: echo,",
        "name: echo, deletionTimestamp: '2026-01-01T00:00:00Z',",
    );
    for yaml in [format!("exports: []{DEMO_AND_EXPORT}"), deleting] {
        assert_eq!(desired_from(&yaml).export_conditions, [].into(), "{yaml}");
    }
}

/// The result lists IP families, number of addresses, reason of `Ready`, derived Services and
/// slices.
#[test]
fn import_objects_depend_on_ports_and_families() {
    let cases = [
        ("", "ports: [':80/TCP']", "IPv4 | 1 | Ready | 1 | 2"),
        (
            "families: [IPv4, IPv6]\n",
            "ports: [':80/TCP']",
            "IPv4 IPv6 | 2 | Ready | 1 | 2",
        ),
        (
            "families: [IPv6, IPv4]\ngateways: [10.9.0.1, 'fd00::9', 'fe80::1']\n",
            "ports: [':80/TCP']",
            "IPv6 IPv4 | 2 | Ready | 1 | 4",
        ),
        ("", "ports: [':53/UDP']", "IPv4 | 1 | Ready | 1 | 2"),
        // Gateways do not forward SCTP, so the port is only listed.
        ("", "ports: [':5/SCTP']", "IPv4 | 1 | Ready | 0 | 0"),
        (
            "gateways: []\n",
            "ports: [':80/TCP']",
            "IPv4 | 1 | Ready | 1 | 0",
        ),
        (
            "without_vip: [demo/echo]\n",
            "ports: [':80/TCP']",
            " | 0 | Pending | 0 | 0",
        ),
        (
            "expired: [west]\n",
            "ports: [':80/TCP']",
            "IPv4 | 1 | Ready | 1 | 1",
        ),
        (
            "",
            "headless: true, families: [IPv6]",
            " | 0 | IPFamilyNotSupported | 1 | 0",
        ),
        (
            "families: [IPv6, IPv4]\n",
            "headless: true, families: [IPv4, IPv6]",
            "IPv6 IPv4 | 0 | Ready | 1 | 0",
        ),
        // If a headless exporter names no families, those of its endpoints are used.
        (
            "families: [IPv6, IPv4]\n",
            "headless: true, endpoints: [{address: 10.0.0.1}]",
            "IPv4 | 0 | Ready | 1 | 1",
        ),
        ("", "headless: true", "IPv4 | 0 | Ready | 1 | 0"),
        (
            "",
            "headless: true, endpoints: [{address: 10.0.0.1}], ports: []",
            "IPv4 | 0 | Ready | 1 | 1",
        ),
        (
            "",
            "headless: true, endpoints: [{address: 127.0.0.1}, {address: 169.254.0.1}]",
            "IPv4 | 0 | Ready | 1 | 0",
        ),
    ];

    for (before, shape, expected) in cases {
        let yaml =
            format!("{before}exports: [{{cluster: west, service: demo/echo, {shape}}}]{DEMO}");
        let desired = desired_from(&yaml);
        let DesiredImport { content, status } = &desired.imports[&echo()];

        let families: Vec<_> = content
            .families
            .iter()
            .map(|family| family.as_str())
            .collect();

        let addresses = content.ips.len();
        let ready = &status.ready.reason;
        let derived = desired.derived.len();
        let slices = desired.slices.len();
        let found = format!(
            "{} | {addresses} | {ready} | {derived} | {slices}",
            families.join(" ")
        );

        assert_eq!(found, expected, "{yaml}");
        assert_eq!(
            status.ready.status == ConditionStatus::True,
            status.ready.reason == "Ready"
        );
    }
}

#[test]
fn import_exists_only_in_an_active_namespace() {
    let yaml = "exports: [{cluster: west, service: demo/echo, ports: [':80/TCP']}]";
    assert_eq!(desired_from(yaml).imports, [].into());
    assert_eq!(desired_from(&format!("{yaml}{DEMO}")).imports.len(), 1);

    let terminating = DEMO.replace(
        "name: demo",
        "name: demo, deletionTimestamp: '2026-01-01T00:00:00Z'",
    );
    assert_eq!(
        desired_from(&format!("{yaml}{terminating}")).imports,
        [].into()
    );
}

#[test]
fn withdrawn_own_export_is_used_until_it_was_checked() {
    let own = "exports: [{cluster: east, service: demo/echo, ports: [':80/TCP'], withdrawn: true}]";
    assert_eq!(desired_from(&format!("{own}{DEMO}")).imports.len(), 0);

    // The ServiceExport still exists and was not checked yet: the local view is older than the
    // observed objects.
    assert_eq!(
        desired_from(&format!("{own}{DEMO_AND_EXPORT}"))
            .imports
            .len(),
        1
    );

    let invalid = format!("{own}\ninvalid: {{demo/echo: NoService}}{DEMO_AND_EXPORT}");
    assert_eq!(desired_from(&invalid).imports.len(), 0);
}

#[test]
fn port_is_served_only_by_exporters_that_have_it() {
    let yaml = "
exports:
- {cluster: west, service: demo/echo, age: 1, ports: [':80/TCP']}
- {cluster: south, service: demo/echo, age: 2, ports: ['http:80/TCP', 'admin:9000/TCP'], not_ready: true}";
    let desired = desired_from(&format!("{yaml}{DEMO}"));
    let (_, derived) = desired.derived.first_key_value().unwrap();

    let names: Vec<_> = derived
        .ports
        .iter()
        .map(|port| port.name.clone().unwrap().to_string())
        .collect();

    assert_eq!(
        names,
        ["http", "admin"],
        "all ports of a Service with several ports need a name"
    );

    let ports = |slice: &SliceContent| {
        let named = slice
            .ports
            .iter()
            .map(|port| port.name.as_ref().map_or("", |name| name.as_str()));
        (
            named.map(str::to_owned).collect::<Vec<_>>(),
            slice.endpoints[0].ready,
        )
    };

    for DesiredSlice { content, .. } in desired.slices.values() {
        let expected = match &content.role {
            SliceRole::Derived { .. } | SliceRole::Direct { .. } | SliceRole::Failover { .. } => {
                (vec!["http".to_owned(), "admin".to_owned()], true)
            }
            SliceRole::Mcs { source, .. } if source.as_str() == "west" => {
                (vec!["http".to_owned()], true)
            }
            SliceRole::Mcs { .. } => (vec!["http".to_owned(), "admin".to_owned()], false),
        };

        assert_eq!(ports(content), expected);
    }
}

#[test]
fn existing_gateways_are_kept_while_none_is_known() {
    let yaml =
        format!("exports: [{{cluster: west, service: demo/echo, ports: [':80/TCP']}}]{DEMO}");
    let (mut input, mut api) = setup(&format!("kind: Federation\n{yaml}"));
    api.reconcile(&input);
    input.gateways.clear();

    assert_eq!(
        api.reconcile(&input),
        0,
        "the start of an agent does not interrupt traffic"
    );

    input.gateways.insert("10.9.0.2".parse().unwrap());
    assert_eq!(api.reconcile(&input), 1);
}

#[test]
fn many_endpoints_are_split_into_slices() {
    let endpoints: Vec<String> = (0..2_500)
        .map(|n| format!("{{address: 10.1.{}.{}}}", n / 250, n % 250))
        .collect();
    let yaml = format!(
        "exports: [{{cluster: west, service: demo/echo, headless: true, ports: [], endpoints: [{}]}}]{DEMO}",
        endpoints.join(", ")
    );
    let desired = desired_from(&yaml);

    let sizes: Vec<usize> = desired
        .slices
        .values()
        .map(|slice| slice.content.endpoints.len())
        .collect();
    assert_eq!(sizes, [1_000, 1_000, 500]);
}

#[test]
fn invalid_metadata_is_left_out_of_the_import() {
    let yaml = "exports: [{cluster: west, service: demo/echo, ports: [':80/TCP'], labels: {team: a, 'no spaces': b, \
                app.kubernetes.io/managed-by: helm, bad: '-'}, annotations: {isthmus.dev/content: x, note: 'any thing'}}]";
    let desired = desired_from(&format!("{yaml}{DEMO}"));
    let content = &desired.imports[&echo()].content;
    assert_eq!(content.labels.keys().collect::<Vec<_>>(), ["team"]);
    assert_eq!(content.annotations.keys().collect::<Vec<_>>(), ["note"]);
}

#[test]
fn fields_missing_in_the_crd_are_left_out() {
    let yaml = "exports: [{cluster: west, service: demo/echo, ports: [':80/TCP'], local: true, distribution: PreferClose}]";
    let (input, mut api) = setup(&format!("kind: Federation\n{yaml}{DEMO}"));
    api.capabilities.import_lacks = ImportField::ALL.into();
    api.capabilities.import_slices_field = false;
    api.reconcile(&input);

    let spec = &api.get("ServiceImport demo/echo").unwrap()["spec"];
    let fields: Vec<&String> = spec.as_object().unwrap().keys().collect();
    assert_eq!(fields, ["ips", "ports", "sessionAffinity", "type"]);

    api.capabilities.import_lacks.clear();
    assert_eq!(
        api.reconcile(&input),
        2,
        "the spec, and the status for its new generation"
    );
}

#[test]
fn cluster_properties_exist_while_the_cluster_is_a_member() {
    let properties = |yaml: &str| {
        desired_from(yaml)
            .properties
            .into_values()
            .collect::<Vec<_>>()
    };

    assert_eq!(properties("exports: []"), ["east", "example"]);
    assert_eq!(properties("not_a_member: true"), [] as [String; 0]);
    assert_eq!(properties("unknown: true"), [] as [String; 0]);
}

#[test]
fn import_message_lists_at_most_eight_exporters() {
    let exports: Vec<String> = (0..12)
        .map(|n| {
            format!(
                "{{cluster: c{n:02}, age: {}, service: demo/echo, ports: [':80/TCP']}}",
                12 - n
            )
        })
        .collect();

    let desired = desired_from(&format!("exports: [{}]{DEMO}", exports.join(", ")));
    let status = &desired.imports[&echo()].status;
    assert_eq!(status.clusters.len(), 12);
    assert_eq!(
        status.ready.message,
        "Exported by c00, c01, c02, c03, c04, c05, c06, c07 and 4 more."
    );
}

#[test]
fn ip_families_conflict_only_for_headless_services() {
    let yaml = |headless: bool| {
        format!(
            "families: [IPv4, IPv6]
exports:
- {{cluster: east, service: demo/echo, headless: {headless}, age: 1, families: [IPv4]}}
- {{cluster: west, service: demo/echo, headless: {headless}, age: 2, families: [IPv6]}}{DEMO_AND_EXPORT}"
        )
    };

    let conflict = |headless| {
        let conditions = desired_from(&yaml(headless))
            .export_conditions
            .remove(&echo())
            .unwrap();
        conditions
            .into_iter()
            .find(|c| c.kind == ConditionKind::Conflict)
            .unwrap()
    };

    assert_eq!(conflict(false).reason, "NoConflicts");
    assert_eq!(
        conflict(true).message,
        "Conflicting IP families. Using all of them; clients with one IP family reach only some endpoints. 1/2 clusters \
         disagree."
    );

    assert_eq!(
        desired_from(&yaml(true)).imports[&echo()].content.families,
        [IpFamily::IPv4, IpFamily::IPv6]
    );
}

#[test]
fn equal_inputs_give_equal_objects() {
    let federation = crate::tests::fixture::Federation::default();
    let observed = ObservedObjects::default();
    let desired = || desired_objects(&input(&federation), &observed);
    assert_eq!(desired(), desired());
}
