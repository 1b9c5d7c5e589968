use std::sync::Arc;

use agent_data_plane::endpoint_selector::EndpointSelector;
use agent_data_plane::{ExpectedPeer, HTTP_ALPN, Via, proxy_timing};
use agent_ir::{Backend, BackendId, Endpoint, RemoteEndpoint};
use agent_policy::{ClusterDomain, Domain, TrafficPolicy};
use federation_model::RoundTrip;
use federation_model::endpoint_list::{EndpointClass, EndpointId};
use federation_model::testing::parse;

use super::*;
use crate::standalone::tests::{cluster, render, target};

fn remote(gateway: &str, keeps_connections: bool) -> Endpoint {
    let mut class = EndpointClass::default();
    class.set_keeps_connections(keeps_connections);

    let remote = RemoteEndpoint {
        cluster_tag: None,
        has_standby: false,
        port: parse("demo/echo:80"),
        selector: EndpointSelector::new(EndpointId(1), None),
        gateways: vec![parse(gateway)],
        hostname: None,
        class: class.into(),
        is_outdated: false,
    };

    let expect = ExpectedPeer::AnyOfNamespace(parse("demo"));
    let via = Via::Mtls {
        sni: remote.sni(),
        trust_domain: parse("west.lab"),
        expect,
    };

    Endpoint {
        remote: Some(remote.into()),
        ..target(gateway, "west", via)
    }
}

fn port(app: AppProtocol, round_trip_ms: u32, targets: Vec<Endpoint>) -> PortEndpoints {
    let connect_timeout =
        proxy_timing::connect_timeout(Some(RoundTrip::from(round_trip_ms * 1_000)));
    PortEndpoints {
        connect_timeout,
        ..PortEndpoints::new(app, targets)
    }
}

fn import_path(port: &PortEndpoints, alpn: &str) -> Path {
    let id = BackendId {
        domain: Domain::Clusterset,
        port: parse("demo/echo:80"),
        subset: None,
        address: None,
        entry_namespace: None,
        cluster_domain: ClusterDomain::default(),
    };

    let backend = Backend::new(id, port.clone(), TrafficPolicy::default());
    Path::new(&backend, &[alpn])
}

#[test]
fn proxy_keeps_idle_connections_to_the_sidecars_of_a_near_cluster() {
    let mut sidecar = remote("192.0.2.1:15443", true);
    let listed = Arc::make_mut(sidecar.remote.as_mut().unwrap());
    Arc::make_mut(&mut listed.class).identity = Some(parse("spiffe://west.lab/ns/demo/sa/echo"));

    let port = port(AppProtocol::Http, 1, vec![sidecar]);
    let timeout = import_path(&port, "istio").http1_idle_timeout();
    assert_eq!(timeout.as_secs(), 20);
}

#[test]
fn proxy_keeps_idle_connections_only_if_no_application_can_close_them() {
    use AppProtocol::{Http, Undeclared};

    let keeping = || remote("192.0.2.1:15443", true);
    let cases = [
        (Http, "istio", 80, keeping(), (true, 20)),
        (Http, "istio", 1, keeping(), (false, 4)),
        (
            Http,
            "istio",
            80,
            remote("192.0.2.2:15443", false),
            (true, 4),
        ),
        (
            Http,
            "istio",
            80,
            target("10.0.0.1:80", "east", Via::Plain),
            (true, 4),
        ),
        (Undeclared, HTTP_ALPN, 80, keeping(), (true, 20)),
        (Undeclared, "istio", 80, keeping(), (false, 4)),
    ];

    for (app, alpn, round_trip_ms, other, expected) in cases {
        let port = port(app, round_trip_ms, vec![keeping(), other]);
        let path = import_path(&port, alpn);
        let announces =
            render(&service(String::new(), &port, path, &[alpn])).contains(HTTP_POOL_ALPN);
        assert_eq!(
            (announces, path.http1_idle_timeout().as_secs()),
            expected,
            "{port:?}"
        );
    }
}

#[test]
fn idle_connection_survives_four_lost_keepalive_probes() {
    let gateways = ["192.0.2.1:15443", "192.0.2.2:15443"].map(|gateway| remote(gateway, false));

    for app in [AppProtocol::Tcp, AppProtocol::Http2] {
        for (round_trip_ms, count) in [(1, 1), (1, 2), (400, 1), (400, 2)] {
            let cluster = cluster(&port(
                app,
                round_trip_ms,
                gateways.iter().take(count).cloned().collect(),
            ));

            let keepalive = cluster
                .upstream_connection_options
                .unwrap()
                .tcp_keepalive
                .unwrap();
            assert!(keepalive.keepalive_probes > Some(4));

            let fifth_probe =
                keepalive.keepalive_time.unwrap() + 4 * keepalive.keepalive_interval.unwrap();

            for option in cluster
                .upstream_bind_config
                .unwrap_or_default()
                .socket_options
            {
                let earliest_ms = i64::from(fifth_probe) * 1_000;
                assert!(
                    matches!(option.value, Some(socket_option::Value::IntValue(ms)) if ms > earliest_ms)
                );
            }
        }
    }
}

#[test]
fn only_distant_clusters_have_the_large_window() {
    for (round_trip_ms, expected) in [(1, false), (80, true)] {
        let cluster = cluster(&port(
            AppProtocol::Http2,
            round_trip_ms,
            vec![remote("192.0.2.1:15443", false)],
        ));

        assert_eq!(
            render(&cluster).contains(&DISTANT_STREAM_WINDOW.to_string()),
            expected
        );
    }
}
