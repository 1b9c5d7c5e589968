//! Errors in documents, with line and field.

use super::*;
use crate::yaml;

fn contents(text: &str) -> Contents {
    Contents::of(
        &yaml::documents(text.as_bytes()).unwrap(),
        &ClusterDomain::default(),
    )
}

fn text(error: &Diagnostic) -> String {
    let line = error.position.map_or(0, |position| position.line);
    format!(
        "{line} {}: {}",
        error
            .field
            .as_ref()
            .map_or_else(|| "-".to_owned(), ToString::to_string),
        error.message
    )
}

/// The only error of a document, which follows another one in the file.
fn error(document: &str) -> String {
    let found = contents(&format!(
        "apiVersion: v1\nkind: Namespace\nmetadata: {{name: demo}}\n---\n{document}"
    ));
    assert_eq!(found.errors.len(), 1, "{document}: {found:?}");
    text(&found.errors[0])
}

fn service(rest: &str) -> String {
    format!("apiVersion: v1\nkind: Service\nmetadata: {{name: echo, namespace: demo}}\n{rest}")
}

fn slice(rest: &str) -> String {
    let labels = "labels: {kubernetes.io/service-name: echo}";
    format!(
        "apiVersion: discovery.k8s.io/v1\nkind: EndpointSlice\n\
         metadata: {{name: echo-1, namespace: demo, {labels}}}\n{rest}"
    )
}

#[test]
fn every_error_has_line_and_field() {
    let long = "a".repeat(300);
    let cases: Vec<(String, &str)> = vec![
        (service("spec:\n  ports:\n  - port: 80\n  - port: 0\n"), "11 spec.ports[1].port: 0 is not a port number"),
        (service("spec:\n  ports:\n  - port: http\n"), "10 spec.ports[0].port: invalid type: string \"http\", expected"),
        (service("spec:\n  ports:\n  - port: '80'\n"), "10 spec.ports[0].port: invalid type: string"),
        (service("spec:\n  ports: 80\n"), "9 spec.ports: invalid type: integer `80`"),
        (service("spec: [1]\n"), "8 spec: invalid type: sequence"),
        (service("spec:\n  ports:\n  - {port: 80, protocol: tcp}\n"), "10 spec.ports[0].protocol: \"tcp\" is not"),
        (service("spec:\n  ports:\n  - {port: 80, name: A}\n"), "10 spec.ports[0].name: port name has the character"),
        (service("spec:\n  ports:\n  - name: a\n"), "10 spec.ports[0].port: 0 is not a port number"),
        (
            format!("apiVersion: v1\nkind: Service\nmetadata:\n  name: {long}\n  namespace: demo\n"),
            "8 metadata.name: service name has 300 bytes, more than 63",
        ),
        (
            "apiVersion: v1\nkind: Service\nmetadata:\n  name: echo\n  label: {a: b}\n".to_owned(),
            "9 metadata.label: is an unknown field; did you mean labels?",
        ),
        ("apiVersion: v1\nkind: Service\nmetadata: {name: 5, namespace: demo}\n".to_owned(), "7 metadata.name: invalid"),
        ("apiVersion: v1\nkind: Service\n".to_owned(), "5 metadata"),
        ("apiVersion: v1\nmetadata: {name: x}\n".to_owned(), "5 kind: is missing"),
        ("kind: Service\n".to_owned(), "5 apiVersion: is missing"),
        ("just a text\n".to_owned(), "5 kind: is missing"),
        ("- 1\n".to_owned(), "5 kind: is missing"),
        ("apiVersion: v1\nkind: [Service]\n".to_owned(), "6 kind: is not a text"),
        ("apiVersion: v2\nkind: Service\n".to_owned(), "5 apiVersion: Service is read in version v1"),
        (
            "apiVersion: multicluster.x-k8s.io/v2\nkind: ServiceExport\n".to_owned(),
            "5 apiVersion: ServiceExport is read in version v1beta1 or v1alpha1",
        ),
        (
            "apiVersion: multicluster.x-k8s.io/v1beta1\nkind: ServiceExport\nmetadata: {name: e, namespace: d}\n\
             spec:\n  exportedLabels: {a: 1}\n"
                .to_owned(),
            "9 spec.exportedLabels.a: invalid type: integer `1`, expected a string",
        ),
        (slice("addressType: IPv9\nendpoints: []\n"), "8 addressType: \"IPv9\" is not an address type"),
        (slice("addressType: IPv4\nendpoints:\n- addresses: [10.0.0.256]\n"), "10 endpoints[0].addresses[0]: \"10.0.0."),
        (slice("addressType: IPv6\nendpoints:\n- addresses: [10.0.0.1]\n"), "10 endpoints[0].addresses[0]: \"10.0.0.1"),
        (slice("addressType: IPv4\nendpoints:\n- addresses: []\n"), "10 endpoints[0].addresses: has no address"),
        (slice("addressType: IPv4\nendpoints: []\nports: [{port: 70000}]\n"), "10 ports[0].port: 70000 is not"),
        (
            slice("addressType: IPv4\nendpoints:\n- addresses: [10.0.0.1]\n  conditions: {ready: maybe}\n"),
            "11 endpoints[0].conditions.ready: invalid type: string \"maybe\", expected a boolean",
        ),
        ("apiVersion: v1\nkind: List\nitems: 3\n".to_owned(), "7 items: is not a list"),
        (
            format!("apiVersion: v1\nkind: List\nitems:\n- {}", service("spec: {ports: [{port: 0}]}\n").replace('\n', "\n  ")),
            "11 items[0].spec.ports[0].port: 0 is not",
        ),
    ];

    for (document, expected) in cases {
        let found = error(&document);
        assert!(
            found.starts_with(expected),
            "{document}\nfound    {found}\nexpected {expected}"
        );
    }
}

#[test]
fn valid_objects_are_read_and_unknown_kinds_are_ignored() {
    let found = contents(
        "
apiVersion: v1
kind: List
items:
- {apiVersion: v1, kind: Namespace, metadata: {name: demo}}
- apiVersion: v1
  kind: Service
  metadata: {name: echo, namespace: demo, creationTimestamp: null, uid: x, resourceVersion: '7'}
  spec: {type: LoadBalancer, ports: [{port: 80, targetPort: web, nodePort: 30000}], unknownField: 1}
  status: {loadBalancer: {}}
---
apiVersion: multicluster.x-k8s.io/v1alpha1
kind: ServiceExport
metadata: {name: echo, namespace: demo, annotations: {isthmus.dev/mtls: Gateway}}
---
apiVersion: apps/v1
kind: Deployment
metadata: {name: echo}
---
apiVersion: serving.knative.dev/v1
kind: Service
metadata: {name: other}
---
apiVersion: discovery.k8s.io/v1
kind: EndpointSlice
metadata: {name: lonely.slice, namespace: demo}
addressType: IPv4
endpoints: []
",
    );

    let keys: Vec<String> = found
        .objects
        .iter()
        .map(|found| found.id.to_string())
        .collect();

    assert_eq!(
        keys,
        [
            "Namespace demo",
            "Service demo/echo",
            "ServiceExport demo/echo"
        ]
    );
    assert!(found.errors.is_empty(), "{:?}", found.errors);

    let warnings: Vec<String> = found.warnings.iter().map(text).collect();
    assert_eq!(
        warnings,
        [
            "17 kind: Deployment (apps/v1) is not read by this source",
            "21 kind: Service (serving.knative.dev/v1) is not read by this source",
            "26 metadata.labels: has no label kubernetes.io/service-name: it belongs to no Service",
        ]
    );
}

#[test]
fn objects_are_read_as_kubectl_reads_them() {
    let name = "a".repeat(67);
    let text = format!(
        "apiVersion: v1\nkind: Service\nmetadata: {{name: echo}}\n---\n\
         apiVersion: discovery.k8s.io/v1\nkind: EndpointSlice\n\
         metadata: {{name: {name}, labels: {{kubernetes.io/service-name: echo}}}}\naddressType: IPv4\nendpoints:\n\
         - {{addresses: [10.0.0.1], conditions: {{ready: yes, serving: On}}}}\n\
         - {{addresses: [10.0.0.2], conditions: {{ready: No}}}}\n"
    );

    let found = contents(&text);
    assert_eq!(found.errors, []);

    let keys: Vec<String> = found
        .objects
        .iter()
        .map(|found| found.id.to_string())
        .collect();

    assert_eq!(
        keys,
        [
            "Service default/echo".to_owned(),
            format!("EndpointSlice default/{name}")
        ]
    );

    let mut objects = agent_objects::LocalObjects::default();
    for Found { id, object, .. } in found.objects {
        object.store(&id.key, &mut objects);
    }

    let slices = objects.slices.values().next().unwrap();
    let endpoints = slices
        .values()
        .next()
        .unwrap()
        .endpoints
        .clone()
        .unwrap_or_default();

    let ready: Vec<_> = endpoints
        .into_iter()
        .map(|endpoint| endpoint.conditions.unwrap().ready)
        .collect();
    assert_eq!(ready, [Some(true), Some(false)]);
}

#[test]
fn endpoints_are_read_as_endpoint_slices() {
    let text = "{apiVersion: v1, kind: Endpoints, metadata: {name: echo}, subsets: [{addresses: [{ip: 10.0.0.1}, \
                {ip: 'fd00::1'}], notReadyAddresses: [{ip: 10.0.0.2}], ports: [{port: 8080}]}]}";
    let mut objects = agent_objects::LocalObjects::default();
    for Found { id, object, .. } in contents(text).objects {
        object.store(&id.key, &mut objects);
    }

    let slices = &objects.slices[&"default/echo".parse().unwrap()];

    let ready =
        |slice: &k8s_openapi::api::discovery::v1::EndpointSlice| -> Vec<(String, Option<bool>)> {
            let endpoints = slice.endpoints.iter().flatten();
            endpoints
                .map(|it| {
                    (
                        it.addresses[0].clone(),
                        it.conditions.as_ref().unwrap().ready,
                    )
                })
                .collect()
        };

    let found: Vec<_> = slices.values().map(|slice| ready(slice)).collect();
    let first = "10.0.0.1".to_owned();
    let second = "10.0.0.2".to_owned();
    let third = "fd00::1".to_owned();

    assert_eq!(
        found,
        [
            vec![(first, Some(true)), (second, Some(false))],
            vec![(third, Some(true))]
        ]
    );

    let wrong = error(&text.replace("10.0.0.2", "10.0.0"));
    assert!(
        wrong.ends_with("subsets[0].notReadyAddresses[0].ip: \"10.0.0\" is not an IP address"),
        "{wrong}"
    );
}

#[test]
fn number_of_errors_is_bounded() {
    let one = service("spec: {ports: [{port: 0}]}\n");
    assert_eq!(
        contents(&vec![one.clone(); 3].join("---\n")).errors.len(),
        3
    );
    assert_eq!(
        contents(&vec![one; 150].join("---\n")).errors.len(),
        limits::MAX_PROBLEMS_PER_FILE
    );
}

#[test]
fn annotations_and_labels_without_entries_are_accepted() {
    for (api_version, kind, spec) in [
        ("v1", "Service", "{ports: [{port: 80}]}"),
        ("multicluster.x-k8s.io/v1beta1", "ServiceExport", "{}"),
        ("networking.istio.io/v1", "DestinationRule", "{host: web}"),
        ("security.istio.io/v1", "AuthorizationPolicy", "{}"),
        ("security.istio.io/v1", "PeerAuthentication", "{}"),
        (
            "gateway.networking.k8s.io/v1",
            "HTTPRoute",
            "{parentRefs: [{group: '', kind: Service, name: web}]}",
        ),
    ] {
        let metadata = "metadata:\n  name: web\n  annotations:\n  labels:\n";
        let found = contents(&format!(
            "apiVersion: {api_version}\nkind: {kind}\n{metadata}spec: {spec}\n"
        ));
        assert_eq!(
            (found.objects.len(), found.errors.len()),
            (1, 0),
            "{found:?}"
        );
    }
}
