//! Ordinary errors in the kinds and annotations of Isthmus.

use super::{assert_problems, file};

const EXPORT: &str = "apiVersion: multicluster.x-k8s.io/v1beta1\nkind: ServiceExport\n";
const SERVICE: &str = "apiVersion: v1\nkind: Service\nspec: {ports: [{port: 80}]}\n";
const GATEWAY: &str = "apiVersion: gateway.networking.k8s.io/v1\nkind: Gateway\n\
                       spec: {gatewayClassName: isthmus, listeners: [{name: web, port: 80, protocol: HTTP}]}\n";

fn annotated(head: &str, annotation: &str) -> (String, Vec<u8>) {
    let metadata =
        format!("metadata: {{name: web, namespace: shop, annotations: {{{annotation}}}}}\n");
    file("a.yaml", &format!("{head}{metadata}"))
}

#[test]
fn annotations_are_checked_with_the_parser_of_the_agent() {
    #[rustfmt::skip]
    let cases = [
        (EXPORT, "isthmus.dev/capcity: 100rps", "invalid_export a.yaml:3 metadata.annotations[isthmus.dev/capcity]: is unknown; did you mean isthmus.dev/capacity?"),
        (EXPORT, "isthmus.io/scope: west", "invalid_export a.yaml:3 metadata.annotations[isthmus.io/scope]: is unknown; did you mean"),
        (EXPORT, "isthmus.dev/scope: east west", "invalid_export a.yaml:3 metadata.annotations[isthmus.dev/scope]: cluster id"),
        (EXPORT, "isthmus.dev/scope: 'east,*'", "invalid_export a.yaml:3 metadata.annotations[isthmus.dev/scope]: cluster id"),
        (EXPORT, "isthmus.dev/capacity: 1k", "export_limited a.yaml:3 metadata.annotations[isthmus.dev/capacity]"),
        (SERVICE, "isthmus.dev/failover: Manual", "metadata_ignored a.yaml:4 metadata.annotations[isthmus.dev/failover]: must be an annotation of the ServiceExport"),
        (GATEWAY, "isthmus.dev/global: 'yes'", "global_host_ignored a.yaml:4 metadata.annotations[isthmus.dev/global]: must be"),
        (GATEWAY, "isthmus.dev/health-check: /ready", "global_host_ignored a.yaml:4 metadata.annotations[isthmus.dev/global]: is missing"),
        (GATEWAY, "isthmus.dev/global: 'true', isthmus.dev/public-addresses: 10.0.0", "global_host_ignored a.yaml:4 metadata.annotations[isthmus.dev/public-addresses]"),
    ];

    for (head, annotation, expected) in cases {
        assert_problems(&[annotated(head, annotation)], &[expected]);
    }
}

#[test]
fn export_is_compared_with_the_services_in_the_files() {
    let export = file("a.yaml", &format!("{EXPORT}metadata: {{name: web}}\n"));
    let service = file(
        "b.yaml",
        &format!("{SERVICE}metadata: {{name: web, namespace: shop}}\n"),
    );
    assert_problems(
        &[export, service],
        &[
            "unknown_service a.yaml:3 metadata.name: there is no Service default/web among the resources; did you mean shop/web?",
        ],
    );
}

#[test]
fn misspelled_kinds_and_pod_templates_are_reported() {
    #[rustfmt::skip]
    let cases = [
        ("apiVersion: isthmus.dev/v1alpha1\nkind: FailOverPolicy\n", "not_supported a.yaml:2 kind: is unknown; did you mean FailoverPolicy of isthmus.dev/v1alpha1?"),
        ("apiVersion: isthmus.io/v1alpha1\nkind: RateLimitPolicy\n", "not_supported a.yaml:2 kind: is unknown; did you mean RateLimitPolicy"),
        (
            "apiVersion: apps/v1\nkind: Deployment\nspec: {template: {spec: {containers: []}, metadata: {annotations: {isthmus.dev/proxy-memory: 128MB}}}}",
            "metadata_ignored a.yaml:3 spec.template.metadata.annotations: annotation isthmus.dev/proxy-memory: \"128MB\" is not a quantity",
        ),
    ];

    for (text, expected) in cases {
        assert_problems(&[file("a.yaml", text)], &[expected]);
    }
}

#[test]
fn second_policy_for_a_service_is_reported() {
    let policy = |name| {
        let text = format!(
            "apiVersion: isthmus.dev/v1alpha1\nkind: FailoverPolicy\nmetadata: {{name: {name}}}\nspec: {{}}\n"
        );
        file(&format!("{name}.yaml"), &text)
    };
    assert_problems(
        &[policy("a"), policy("b")],
        &[
            "same_workloads b.yaml:4 spec: policy default/a already applies to default/*, so only allowedRegions and excludedClusters of this policy have an effect",
        ],
    );
}
