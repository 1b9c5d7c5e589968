//! Compares the resources of a sample Gateway with stored snapshots.

#![allow(clippy::unwrap_used, reason = "a test fails by panicking")]

use std::sync::Arc;

use agent_envoy_api::envoy::config::listener::v3::Listener;
use agent_envoy_api::envoy::config::route::v3::RouteConfiguration;
use agent_policy::{
    Action, BackendTls, Certificate, ClientCertificateMode, ClientCertificates, Clients, Decrypted,
    Destination, Domain, Forward, Hostname, HttpHosts, HttpMatch, Ingress, PortRoute, PortRoutes, RouteKind,
    ServiceRef, TcpPort, TlsHost, TlsVersion, WeightedDestination,
};
use federation_model::data_plane::{AppProtocol, DEFAULT_CONNECT_TIMEOUT, EgressListener, TargetGroup, Via};
use prost::Message;

use super::clusters::Clusters;
use super::routes::{self, TlsConnection};
use crate::build::tests::{config, id, render, target};
use crate::build::{MeshBuilder, MeshConfig, SharedBuilder, ingress_snapshot};
use crate::resource::{ByName, ResourceType, Snapshot};

fn host(name: &str) -> Hostname {
    name.to_owned().try_into().unwrap()
}

fn web(port: u16) -> Destination {
    let service = ServiceRef { id: "shop/web".parse().unwrap(), domain: Some(Domain::Cluster) };
    Destination { service, port: port.try_into().ok(), subset: None }
}

/// Requests for `name` go to `web`, except for a missing destination's share.
fn http(name: &str, kind: RouteKind, weight: u32) -> HttpHosts {
    let to = |to, weight| WeightedDestination {
        to,
        weight,
        request: Default::default(),
        response: Default::default(),
    };
    let forward = Forward {
        to: vec![to(Some(web(80)), weight), to(None, 1)],
        missing_status: Some(500),
        ..Forward::default()
    };
    let route = PortRoute {
        source: "HTTPRoute shop/web, rule 1".into(),
        kind,
        clients: Clients::All,
        replaces_others: false,
        matching: HttpMatch::default(),
        action: Action::Forward(Box::new(forward)).into(),
    };
    [(host(name), Arc::new(PortRoutes(vec![route])))].into()
}

fn ingress() -> Ingress {
    let clients = Some(ClientCertificates {
        authorities: "CA of clients".to_owned(),
        mode: ClientCertificateMode::Required,
    });
    let https = TlsHost::Terminate {
        certificates: vec!["shop/www".to_owned()],
        clients,
        min_version: TlsVersion::V1_2,
        then: Decrypted::Http(http("www.example.com", RouteKind::Http, 1)),
    };
    let port = |number: u16| number.try_into().unwrap();
    let tls = [
        (host("www.example.com"), https),
        (host("*.example.com"), TlsHost::Passthrough(vec![(Some(web(443)), 1)])),
    ];
    let certificate = Certificate { chain: "chain".to_owned(), key: "key".to_owned() };
    let backend = BackendTls {
        hostname: host("web.internal"),
        authorities: Some("CA of web".to_owned()),
        names: Vec::new(),
        certificate: None,
    };
    Ingress {
        tcp: [
            (port(80), TcpPort::Http(http("*", RouteKind::Grpc, 9))),
            (port(443), TcpPort::Tls(tls.into())),
            (port(5432), TcpPort::Tcp(vec![(Some(web(443)), 3), (None, 1)])),
        ]
        .into(),
        udp: [(port(53), vec![(Some(web(53)), 3), (None, 1)])].into(),
        certificates: [("shop/www".to_owned(), certificate.into())].into(),
        backend_tls: [((Domain::Cluster, id("shop/web", 443)), backend)].into(),
    }
}

fn mesh(ingress: Ingress) -> MeshConfig {
    let service = |address| EgressListener {
        vip: Vec::new(),
        listen_port: None,
        connect_timeout: DEFAULT_CONNECT_TIMEOUT,
        sticky: false,
        app: AppProtocol::Undeclared,
        groups: vec![TargetGroup { targets: vec![target(address, "east", Via::Plain)] }].into(),
    };
    MeshConfig {
        ports: [80, 443].map(|port| (id("shop/web", port), service("10.0.0.1:8080"))).into(),
        udp: [(id("shop/web", 53), ["10.0.0.1:53".parse().unwrap()].into())].into(),
        ingresses: [("shop/gateway".to_owned(), ingress.into())].into(),
        ..MeshConfig::default()
    }
}

fn snapshot(builder: &mut MeshBuilder, mesh: MeshConfig, account: &str) -> Snapshot {
    let config = Arc::new(config());
    let mesh = builder.build(&config, &mesh.into());
    let shared = SharedBuilder::default().build(&config);
    ingress_snapshot(1, &shared, &mesh, account, false, (&ByName::new(), &ByName::new()))
}

fn names(snapshot: &Snapshot) -> String {
    let names = |kind| snapshot.resources(kind).iter().map(|(name, _)| name.clone()).collect::<Vec<_>>();
    ResourceType::ALL.map(|kind| format!("{}: {}", kind.short_name(), names(kind).join(" "))).join("\n")
}

fn resource<M: Message + Default>(snapshot: &Snapshot, kind: ResourceType, name: &str) -> M {
    M::decode(snapshot.resources(kind).get(name).unwrap().body.value.as_slice()).unwrap()
}

#[test]
fn envoy_gets_only_what_its_gateway_needs() {
    let snapshot = |account| snapshot(&mut MeshBuilder::default(), mesh(ingress()), account);
    insta::assert_snapshot!(names(&snapshot("shop/gateway")), @r"
    cds: grpc|80||web.shop.svc.cluster.local http|80||web.shop.svc.cluster.local ingress_udp_53 refused tcp|443||web.shop.svc.cluster.local tls|443||web.shop.svc.cluster.local
    eds: grpc|80||web.shop.svc.cluster.local http|80||web.shop.svc.cluster.local ingress_udp_53 tcp|443||web.shop.svc.cluster.local tls|443||web.shop.svc.cluster.local
    lds: ingress_443 ingress_5432 ingress_80 ingress_udp_53
    ecds: ingress_443/*.example.com/backends ingress_5432/backends
    rds: ingress_443/www.example.com ingress_80
    vhds: 
    sds: certificate/shop/www
    ");
    insta::assert_snapshot!(names(&snapshot("shop/other")), @r"
    cds: 
    eds: 
    lds: 
    ecds: 
    rds: 
    vhds: 
    sds: 
    ");
    let own = snapshot("shop/gateway");
    let listener: Listener = resource(&own, ResourceType::Listener, "ingress_443");
    insta::assert_snapshot!("https_listener", render(&listener));
    let routes: RouteConfiguration = resource(&own, ResourceType::Route, "ingress_443/www.example.com");
    insta::assert_snapshot!("https_routes", render(&routes));
    let listener: Listener = resource(&own, ResourceType::Listener, "ingress_udp_53");
    insta::assert_snapshot!("udp_listener", render(&listener));
}

/// Envoy closes connections if their listener changes.
#[test]
fn change_affects_one_type_of_resource() {
    let mut builder = MeshBuilder::default();
    let mut before = snapshot(&mut builder, mesh(ingress()), "shop/gateway");
    let mut check = |mesh: MeshConfig, expected: &[ResourceType]| {
        let after = snapshot(&mut builder, mesh.clone(), "shop/gateway");
        assert_eq!(after, snapshot(&mut MeshBuilder::default(), mesh, "shop/gateway"), "as if new");
        let is_changed =
            |kind: &ResourceType| before.resources(*kind).version() != after.resources(*kind).version();
        let changed: Vec<_> = ResourceType::ALL.into_iter().filter(is_changed).collect();
        assert_eq!(changed, expected);
        before = after;
    };
    let port = |number: u16| number.try_into().unwrap();
    let mut changed = mesh(ingress());
    changed.ports.remove(&id("shop/other", 80));
    check(changed.clone(), &[]);
    let service = changed.ports.get_mut(&id("shop/web", 80)).unwrap();
    service.groups = vec![TargetGroup { targets: vec![target("10.0.0.2:8080", "east", Via::Plain)] }].into();
    check(changed.clone(), &[ResourceType::Endpoint]);
    let mut new = ingress();
    new.tcp.insert(port(80), TcpPort::Http(http("*", RouteKind::Grpc, 8)));
    check(MeshConfig { ingresses: mesh(new.clone()).ingresses, ..changed.clone() }, &[ResourceType::Route]);
    new.tcp.insert(port(5432), TcpPort::Tcp(vec![(Some(web(443)), 2), (None, 1)]));
    check(
        MeshConfig { ingresses: mesh(new.clone()).ingresses, ..changed.clone() },
        &[ResourceType::Extension],
    );
    new.udp.insert(port(53), vec![(Some(web(53)), 2), (None, 1)]);
    check(
        MeshConfig { ingresses: mesh(new.clone()).ingresses, ..changed.clone() },
        &[ResourceType::Endpoint],
    );
    let renewed = Certificate { chain: "new".to_owned(), key: "new".to_owned() };
    new.certificates.insert("shop/www".to_owned(), renewed.into());
    check(MeshConfig { ingresses: mesh(new).ingresses, ..changed }, &[ResourceType::Secret]);
}

/// Otherwise, the size of the configuration would grow with the square of the number of hosts.
#[test]
fn host_of_many_lists_only_those_below_it() {
    let names: Vec<Hostname> = (0..100).map(|number| host(&format!("{number}.example.com"))).collect();
    let (wildcard, any) = (host("*.example.com"), Hostname::any());
    let all: Vec<&Hostname> = names.iter().chain([&wildcard]).collect();
    let domains = |host: &Hostname| {
        let tls = Some(TlsConnection { host, hosts: &all });
        let routes = routes::configuration("a", 443, &HttpHosts::new(), tls, &Clusters::default());
        routes.virtual_hosts.into_iter().flat_map(|host| host.domains).collect::<Vec<_>>()
    };
    assert_eq!(domains(&names[0]), [any.to_string(), names[0].to_string()]);
    assert_eq!(domains(&wildcard).len(), names.len() + 2);
}
