//! Hosts outside of the clusterset, through the Envoy of a sidecar.
//!
//! Clients connect to addresses that Envoy does not know. The host of a request or the SNI says
//! where it goes.

use federation_testkit::namespace::with_connection_tracking;
use std::collections::BTreeMap;
use std::net::IpAddr;
use std::sync::LazyLock;

use federation_testkit::addresses::unused_address;
use federation_testkit::ca::bundles;
use federation_testkit::web::{WebCa, server};
use federation_testkit::within_deadline;
use serde_json::{Value, json};
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpStream;

use super::{destination_rule, to, virtual_service};
use crate::support::backend::Backend;
use crate::support::mesh::PORT;
use crate::support::peers::remote_gateway;
use crate::support::sidecar::{Answer, Sidecar};

const HOST: &str = "api.example.com";
/// An address that belongs to no service.
static UNKNOWN: LazyLock<IpAddr> = LazyLock::new(unused_address);

fn object(kind: &str, name: &str, spec: Value) -> Value {
    json!({"apiVersion": "networking.istio.io/v1", "kind": kind, "metadata": {"name": name}, "spec": spec})
}

/// A ServiceEntry with one port.
fn entry(host: &str, protocol: &str, fields: Value) -> Value {
    let mut spec = fields;
    spec["hosts"] = json!([host]);
    spec["ports"] = json!([{"number": PORT, "name": "port", "protocol": protocol}]);
    object("ServiceEntry", &host.replace('*', "all"), spec)
}

fn endpoint(address: &str, port: u16) -> Value {
    json!({"address": address, "ports": {"port": port}})
}

/// A static endpoint at the address of a pod, which is not part of the mesh.
async fn server_at(sidecar: &Sidecar, name: &'static str, fields: Value) -> Value {
    let address = sidecar.start_pod(name).await;
    let mut endpoint = endpoint(&address.ip().to_string(), address.port());
    endpoint
        .as_object_mut()
        .unwrap()
        .extend(fields.as_object().unwrap().clone());
    endpoint
}

/// A client for which a host has an address that Envoy does not know.
fn client(host: &str, address: IpAddr) -> reqwest::Client {
    let client = reqwest::Client::builder()
        .no_proxy()
        .danger_accept_invalid_certs(true);
    client.resolve(host, (address, 0).into()).build().unwrap()
}

async fn get(host: &str, path: &str) -> Answer {
    let url = format!("http://{host}:{PORT}{path}");
    Answer::read(client(host, *UNKNOWN).get(url).send().await.unwrap()).await
}

async fn get_tls(host: &str) -> Result<String, reqwest::Error> {
    client(host, *UNKNOWN)
        .get(format!("https://{host}:{PORT}/"))
        .send()
        .await?
        .text()
        .await
}

/// A sidecar with the service `web`.
async fn start() -> Sidecar {
    let mut sidecar = Sidecar::start().await;
    sidecar.add_service("web", &[("web", "v1")]).await;
    sidecar.apply(&[]).await;
    sidecar
}

#[tokio::test]
async fn host_of_a_request_selects_the_service_entry() {
    let mut sidecar = start().await;
    let first = server_at(
        &sidecar,
        "first",
        json!({"weight": 3, "labels": {"version": "v1"}}),
    )
    .await;

    let second = server_at(&sidecar, "second", json!({"labels": {"version": "v2"}})).await;
    let broken = server_at(&sidecar, "broken", json!({})).await;

    let of = |endpoints: Value| {
        entry(
            HOST,
            "HTTP",
            json!({"resolution": "STATIC", "endpoints": endpoints}),
        )
    };

    let both = of(json!([first, second]));
    sidecar.apply(std::slice::from_ref(&both)).await;
    let mut counts = BTreeMap::new();
    for _ in 0..40 {
        *counts.entry(get(HOST, "/").await.pod()).or_insert(0) += 1;
    }

    assert_eq!(
        counts,
        BTreeMap::from([("first".to_owned(), 30), ("second".to_owned(), 10)])
    );

    // Rules apply as for services.
    let subset = json!({"subsets": [{"name": "v2", "labels": {"version": "v2"}}]});
    let rules = json!([
        {"match": [{"uri": {"prefix": "/slow"}}], "timeout": "100ms", "route": to(HOST)},
        {"match": [{"uri": {"prefix": "/web"}}], "route": to("web")},
        {"route": [{"destination": {"host": HOST, "subset": "v2"}}]},
    ]);

    sidecar
        .apply(&[
            both,
            destination_rule(HOST, subset),
            virtual_service(HOST, rules),
        ])
        .await;

    for (path, expected) in [
        ("/", "second"),
        ("/", "second"),
        ("/web", "web"),
        ("/slow", "504"),
    ] {
        assert_eq!(get(HOST, path).await.pod(), expected, "{path}");
    }

    let retries = json!([{"retries": {"attempts": 3, "retryOn": "5xx"}, "route": to(HOST)}]);
    sidecar
        .apply(&[of(json!([first, broken])), virtual_service(HOST, retries)])
        .await;

    for _ in 0..5 {
        assert_eq!(get(HOST, "/").await.pod(), "first");
    }

    // Services can forward requests to the host.
    sidecar
        .apply(&[
            of(json!([first])),
            virtual_service("web", json!([{"route": to(HOST)}])),
        ])
        .await;
    assert_eq!(sidecar.get("web", "/").await.pod(), "first");

    sidecar.envoy.assert_no_rejections().await;
}

#[tokio::test]
async fn dns_resolves_endpoints() {
    let mut sidecar = start().await;
    let backend = Backend::start("backend").await;

    for (host, requested, resolution) in [
        (HOST, HOST, "DNS"),
        ("*.example.com", "www.example.com", "DNS"),
        (HOST, HOST, "DNS_ROUND_ROBIN"),
    ] {
        let fields =
            json!({"resolution": resolution, "endpoints": [endpoint("localhost", backend.port)]});
        sidecar.apply(&[entry(host, "HTTP", fields)]).await;
        assert_eq!(
            get(requested, "/").await.body,
            "backend",
            "{host}, {resolution}"
        );
    }

    sidecar.envoy.assert_no_rejections().await;
}

#[test]
fn unknown_connections_keep_their_destination() {
    with_connection_tracking(async {
        let mut sidecar = start().await;
        let server = sidecar.start_pod("server").await;

        // Without a redirection, the port of Envoy is the only one that clients can call, so the
        // server has another one.
        let mut original = entry("*.example.com", "HTTP", json!({"resolution": "NONE"}));
        original["spec"]["ports"][0]["targetPort"] = server.port().into();

        let endpoints = json!({"resolution": "STATIC", "endpoints": [endpoint("127.0.0.1", 9)]});
        sidecar
            .apply(&[original, entry("tls.example.org", "TLS", endpoints)])
            .await;

        let request = client(HOST, server.ip())
            .get(format!("http://{HOST}:{PORT}/"))
            .send()
            .await
            .unwrap();
        assert_eq!(Answer::read(request).await.pod(), "server");

        // What the listener for TLS gets if no ServiceEntry has the SNI.
        let mut stream = TcpStream::connect("127.0.0.1:15002").await.unwrap();

        let origin = format!(
            "PROXY TCP4 127.0.0.1 {} 1 {}\r\n",
            server.ip(),
            server.port()
        );

        let request = format!("{origin}GET / HTTP/1.1\r\nhost: a\r\nconnection: close\r\n\r\n");
        stream.write_all(request.as_bytes()).await.unwrap();

        let mut answer = String::new();
        within_deadline(stream.read_to_string(&mut answer))
            .await
            .unwrap();
        assert!(answer.contains("\"server\""), "{answer}");

        sidecar.envoy.assert_no_rejections().await;
    });
}

/// The sidecar accepts only the identity that the endpoint should have.
#[tokio::test]
async fn workloads_of_the_mesh_get_mtls() {
    let mut sidecar = start().await;
    let trusted = bundles([&sidecar.east]);
    let id = "spiffe://east.lab/ns/demo/sa/vm".parse().unwrap();
    let (address, calls) = remote_gateway(&sidecar.east, &id, trusted, "vm").await;

    let workload = |account: &str| {
        let mut workload = endpoint(&address.ip().to_string(), address.port());
        workload["labels"] = json!({"app": "vm"});
        workload["serviceAccount"] = account.into();
        object("WorkloadEntry", "vm", workload)
    };

    let selector = json!({"labels": {"app": "vm"}});
    let internal = |fields: Value| {
        let mut fields = fields;
        fields["location"] = "MESH_INTERNAL".into();
        fields["resolution"] = "STATIC".into();
        entry(HOST, "HTTP", fields)
    };

    let selecting = internal(json!({"workloadSelector": selector}));
    let named = internal(json!({
        "endpoints": [endpoint(&address.ip().to_string(), address.port())],
        "subjectAltNames": [id.to_string()],
    }));

    for (documents, expected) in [
        (vec![selecting.clone(), workload("vm")], 200),
        (vec![selecting, workload("other")], 503),
        (vec![named], 200),
    ] {
        sidecar.apply(&documents).await;
        assert_eq!(get(HOST, "/").await.status, expected, "{documents:?}");
    }

    let calls = calls.lock().unwrap();
    assert!(
        !calls.is_empty()
            && calls
                .iter()
                .all(|call| call.client == "spiffe://east.lab/ns/demo/sa/client")
    );
}

/// Adds a server with TLS, and returns its endpoint.
async fn tls_server(sidecar: &mut Sidecar, name: &'static str) -> Value {
    let address = sidecar
        .add_tls_service(name, server(&WebCa::generate().issue(HOST), &[]))
        .await;
    endpoint(&address.ip().to_string(), address.port())
}

#[tokio::test]
async fn sni_selects_the_service_entry() {
    let mut sidecar = start().await;
    let [one, other] = [
        tls_server(&mut sidecar, "one").await,
        tls_server(&mut sidecar, "other").await,
    ];

    let of = |host: &str, endpoint: &Value| {
        entry(
            host,
            "TLS",
            json!({"resolution": "STATIC", "endpoints": [endpoint]}),
        )
    };

    sidecar
        .apply(&[of(HOST, &one), of("*.example.org", &other)])
        .await;
    assert_eq!(get_tls(HOST).await.unwrap(), "one");
    assert_eq!(get_tls("www.example.org").await.unwrap(), "other");

    sidecar.envoy.assert_no_rejections().await;
}

#[tokio::test]
async fn sidecar_connects_with_tls_if_a_destination_rule_says_so() {
    let mut sidecar = start().await;
    let endpoint = tls_server(&mut sidecar, "secure").await;
    let entry = entry(
        HOST,
        "HTTP",
        json!({"resolution": "STATIC", "endpoints": [endpoint]}),
    );

    let tls = |fields: Value| destination_rule(HOST, json!({"trafficPolicy": {"tls": fields}}));
    sidecar
        .apply(&[
            entry.clone(),
            tls(json!({"mode": "SIMPLE", "insecureSkipVerify": true})),
        ])
        .await;
    assert_eq!(get(HOST, "/").await.body, "secure");

    // Services can expect TLS too.
    sidecar
        .add_tls_service("service", server(&WebCa::generate().issue(HOST), &[]))
        .await;

    let rule = json!({"trafficPolicy": {"tls": {"mode": "SIMPLE", "insecureSkipVerify": true}}});
    sidecar.apply(&[destination_rule("service", rule)]).await;
    assert_eq!(sidecar.get("service", "/").await.body, "service");

    // The system does not know the CA of the test.
    sidecar
        .apply(&[entry.clone(), tls(json!({"mode": "SIMPLE"}))])
        .await;
    assert_eq!(get(HOST, "/").await.status, 503);

    sidecar.envoy.assert_no_rejections().await;
}

#[tokio::test]
async fn only_declared_hosts_are_reachable_with_registry_only() {
    let mut sidecar = start().await;
    let server = server_at(&sidecar, "server", json!({})).await;
    let secure = tls_server(&mut sidecar, "secure").await;
    let fields = |endpoint: &Value| json!({"resolution": "STATIC", "endpoints": [endpoint]});
    let mut by_address = entry("db.example.com", "TCP", fields(&server));
    let database = unused_address();
    by_address["spec"]["addresses"] = json!([database.to_string()]);

    let documents = |hosts: Value| {
        let policy = json!({"outboundTrafficPolicy": {"mode": "REGISTRY_ONLY"}, "egress": [{"hosts": hosts}]});
        let http = entry(HOST, "HTTP", fields(&server));
        let tls = entry("tls.example.com", "TLS", fields(&secure));

        let range = entry(
            "range.example.com",
            "TCP",
            json!({"resolution": "NONE", "addresses": ["192.0.2.0/24"]}),
        );

        [
            object("Sidecar", "default", policy),
            http,
            tls,
            by_address.clone(),
            range,
        ]
    };

    sidecar.apply(&documents(json!(["*/*"]))).await;
    assert_eq!(get(HOST, "/").await.pod(), "server");
    assert_eq!(get("unknown.example.com", "/").await.status, 502);
    assert_eq!(get_tls("tls.example.com").await.unwrap(), "secure");
    assert!(get_tls("unknown.example.com").await.is_err());

    let to_database =
        client("db.example.com", database).get(format!("http://db.example.com:{PORT}/"));
    assert_eq!(
        Answer::read(to_database.send().await.unwrap()).await.pod(),
        "server"
    );

    // The Service is no longer known, so that its address is like any other one.
    sidecar
        .apply(&documents(json!([format!("*/{HOST}")])))
        .await;
    let web = sidecar.address("web");
    assert_eq!(get(HOST, "/").await.pod(), "server");

    let answer = client("web", web.ip())
        .get(format!("http://web:{PORT}/"))
        .send()
        .await
        .unwrap();
    assert_eq!(answer.status(), 502);

    sidecar.envoy.assert_no_rejections().await;
}

/// An entry for TLS needs a listener of its own, and an inspector. Connections to services must not
/// notice.
#[tokio::test]
async fn new_service_entry_closes_no_connection() {
    let mut sidecar = start().await;
    let mut stream = TcpStream::connect(sidecar.address("web")).await.unwrap();
    let mut request = async || {
        stream
            .write_all(b"GET / HTTP/1.1\r\nhost: web\r\n\r\n")
            .await
            .unwrap();
        let mut answer = vec![0; 4_096];
        let length = within_deadline(stream.read(&mut answer)).await.unwrap();
        String::from_utf8_lossy(&answer[..length]).into_owned()
    };

    assert!(request().await.starts_with("HTTP/1.1 200"));

    for protocol in ["HTTP", "TLS"] {
        let fields = json!({"resolution": "STATIC", "endpoints": [endpoint("127.0.0.1", 9)]});
        sidecar.apply(&[entry(HOST, protocol, fields)]).await;
        assert!(request().await.starts_with("HTTP/1.1 200"), "{protocol}");
    }

    let stats = sidecar
        .envoy
        .stats("listener_manager.listener_(in_place_updated|modified)$")
        .await;
    let [in_place, all] = ["in_place_updated", "modified"]
        .map(|name| stats[&format!("listener_manager.listener_{name}")]);
    assert!(in_place > 0 && in_place == all, "{stats:?}");

    sidecar.envoy.assert_no_rejections().await;
}
