//! Policies about access: AuthorizationPolicies at the sidecar of the called pod here, the others
//! in modules.
//!
//! No connection is redirected, so that the application of the pod is the sidecar itself: an
//! allowed request arrives a second time, from 127.0.0.1, and a policy refuses that. The response
//! then has a header that only forwarded ones have.

mod authorizer;
mod early_close;
mod evaluator;
mod gateway;
pub mod greeting;
mod late_detection;
mod limits;
mod matrix;
mod standalone;
mod tokens;

use agent_testkit::clusterset::{exported_route, port};
use agent_testkit::resources::service;
use agent_testkit::routes_page::RoutesPage;
use federation_testkit::namespace::with_connection_tracking;
use std::io;
use std::net::{IpAddr, SocketAddr};
use std::sync::Arc;

use federation_testkit::addresses::unused_address;
use federation_testkit::ca::{Ca, bundles};
use federation_testkit::{DEADLINE, eventually};
use federation_trust::SharedIdentity;
use federation_trust::authorize::AllowAll;
use federation_trust::tls::{ClientTls, ServerAuth, client_config};
use serde_json::{Value, json};
use tokio::io::{AsyncRead, AsyncReadExt, AsyncWrite, AsyncWriteExt};
use tokio::net::TcpSocket;
use tokio_rustls::TlsConnector;

use crate::support::sidecar::Sidecar;

/// The port for redirected connections.
const INBOUND: u16 = 15_006;
/// What peers send, so that the sidecar uses mTLS.
const SNI: &str = "outbound_.80_._.web.demo.svc.clusterset.local";

/// Who sends a request.
#[derive(Clone, Copy)]
enum Caller<'a> {
    /// Without mTLS.
    Plain,
    /// With this SPIFFE id of a CA.
    Workload(&'a Ca, &'a str),
    /// With TLS, but without a certificate.
    Anonymous,
}

struct Target {
    sidecar: Sidecar,
    client: IpAddr,
}

/// Sends a request, and returns the response.
async fn respond(
    mut stream: impl AsyncRead + AsyncWrite + Unpin,
    request: &str,
) -> io::Result<String> {
    stream.write_all(request.as_bytes()).await?;

    let mut response = Vec::new();
    loop {
        if stream.read_buf(&mut response).await? == 0 {
            return Err(io::ErrorKind::UnexpectedEof.into());
        }

        let text = String::from_utf8(response.clone()).unwrap();
        if let Some((headers, body)) = text.split_once("\r\n\r\n") {
            let length = headers
                .lines()
                .find_map(|header| header.strip_prefix("content-length: "));
            if body.len() >= length.map_or(0, |length| length.parse().unwrap()) {
                return Ok(text);
            }
        }
    }
}

impl Target {
    async fn start() -> Self {
        let mut sidecar = Sidecar::start().await;
        let exported = exported_route();
        sidecar
            .gateways
            .exports
            .insert(port("demo/web", 80), exported);

        let endpoint = SocketAddr::new(sidecar.pod, INBOUND);
        sidecar
            .cluster
            .extend(service("web", "10.96.0.1", ("undeclared", 80), &[endpoint]));

        Self {
            sidecar,
            client: unused_address(),
        }
    }

    /// A CA for clients of the local cluster.
    fn east(&self) -> Ca {
        Ca(Arc::clone(&self.sidecar.east.0))
    }

    /// Applies these AuthorizationPolicies.
    async fn apply(&mut self, specs: &[Value]) {
        self.apply_with(specs, &[]).await;
    }

    /// Applies these AuthorizationPolicies and other documents.
    async fn apply_with(&mut self, specs: &[Value], others: &[Value]) {
        // The address alone would also deny clients of other clusters, whose addresses are unknown.
        let source = json!({ "ipBlocks": ["127.0.0.1"], "notPrincipals": ["west.lab/*"] });
        let second = json!({ "action": "DENY", "rules": [{ "from": [{ "source": source }] }] });

        let document = |(index, spec): (usize, &Value)| {
            json!({
                "apiVersion": "security.istio.io/v1", "kind": "AuthorizationPolicy",
                "metadata": { "name": format!("p{index}") }, "spec": spec,
            })
        };

        let policies = [&second].into_iter().chain(specs).enumerate().map(document);
        let documents: Vec<Value> = policies.chain(others.iter().cloned()).collect();
        self.sidecar.apply(&documents).await;
    }

    /// What `isthmus authz check` says about `METHOD PATH`.
    async fn verdict(&self, page: &RoutesPage, caller: Caller<'_>, request: &str) -> Value {
        let (method, path) = request.split_once(' ').unwrap();
        let parameters = [
            (
                "client",
                if let Caller::Workload(_, id) = caller {
                    id
                } else {
                    "none"
                },
            ),
            ("address", &self.client.to_string()),
            ("method", method),
            ("path", path.trim_start_matches("http://[::1]")),
            ("header", "host: Web.demo:80"),
            ("header", "x-user: ana"),
        ];

        let (_, text) = page.send_to("access/demo/web", &parameters).await;
        serde_json::from_str::<Value>(&text).expect(&text)["ports"][0]["decisions"][0]["verdict"]
            .take()
    }

    /// Sends `METHOD PATH`, and returns whether the application gets it.
    async fn allows(&self, caller: Caller<'_>, request: &str) -> bool {
        let response = self.send(caller, request).await;
        assert!(response.starts_with("HTTP/1.1 403"), "{response}");
        response.contains("x-envoy-upstream-service-time")
    }

    async fn send(&self, caller: Caller<'_>, request: &str) -> String {
        self.try_send(caller, request).await.unwrap()
    }

    /// Fails if the sidecar closes the connection.
    async fn try_send(&self, caller: Caller<'_>, request: &str) -> io::Result<String> {
        let socket = TcpSocket::new_v4().unwrap();
        socket.bind(SocketAddr::new(self.client, 0)).unwrap();

        let stream = socket
            .connect(SocketAddr::new(self.sidecar.pod, INBOUND))
            .await
            .unwrap();

        let request = format!("{request} HTTP/1.1\r\nhost: Web.demo:80\r\nx-user: ana\r\n\r\n");
        let identity = match caller {
            Caller::Plain => return respond(stream, &request).await,
            Caller::Workload(ca, id) => Some(SharedIdentity::new(ca.identity(id))),
            Caller::Anonymous => None,
        };

        let tls = client_config(ClientTls {
            identity,
            server: ServerAuth::Bundles {
                bundles: bundles([&self.sidecar.east]),
                authorize: Arc::new(AllowAll),
            },
            alpn: ["http/1.1", "istio"]
                .map(|name| name.as_bytes().to_vec())
                .into(),
        });

        let connector = TlsConnector::from(tls.unwrap());
        respond(
            connector.connect(SNI.try_into().unwrap(), stream).await?,
            &request,
        )
        .await
    }
}

#[test]
fn authorization_policies_decide_who_may_call_a_pod() {
    with_connection_tracking(async {
        let mut target = Target::start().await;
        let east = target.east();
        let west = Ca(Arc::clone(&target.sidecar.west.0));
        let plain = Caller::Plain;
        let [web, other] = [
            "spiffe://east.lab/ns/shop/sa/web",
            "spiffe://east.lab/ns/other/sa/web",
        ]
        .map(|id| Caller::Workload(&east, id));
        let remote = Caller::Workload(&west, "spiffe://west.lab/ns/shop/sa/web");

        target.apply(&[]).await;
        assert!(target.allows(plain, "GET /").await && target.allows(web, "GET /").await);

        let from = |source: Value| json!({ "from": [{ "source": source }] });
        let to = |operation: Value| json!({ "to": [{ "operation": operation }] });
        let allow = |rule: Value| json!({ "rules": [rule] });
        let deny = |rule: Value| json!({ "action": "DENY", "rules": [rule] });
        let here = format!("{}/32", target.client);
        // The policy, a request, and which callers are allowed: without mTLS, `web`, `other` and
        // the same `web` of another cluster.
        let cases = [
            (json!({}), "GET /", [false; 4]),
            (allow(json!({})), "GET /", [true; 4]),
            (
                allow(from(json!({ "namespaces": ["shop"] }))),
                "GET /",
                [false, true, false, false],
            ),
            (
                allow(from(
                    json!({ "principals": ["spiffe://cluster.local/ns/shop/sa/web"] }),
                )),
                "GET /",
                [false, true, false, false],
            ),
            (
                allow(from(json!({ "principals": ["*/ns/other/sa/web"] }))),
                "GET /",
                [false, false, true, false],
            ),
            (
                allow(from(json!({ "namespaces": ["*op"] }))),
                "GET /",
                [false, true, false, false],
            ),
            (
                allow(from(json!({ "principals": ["*"] }))),
                "GET /",
                [false, true, true, false],
            ),
            (
                allow(from(json!({ "principals": ["west.lab/ns/shop/*"] }))),
                "GET /",
                [false, false, false, true],
            ),
            (
                allow(from(json!({ "serviceAccounts": ["shop/web"] }))),
                "GET /",
                [false, true, false, false],
            ),
            (
                allow(from(json!({ "ipBlocks": [here] }))),
                "GET /",
                [true, true, true, false],
            ),
            (
                deny(from(json!({ "ipBlocks": ["192.0.2.1"] }))),
                "GET /",
                [true, true, true, false],
            ),
            (
                deny(from(json!({ "notNamespaces": ["shop"] }))),
                "GET /",
                [false, true, false, false],
            ),
            (
                deny(from(json!({ "principals": ["*"] }))),
                "GET /",
                [true, false, false, false],
            ),
            (
                allow(to(json!({ "methods": ["GET"], "paths": ["/a*"] }))),
                "GET /ab?c=d",
                [true; 4],
            ),
            (
                allow(to(json!({ "methods": ["GET"], "paths": ["/a*"] }))),
                "POST /ab",
                [false; 4],
            ),
            (
                allow(to(json!({ "paths": ["/a/{*}/c"] }))),
                "GET /a/b/c",
                [true; 4],
            ),
            (
                allow(to(json!({ "paths": ["/a/{*}/c"] }))),
                "GET /a/b/b/c",
                [false; 4],
            ),
            (
                deny(to(json!({ "paths": ["/admin*"] }))),
                "GET /x/../admin",
                [false; 4],
            ),
            (
                deny(to(json!({ "paths": ["/admin*"] }))),
                "GET /%2e/admin",
                [false; 4],
            ),
            (
                deny(to(json!({ "paths": ["/admin*"] }))),
                "GET /%61dmin",
                [false; 4],
            ),
            (
                deny(to(json!({ "paths": ["/admin*"] }))),
                "GET /;a/admin",
                [false; 4],
            ),
            (
                deny(to(json!({ "paths": ["/admin*"] }))),
                "GET /a%2Fb",
                [true; 4],
            ),
            (
                deny(to(json!({ "paths": ["/admin*"] }))),
                "GET /a.b/c",
                [true; 4],
            ),
            (allow(to(json!({ "hosts": ["web.*"] }))), "GET /", [true; 4]),
            (
                deny(to(json!({ "hosts": ["web.demo"] }))),
                "GET /",
                [false; 4],
            ),
            (
                deny(to(json!({ "hosts": ["*"] }))),
                "GET http://[::1]/",
                [false; 4],
            ),
            (allow(to(json!({ "ports": ["15006"] }))), "GET /", [true; 4]),
            (
                allow(to(json!({ "notPorts": ["15006"] }))),
                "GET /",
                [false; 4],
            ),
            (
                allow(
                    json!({ "when": [{ "key": "request.headers[x-user]", "values": ["ana", "ben"] }] }),
                ),
                "GET /",
                [true; 4],
            ),
            (
                allow(
                    json!({ "when": [{ "key": "request.headers[x-user]", "notValues": ["a*"] }] }),
                ),
                "GET /",
                [false; 4],
            ),
        ];
        let page = target.sidecar.routes_page().await;
        for (policy, request, expected) in cases {
            target.apply(std::slice::from_ref(&policy)).await;
            let mut allowed = [false; 4];
            for (allowed, caller) in allowed.iter_mut().zip([plain, web, other, remote]) {
                *allowed = target.allows(caller, request).await;
            }

            assert_eq!(allowed, expected, "{request} with {policy}");

            for (caller, expected) in [plain, web, other, remote].into_iter().zip(expected) {
                let expected = if expected { "allowed" } else { "refused" };
                assert_eq!(
                    target.verdict(&page, caller, request).await,
                    expected,
                    "{request} with {policy}"
                );
            }
        }
    });
}

#[test]
fn audited_requests_are_logged_with_their_client() {
    with_connection_tracking(async {
        let mut target = Target::start().await;
        let east = target.east();
        let rule = json!({ "to": [{ "operation": { "paths": ["/admin*"] } }] });
        target
            .apply(&[json!({ "action": "AUDIT", "rules": [rule] })])
            .await;

        let web = "spiffe://east.lab/ns/shop/sa/web";
        for path in ["/", "/admin?a=%22"] {
            assert!(
                target
                    .allows(Caller::Workload(&east, web), &format!("GET {path}"))
                    .await
            );
        }

        let envoy = &target.sidecar.envoy;
        let logged = eventually(DEADLINE, async || {
            Some(envoy.requests()).filter(|lines| lines.len() >= 2)
        });

        // It arrives twice, from the client and from the sidecar.
        let lines = logged.await.unwrap();
        let lines: Vec<_> = lines
            .iter()
            .map(|line| (&line["client"], &line["path"], &line["method"]))
            .collect();

        assert!(
            lines.contains(&(&json!(web), &json!("/admin?a=%22"), &json!("GET"))),
            "{lines:?}"
        );
        assert!(
            lines.iter().all(|(_, path, _)| *path == "/admin?a=%22"),
            "{lines:?}"
        );
    });
}

#[test]
fn pod_whose_policies_are_unknown_accepts_nothing() {
    with_connection_tracking(async {
        let mut target = Target::start().await;
        let selector = json!({ "matchLabels": { "app": "other" } });
        let policy = json!({ "selector": selector, "rules": [{}] });
        target.apply(std::slice::from_ref(&policy)).await;
        assert!(
            target.allows(Caller::Plain, "GET /").await,
            "the policy is for other pods"
        );

        target
            .sidecar
            .cluster
            .retain(|resource| resource["kind"] != "Pod");

        target.apply(&[policy]).await;
        assert!(target.try_send(Caller::Plain, "GET /").await.is_err());
        assert!(
            !target
                .allows(
                    Caller::Workload(&target.east(), "spiffe://east.lab/ns/shop/sa/web"),
                    "GET /"
                )
                .await
        );
    });
}

#[test]
fn agent_knows_clients_that_send_plain_text() {
    with_connection_tracking(async {
        let mut target = Target::start().await;
        target.apply(&[]).await;

        let east = target.east();
        assert!(
            target
                .allows(
                    Caller::Workload(&east, "spiffe://east.lab/ns/shop/sa/web"),
                    "GET /"
                )
                .await
        );

        let other = std::mem::replace(&mut target.client, unused_address());
        assert!(target.allows(Caller::Plain, "GET /").await);

        let clients = &target.sidecar.plain_text;
        let has_plain = async || {
            clients
                .list()
                .iter()
                .any(|(client, ..)| *client == target.client)
        };
        assert!(eventually(DEADLINE, has_plain).await.is_ok());

        let clients = clients.list();
        let pod = SocketAddr::new(target.sidecar.pod, INBOUND);
        assert!(
            clients
                .iter()
                .all(|(client, to, _)| *client != other && *to == pod),
            "{clients:?}"
        );
    });
}

#[test]
fn sidecar_admits_another_cluster_only_to_the_exported_port() {
    with_connection_tracking(async {
        let mut target = Target::start().await;
        let east = target.east();
        let west = Ca(Arc::clone(&target.sidecar.west.0));
        let remote = Caller::Workload(&west, "spiffe://west.lab/ns/shop/sa/web");
        target.apply(&[]).await;
        assert!(target.allows(remote, "GET /").await);

        let other_port = SocketAddr::new(target.sidecar.pod, 8080);
        target
            .sidecar
            .cluster
            .retain(|object| object["kind"] != "Service" && object["kind"] != "EndpointSlice");
        target.sidecar.cluster.extend(service(
            "web",
            "10.96.0.1",
            ("undeclared", 80),
            &[other_port],
        ));
        target.apply(&[]).await;

        assert!(target.try_send(remote, "GET /").await.is_err());
        assert!(
            target
                .allows(
                    Caller::Workload(&east, "spiffe://east.lab/ns/shop/sa/web"),
                    "GET /"
                )
                .await
        );
    });
}
