//! A real node proxy agrees with the evaluator of a sidecar's checks, for random policies and each
//! kind of client and port.

use std::net::SocketAddr;
use std::time::Duration;

use agent_data_plane::DETECTION_TIME;
use agent_policy::{Call, Connection, ConnectionChecks, Sent, Verdict};
use agent_testkit::random_policies::{PolicyValues, authorization_policy};
use agent_testkit::resources::{pod, resource, service};
use federation_model::testing::parse;
use federation_testkit::{DEADLINE, eventually, within_deadline};
use futures::future::join_all;
use proptest::collection::vec;
use proptest::prelude::*;
use proptest::sample::select;
use proptest::strategy::ValueTree;
use proptest::test_runner::TestRunner;
use serde_json::{Value, json};
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpSocket;
use tokio::time::timeout;

use super::{Mesh, isolated};

const CASES: usize = 20;
/// The ports of `web`: declared as TCP, declared as HTTP, in a Service without a protocol, and in no
/// Service.
const TCP: &str = "10.0.0.1:8080";
const HTTP: &str = "10.0.0.1:8081";
const UNDECLARED: &str = "10.0.0.1:5432";
const UNLISTED: &str = "10.0.0.1:22";
const MESSAGES: [&str; 3] = [
    "GET / HTTP/1.1\r\nhost: web\r\n\r\n",
    "PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n",
    "\0\0\0\x08binary",
];

#[derive(Debug, Clone, Copy)]
enum Mode {
    /// The pod `db`, which uses mTLS.
    Ambient,
    /// The pod `outsider`.
    WithoutProxy,
}

#[derive(Debug, Clone, Copy)]
struct Client {
    mode: Mode,
    server: SocketAddr,
    /// The time between the connect and the message.
    pause: Duration,
    message: &'static str,
}

impl Client {
    fn all() -> Vec<Self> {
        let mut all = Vec::new();
        for mode in [Mode::Ambient, Mode::WithoutProxy] {
            for server in [TCP, HTTP, UNDECLARED, UNLISTED].map(parse) {
                for pause in [Duration::ZERO, DETECTION_TIME * 3 / 2] {
                    all.extend(MESSAGES.map(|message| Self {
                        mode,
                        server,
                        pause,
                        message,
                    }));
                }
            }
        }
        all
    }

    /// Without a waypoint, each connection counts as TCP.
    fn is_allowed(self, checks: &ConnectionChecks) -> bool {
        let (identity, source) = match self.mode {
            Mode::Ambient => (Some(parse("spiffe://east.lab/ns/demo/sa/db")), "10.0.0.2"),
            Mode::WithoutProxy => (None, "10.0.0.9"),
        };

        let call = Call {
            client: identity.as_ref(),
            port: self.server.port().try_into().unwrap(),
            sent: Sent::Tcp,
            connection: Connection {
                source: Some(parse(source)),
                destination: Some(self.server.ip()),
                server_name: Some(""),
                serial: None,
            },
        };
        checks.decide(None, call).verdict == Verdict::Allowed
    }

    async fn gets_an_echo(self, mesh: &Mesh) -> bool {
        let host = match self.mode {
            Mode::Ambient => &mesh.db,
            Mode::WithoutProxy => &mesh.outsider,
        };
        let socket = host.network.enter(TcpSocket::new_v4).unwrap();

        let exchange = async {
            let mut stream = socket.connect(self.server).await?;
            if let Ok(read) = timeout(self.pause, stream.read_u8()).await {
                return Err(read.expect_err("the server never speaks first"));
            }
            stream.write_all(self.message.as_bytes()).await?;

            let mut echo = vec![0; self.message.len()];
            stream.read_exact(&mut echo).await?;
            assert_eq!(echo, self.message.as_bytes(), "{self:?}");
            std::io::Result::Ok(())
        };
        within_deadline(exchange).await.is_ok()
    }
}

fn policy() -> impl Strategy<Value = Value> {
    authorization_policy(PolicyValues {
        source: &[
            ("principals", &["*", "east.lab/ns/demo/sa/db", "*/outsider"]),
            ("namespaces", &["demo", "ot*"]),
            ("ipBlocks", &["10.0.0.2", "10.0.0.8/29"]),
        ],
        operation: &[("ports", &["22", "8081"]), ("methods", &["GET"])],
        when: vec![json!({"key": "destination.port", "values": ["5432", "8080"]})],
    })
}

/// The resources that select `web`.
fn policies() -> impl Strategy<Value = Vec<Value>> {
    let mode = select(vec!["STRICT", "PERMISSIVE", "PERMISSIVE"]);
    let requires_token = prop::bool::weighted(0.2);

    (mode, requires_token, vec(policy(), 0..=2)).prop_map(|(mode, requires_token, specs)| {
        let mtls = json!({"mtls": {"mode": mode}});
        let mut all = vec![resource("PeerAuthentication", "all", mtls)];

        if requires_token {
            let rule = json!({"issuer": "shop", "jwksUri": "https://127.0.0.1/keys"});
            let spec = json!({"jwtRules": [rule]});
            all.push(resource("RequestAuthentication", "all", spec));
        }
        for (spec, name) in specs.into_iter().zip(["a", "b"]) {
            all.push(resource("AuthorizationPolicy", name, spec));
        }
        all
    })
}

/// The clients whose result differs from the verdict of the checks.
async fn find_differences(mesh: &Mesh, checks: &ConnectionChecks) -> Vec<Client> {
    let clients = Client::all();
    let results = join_all(clients.iter().map(|client| client.gets_an_echo(mesh))).await;

    let mut differences = Vec::new();
    for (client, has_echo) in clients.into_iter().zip(results) {
        if has_echo != client.is_allowed(checks) {
            differences.push(client);
        }
    }
    differences
}

#[test]
fn node_proxy_agrees_with_the_evaluator() {
    isolated(async |mut mesh| {
        mesh.web.listen(HTTP);
        mesh.apply(service("site", "10.96.0.2", ("http", 80), &[parse(HTTP)]));
        mesh.apply(service(
            "any",
            "10.96.0.3",
            ("main", 80),
            &[parse(UNDECLARED)],
        ));
        mesh.apply([pod("outsider", "outsider", "10.0.0.9", json!({}))]);
        let without_policies = mesh.cluster.resources.clone();

        let mut runner = TestRunner::deterministic();
        let mut allowed = 0;
        for _ in 0..CASES {
            let case = policies().new_tree(&mut runner).unwrap().current();
            mesh.cluster.resources.clone_from(&without_policies);
            mesh.apply(case.clone());

            let ir = mesh.cluster.translate_with(mesh.federation.clone());
            let checks = ir.checks(ir.workloads.get("demo/web").unwrap());
            let clients = Client::all().into_iter();
            allowed += clients.filter(|client| client.is_allowed(&checks)).count();

            // The proxies get the configuration shortly after it is published.
            let agrees = async || find_differences(&mesh, &checks).await.is_empty();
            if eventually(DEADLINE, agrees).await.is_err() {
                let differences = find_differences(&mesh, &checks).await;
                panic!("wrong result for {differences:#?} with {}", json!(case));
            }
        }

        let percent = 100 * allowed / (CASES * Client::all().len());
        assert!((20..80).contains(&percent), "the cases are one-sided");
    });
}
