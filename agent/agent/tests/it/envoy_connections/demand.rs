//! The statistics from which the agent reads the demand of a real Envoy.

use std::net::SocketAddr;

use agent_xds::envoy_stats::offered;
use federation_model::AppProtocol;
use federation_testkit::http::http_get;
use federation_testkit::namespace::in_network_namespace;
use federation_testkit::{DEADLINE, eventually};
use tokio::io::AsyncWriteExt;
use tokio::net::{TcpListener, TcpStream};

use super::{Setup, UNREACHED, service};
use crate::support::backend::Backend;
use crate::support::peers::{closed_address, raw_server};

#[test]
fn attempts_without_retries_are_the_calls_of_the_clients() {
    // Envoy listens on port 80, which needs root.
    in_network_namespace(async {
        let backend = Backend::start("").await;

        for (app, failing) in [
            (AppProtocol::Http, closed_address().await),
            (AppProtocol::Http, raw_server(UNREACHED).await),
            (AppProtocol::Tcp, closed_address().await),
        ] {
            let setup = Setup::local(
                "demo/echo",
                service(app, [vec![failing, backend.address()]]),
            )
            .await;

            let port = if app == AppProtocol::Tcp {
                80
            } else {
                setup.proxy.port()
            };

            for _ in 0..10 {
                let to = SocketAddr::new(setup.proxy.ip(), port);
                assert_eq!(
                    http_get(to, "echo.demo.svc.clusterset.local", "/version")
                        .await
                        .unwrap()
                        .0,
                    200
                );
            }

            let stats = setup.envoy.stats("echo_80.upstream_").await;
            let value = |name: &str| {
                stats
                    .get(&format!("cluster.demo/echo_80.{name}"))
                    .copied()
                    .unwrap_or(0)
            };

            assert!(
                value("upstream_rq_retry") + value("upstream_rq_pending_failure_eject") > 0,
                "{app:?}"
            );
            assert_eq!(
                offered::calls(|name| value(name).try_into().unwrap()),
                10,
                "{app:?}: {stats:?}"
            );
        }
    });
}

#[tokio::test]
async fn requests_without_a_response_count_as_demand() {
    let overloaded = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let targets = [vec![overloaded.local_addr().unwrap()]];
    let setup = Setup::local("demo/echo", service(AppProtocol::Http, targets)).await;
    let meter = setup.agent.traffic.demand();
    let id = "demo/echo".parse().unwrap();
    meter.set_services([&id]);

    let mut clients = Vec::new();
    for _ in 0..20 {
        let mut client = TcpStream::connect(setup.proxy).await.unwrap();
        client
            .write_all(b"GET / HTTP/1.1\r\nhost: echo.demo.svc.clusterset.local\r\n\r\n")
            .await
            .unwrap();
        clients.push(client);
    }

    eventually(DEADLINE, async || meter.sample()[&id].millis() > 0)
        .await
        .unwrap();
}
