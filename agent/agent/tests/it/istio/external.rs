//! ServiceEntries, and routes for their hosts.

use federation_testkit::web::{self, WebCa};

use super::*;
use crate::support::backend::serve;
use crate::support::mesh::PORT;

#[tokio::test]
async fn tcp_entry_matches_by_port_range_or_address() {
    let mut sidecar = sidecar().await;
    let server = sidecar.start_pod("database").await;

    let entry = "
ServiceEntry db:
  hosts: [db.example.com]
  addresses: [$0]
  ports: [{number: 15001, targetPort: $1, name: sql, protocol: TCP}]
  resolution: STATIC
  workloadSelector: {labels: {app: db}}
WorkloadEntry db: {address: $2, labels: {app: db}, network: valley}
Sidecar default: {outboundTrafficPolicy: {mode: REGISTRY_ONLY}}";

    let route = yaml(
        "VirtualService db: {hosts: [db.example.com], tcp: [{route: [{destination: {host: idle}}]}]}",
        &[],
    );

    for addresses in ["", "127.0.7.0/28", "127.0.7.7"] {
        let entry = yaml(entry, &[&addresses, &server.port(), &server.ip()]);
        apply(&mut sidecar, &entry).await;
        assert_eq!(
            sidecar.get_on_new_connection("outside").await,
            "database",
            "{addresses}"
        );

        assert_eq!(
            exchange(([127, 0, 7, 99], PORT).into(), "", "/", "")
                .await
                .is_empty(),
            !addresses.is_empty()
        );

        apply(&mut sidecar, &[entry, route.clone()].concat()).await;
        assert_eq!(
            sidecar.get_on_new_connection("outside").await,
            "idle",
            "{addresses}"
        );
    }
}

#[tokio::test]
async fn sidecar_routes_tls_by_sni() {
    let mut sidecar = sidecar().await;
    let ca = WebCa::generate();
    let config = || web::server(&ca.issue("*.vendor.example"), &[]);
    let origin = sidecar.add_tls_service("origin", config()).await;
    sidecar.add_tls_service("proxy", config()).await;

    let resources = "
ServiceEntry vendor:
  hosts: ['*.vendor.example']
  ports: [{number: 15001, targetPort: $0, name: tls, protocol: TLS}]
  resolution: STATIC
  endpoints: [{address: $1}]
VirtualService vendor:
  hosts: ['*.vendor.example']
  tls: [{match: [{sniHosts: [rates.vendor.example]}], route: [{destination: {host: proxy}}]}]
TLSRoute vendor:
  parentRefs: [{group: networking.istio.io, kind: ServiceEntry, name: vendor}]
  hostnames: [news.vendor.example]
  rules: [{backendRefs: [{name: proxy, port: 15001}]}]";

    apply(
        &mut sidecar,
        &yaml(resources, &[&origin.port(), &origin.ip()]),
    )
    .await;

    for (name, expected) in [("rates", "proxy"), ("news", "proxy"), ("other", "origin")] {
        let host = format!("{name}.vendor.example");
        let client = reqwest::Client::builder()
            .no_proxy()
            .resolve(&host, (OUTSIDE, 0).into())
            .tls_backend_preconfigured(ca.client(None, &[]));

        let response = within_deadline(
            client
                .build()
                .unwrap()
                .get(format!("https://{host}:{PORT}"))
                .send(),
        )
        .await;
        assert_eq!(response.unwrap().text().await.unwrap(), expected, "{host}");
    }
}

#[tokio::test]
async fn routes_reach_entries_with_a_unix_socket_or_the_name_of_a_service() {
    let mut sidecar = sidecar().await;
    let directory = tempfile::tempdir().unwrap();
    let server = sidecar.start_pod("scale").await;
    let path = directory.path().join("socket");
    let listener = tokio::net::UnixListener::bind(&path).unwrap();

    tokio::spawn(async move {
        while let Ok((stream, _)) = listener.accept().await {
            tokio::spawn(serve(stream, "socket", server));
        }
    });

    let resources = "
ServiceEntry rates:
  hosts: [rates.vendor.example]
  ports: [{number: 80, name: http, protocol: HTTP}]
  resolution: STATIC
  endpoints: [{address: 'unix://$0'}]
ServiceEntry scale:
  hosts: [scale.barn.svc.cluster.local]
  ports: [{number: 15001, targetPort: $1, name: http, protocol: HTTP}]
  resolution: STATIC
  endpoints: [{address: $2}]
VirtualService web: {hosts: [web], http: [{route: [{destination: {host: scale.barn.svc.cluster.local}}]}]}
HTTPRoute scale:
  parentRefs: [{group: networking.istio.io, kind: ServiceEntry, name: scale}]
  rules: [{backendRefs: [{group: networking.istio.io, kind: Hostname, name: rates.vendor.example, port: 80}]}]";

    apply(
        &mut sidecar,
        &yaml(resources, &[&path.display(), &server.port(), &server.ip()]),
    )
    .await;

    assert_eq!(pods(&sidecar, "web", &[]).await, "scale");
    assert_eq!(
        sidecar
            .send(
                "GET",
                "outside",
                "/",
                &[("host", "scale.barn.svc.cluster.local")]
            )
            .await
            .body,
        "socket"
    );
}
