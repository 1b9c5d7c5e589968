//! Compares the resources of a sample configuration with stored snapshots.

#![allow(
    clippy::unwrap_used,
    clippy::indexing_slicing,
    reason = "a test fails by panicking"
)]

use std::collections::{BTreeMap, BTreeSet};
use std::fmt::Debug;
use std::sync::Arc;
use std::time::{Duration, SystemTime};

use agent_data_plane::client_rules::ClientRules;
use agent_data_plane::{
    DEFAULT_CONNECT_TIMEOUT, ExpectedPeer, ExportedPort, ServicePortId, Trust, Via,
};
use agent_envoy_api::envoy::config::cluster::v3::Cluster;
use agent_envoy_api::envoy::extensions::filters::network::http_connection_manager::v3::HttpConnectionManager;
use agent_envoy_api::envoy::extensions::filters::network::rbac::v3::Rbac;
use agent_envoy_api::envoy::extensions::filters::network::tcp_proxy::v3::TcpProxy;
use agent_envoy_api::envoy::extensions::filters::udp::udp_proxy::v3::UdpProxyConfig;
use agent_envoy_api::envoy::extensions::rbac::principals::mtls_authenticated::v3::Config as MtlsAuthenticated;
use agent_envoy_api::envoy::extensions::transport_sockets::tls::v3::{
    self as tls, DownstreamTlsContext, UpstreamTlsContext,
};
use agent_envoy_api::envoy::extensions::upstreams::http::v3::HttpProtocolOptions;
use agent_ir::{Clusterset, Endpoint, ImportedPort, Ir, PortEndpoints, Priority};
use federation_model::bundle::CaCertificate;
use federation_model::{AppProtocol, Bundle, ExportScope, TrustDomain};
use federation_trust::{CertificateIssuer, DomainCa, Lifetime, LocalCa};
use prost::{Message, Name};

use super::inbound;
use crate::common::secret;
use crate::encoder::Encoder;
use crate::node::{Inbound, NodeInfo, NodeMeta};
use crate::resource::{ResourceType, Snapshot};
use crate::standalone::{Ports, outbound};
use crate::upstream::endpoint;

/// The debug output without empty fields. Packed messages of known types are decoded.
pub(crate) fn render(message: &impl Debug) -> String {
    let text = format!("{message:#?}");
    let mut lines: Vec<String> = Vec::new();
    let mut source = text.lines();
    let mut packed_type = String::new();

    while let Some(line) = source.next() {
        let trimmed = line.trim();
        if let Some(url) = trimmed.strip_prefix("type_url: ") {
            packed_type = url.trim_matches(['"', ',']).to_owned();
        }

        let indent = &line[..line.len() - line.trim_start().len()];

        if trimmed == "value: [" {
            let bytes: Vec<u8> = source
                .by_ref()
                .map_while(|line| line.trim().trim_end_matches(',').parse().ok())
                .collect();

            lines.extend(
                unpack(&packed_type, &bytes)
                    .lines()
                    .map(|inner| format!("{indent}{inner}")),
            );
            continue;
        }

        let empty = ["None,", "[],", "{},", "\"\",", "false,", "0,", "0.0,"];
        let is_empty = trimmed
            .split_once(": ")
            .is_some_and(|(_, value)| empty.contains(&value));

        if !(is_empty || ["),", "},", "],", "}", ")", "]"].contains(&trimmed)) {
            lines.push(
                line.replace("Some(", "")
                    .trim_end_matches(['(', '{', '[', ',', ' '])
                    .to_owned(),
            );
        }
    }

    lines.join("\n")
}

fn unpack(url: &str, bytes: &[u8]) -> String {
    fn decode<M: Message + Name + Default + Debug>(url: &str, bytes: &[u8]) -> Option<String> {
        if url == M::type_url() {
            Some(render(&M::decode(bytes).unwrap()))
        } else {
            None
        }
    }

    decode::<UpstreamTlsContext>(url, bytes)
        .or_else(|| decode::<DownstreamTlsContext>(url, bytes))
        .or_else(|| decode::<HttpProtocolOptions>(url, bytes))
        .or_else(|| decode::<TcpProxy>(url, bytes))
        .or_else(|| decode::<Rbac>(url, bytes))
        .or_else(|| decode::<MtlsAuthenticated>(url, bytes))
        .or_else(|| decode::<HttpConnectionManager>(url, bytes))
        .or_else(|| decode::<UdpProxyConfig>(url, bytes))
        .unwrap_or_else(|| format!("({} bytes)", bytes.len()))
}

fn domain(cluster: &str) -> TrustDomain {
    format!("{cluster}.lab").parse().unwrap()
}

pub(crate) fn target(address: &str, cluster: &str, via: Via) -> Endpoint {
    Endpoint {
        address: address.parse().unwrap(),
        weight: 2,
        cluster: cluster.parse().unwrap(),
        via,
        remote: None,
        revoked: [].into(),
        zone: None,
        workload: None,
    }
}

fn mtls(id: &ServicePortId, cluster: &str, expect: ExpectedPeer) -> Via {
    Via::Mtls {
        sni: id.sni(),
        trust_domain: domain(cluster),
        expect,
    }
}

fn gateway_in(cluster: &str) -> ExpectedPeer {
    ExpectedPeer::OneOf(BTreeSet::from([format!(
        "spiffe://{cluster}.lab/isthmus/gateway"
    )
    .parse()
    .unwrap()]))
}

pub(crate) fn id(service: &str, port: u16) -> ServicePortId {
    ServicePortId {
        service: service.parse().unwrap(),
        port: port.try_into().unwrap(),
    }
}

/// A service with local endpoints in the first priority, and the gateways of `west` and an Envoy of
/// `south` after them. It contains an empty group and repeated addresses.
fn echo(id: &ServicePortId) -> PortEndpoints {
    let group = |targets| Priority { endpoints: targets };
    let west = || mtls(id, "west", gateway_in("west"));

    let south = mtls(
        id,
        "south",
        ExpectedPeer::AnyOfNamespace("demo".parse().unwrap()),
    );

    PortEndpoints {
        vip: vec!["240.240.0.1".parse().unwrap(), "fd69::1".parse().unwrap()],

        connect_timeout: DEFAULT_CONNECT_TIMEOUT,
        sticky: false,
        affinity_seconds: None,
        active: None,
        app: AppProtocol::Http2,
        priorities: vec![
            group(vec![
                target("10.0.0.1:8080", "east", Via::Plain),
                target("10.0.0.2:8080", "east", Via::Plain),
            ]),
            group(Vec::new()),
            group(vec![
                target("192.0.2.1:15443", "west", west()),
                target("192.0.2.1:15443", "west", west()),
                target("192.0.2.3:15443", "south", south),
            ]),
            group(vec![
                target("10.0.0.1:8080", "east", Via::Plain),
                target("192.0.2.2:15443", "west", west()),
            ]),
        ]
        .into(),
    }
}

pub(crate) fn config() -> Clusterset {
    let plain = |address, vip: &str, app| PortEndpoints {
        vip: vec![vip.parse().unwrap()],

        connect_timeout: DEFAULT_CONNECT_TIMEOUT,
        sticky: true,
        affinity_seconds: None,
        active: None,
        app,
        priorities: vec![Priority {
            endpoints: vec![target(address, "east", Via::Plain)],
        }]
        .into(),
    };

    let demo = id("demo/echo", 80);
    let egress = BTreeMap::from([
        (demo.clone(), echo(&demo)),
        (
            id("demo/echo", 8080),
            plain("10.0.0.1:8080", "240.240.0.1", AppProtocol::Http),
        ),
        (
            id("data/db", 5432),
            plain("10.0.0.9:5432", "240.240.0.2", AppProtocol::Tcp),
        ),
        // Invalid: the VIP of another service. It must not affect the routes of that service.
        (
            id("demo/zz", 80),
            plain("10.0.0.1:8080", "240.240.0.1", AppProtocol::Http),
        ),
    ]);

    let cluster_domains = ["east", "south", "west"]
        .map(|name| (domain(name), name.parse().unwrap()))
        .into();
    let scope = ExportScope::Clusters(BTreeSet::from(["west".parse().unwrap()]));

    let ingress = BTreeMap::from([(
        id("demo/shop", 443),
        ExportedPort {
            scope,
            end_to_end: true,
            endpoints: Arc::default(),
            sticky: false,
            affinity_seconds: None,
            subsets: BTreeMap::new(),
            clients: ClientRules::default(),
            proxy_protocol: false,
            traits: Default::default(),
        },
    )]);

    let imports = egress
        .into_iter()
        .map(|(id, port)| (id, ImportedPort::new(port).into()))
        .collect();
    let trust = Trust {
        cluster_domains,
        ..Trust::new("east".parse().unwrap(), domain("east"))
    };

    Clusterset {
        exports: ingress.into(),
        imports,
        ..Clusterset::new(trust)
    }
}

fn ports() -> Ports {
    config()
        .imports
        .into_iter()
        .map(|(id, import)| (id, import.port.clone()))
        .collect()
}

/// The cluster of `demo/echo:80` with these endpoints.
pub(crate) fn cluster(port: &PortEndpoints) -> Cluster {
    let id = id("demo/echo", 80);
    let config = Clusterset {
        imports: [(id.clone(), ImportedPort::new(port.clone()).into())].into(),
        ..config()
    };

    let node = NodeInfo {
        id: "a".to_owned(),
        version: None,
        has_telemetry: false,
        keeps_client_address: false,
        scrape_targets: Vec::new(),
        meta: NodeMeta::default(),
    };

    fresh_snapshot(&config, &node)
        .resources(ResourceType::Cluster)
        .get(&id.envoy_cluster())
        .unwrap()
        .body
        .to_msg()
        .unwrap()
}

#[test]
fn cluster_verifies_targets_by_their_own_trust_domain() {
    let id = id("demo/echo", 80);
    insta::assert_snapshot!(render(&cluster(&echo(&id))));
}

#[test]
fn assignment_has_no_priority_gaps_or_duplicate_addresses() {
    let id = id("demo/echo", 80);
    insta::assert_snapshot!(render(&endpoint::assignment(
        id.envoy_cluster(),
        &echo(&id)
    )));
}

#[test]
fn route_domains_are_unique() {
    let routes = outbound::routes(&ports());
    let hosts: Vec<String> = routes
        .virtual_hosts
        .iter()
        .map(|host| format!("{}: {}", host.name, host.domains.join(" ")))
        .collect();

    insta::assert_snapshot!(hosts.join("\n"), @r"
    outbound|80||echo.demo.svc.clusterset.local: echo.demo.svc.clusterset.local:80 240.240.0.1:80 [fd69::1]:80 echo.demo.svc.clusterset.local 240.240.0.1 [fd69::1]
    outbound|8080||echo.demo.svc.clusterset.local: echo.demo.svc.clusterset.local:8080 240.240.0.1:8080
    outbound|80||zz.demo.svc.clusterset.local: zz.demo.svc.clusterset.local:80 zz.demo.svc.clusterset.local
    ");
    insta::assert_snapshot!("virtual_host", render(&routes.virtual_hosts[2]));
}

#[test]
fn tcp_listeners_bind_vips_only_on_request() {
    let listeners = |bind| -> Vec<_> {
        ports()
            .iter()
            .flat_map(|(id, port)| outbound::tcp_listeners(id, port, bind))
            .collect()
    };
    insta::assert_snapshot!(render(&listeners(true)));

    let unbound = listeners(false);
    assert!(!unbound[0].bind_to_port.unwrap());
}

fn inbound(service: &str) -> Inbound {
    Inbound {
        service: service.parse().unwrap(),
        namespace: "demo".parse().unwrap(),
        port: 443.try_into().unwrap(),
        listen: "10.0.0.5:15006".parse().unwrap(),
        backend: "127.0.0.1:8080".parse().unwrap(),
    }
}

#[test]
fn inbound_listener_allows_only_clients_in_scope() {
    insta::assert_snapshot!(render(&inbound::listener(
        &config(),
        &inbound("shop"),
        None
    )));

    let not_exported = render(&inbound::listener(&config(), &inbound("secret"), None));

    // An RBAC filter without policies denies all clients.
    let (_, from_rbac) = not_exported
        .split_once("envoy.filters.network.rbac")
        .unwrap();
    assert!(
        from_rbac.contains("Rbac") && !from_rbac.contains("policies"),
        "{not_exported}"
    );
}

#[test]
fn resources_depend_on_node_settings() {
    let names = |meta: NodeMeta| {
        let snapshot = fresh_snapshot(
            &config(),
            &NodeInfo {
                id: "a".to_owned(),
                version: None,
                has_telemetry: false,
                keeps_client_address: false,
                scrape_targets: Vec::new(),
                meta,
            },
        );

        let names = |kind| {
            snapshot
                .resources(kind)
                .iter()
                .map(|(name, _)| name.clone())
                .collect::<Vec<_>>()
        };

        ResourceType::ALL
            .map(|kind| format!("{}: {}", kind.short_name(), names(kind).join(" ")))
            .join("\n")
    };

    insta::assert_snapshot!(names(NodeMeta::default()), @r"
    cds: outbound|5432||db.data.svc.clusterset.local outbound|8080||echo.demo.svc.clusterset.local outbound|80||echo.demo.svc.clusterset.local outbound|80||zz.demo.svc.clusterset.local linger_timer
    eds: outbound|5432||db.data.svc.clusterset.local outbound|8080||echo.demo.svc.clusterset.local outbound|80||echo.demo.svc.clusterset.local outbound|80||zz.demo.svc.clusterset.local
    lds: 240.240.0.2_5432
    ecds: 
    rds: 
    vhds: 
    sds: 
    ");

    let outbound = Some("127.0.0.1:15001".parse().unwrap());
    insta::assert_snapshot!(names(NodeMeta { outbound, inbound: vec![inbound("shop")], ..NodeMeta::default() }), @r"
    cds: outbound|5432||db.data.svc.clusterset.local outbound|8080||echo.demo.svc.clusterset.local outbound|80||echo.demo.svc.clusterset.local outbound|80||zz.demo.svc.clusterset.local linger_timer inbound|443|gated|127.0.0.1:8080 inbound|443||127.0.0.1:8080
    eds: outbound|5432||db.data.svc.clusterset.local outbound|8080||echo.demo.svc.clusterset.local outbound|80||echo.demo.svc.clusterset.local outbound|80||zz.demo.svc.clusterset.local
    lds: 240.240.0.2_5432 outbound_http inbound_10.0.0.5:15006
    ecds: 
    rds: outbound_http
    vhds: 
    sds: 
    ");
}

#[test]
fn equal_configurations_have_equal_versions() {
    let node = NodeInfo {
        id: "a".to_owned(),
        version: None,
        has_telemetry: false,
        keeps_client_address: false,
        scrape_targets: Vec::new(),
        meta: NodeMeta {
            inbound: vec![inbound("shop")],
            ..NodeMeta::default()
        },
    };

    let expected = fresh_snapshot(&config(), &node);
    for _ in 0..20 {
        assert_eq!(fresh_snapshot(&config(), &node), expected);
    }
}

/// The snapshot of a new builder.
fn fresh_snapshot(config: &Clusterset, node: &NodeInfo) -> Snapshot {
    encode(&mut Encoder::default(), config, node)
}

fn encode(encoder: &mut Encoder, config: &Clusterset, node: &NodeInfo) -> Snapshot {
    let ir = Ir::without_mesh(config.clone().into(), &mut Default::default());
    encoder.encode(&ir.into(), &mut encoder.connect(node.clone()))
}

/// Applies one of several kinds of change to one of the ports.
fn change(config: &mut Clusterset, kind: u8, port: usize) {
    let keys: Vec<_> = config.imports.keys().cloned().collect();
    let Some(id) = keys.get(port % keys.len().max(1)) else {
        return *config = self::config();
    };

    let port = &mut Arc::make_mut(config.imports.get_mut(id).unwrap()).port;

    match kind {
        0 => drop(config.imports.remove(id)),
        1 => port.priorities = Vec::new().into(),
        2 => port.app = AppProtocol::Tcp,
        3 => port.app = AppProtocol::Http,
        4 => port.vip = vec!["240.240.0.9".parse().unwrap()],
        5 => Arc::make_mut(&mut config.trust).trust_domain = domain("west"),
        7 => port.sticky ^= true,
        6 => *config = self::config(),
        _ => {}
    }
}

proptest::proptest! {
    #[test]
    fn cached_build_equals_new_build(
        steps in proptest::collection::vec((0..9u8, 0..4usize), 1..12),
        bind_vips: bool,
    ) {
        let outbound = Some("127.0.0.1:15001".parse().unwrap());
        let node = NodeInfo { id: "a".to_owned(), version: None, has_telemetry: false, keeps_client_address: false, scrape_targets: Vec::new(), meta: NodeMeta { outbound, bind_vips, ..NodeMeta::default() } };
        let mut encoder = Encoder::default();
        let mut config = config();
        for (kind, port) in steps {
            change(&mut config, kind, port);
            proptest::prop_assert_eq!(encode(&mut encoder, &config, &node), fresh_snapshot(&config, &node));
        }
    }
}

#[test]
fn secrets_separate_trust_domains_and_omit_invalid_cas() {
    let create_ca = |name: &str| {
        let lifetime = Lifetime::starting_at(SystemTime::now(), Duration::from_secs(3_600));
        Arc::new(DomainCa::create(&domain(name), lifetime).unwrap())
    };

    let east = create_ca("east");
    let west = create_ca("west");
    let bundle = |name: &str, authorities: Vec<CaCertificate>| {
        let bundle = Bundle::new(domain(name), authorities, 1, 60);
        (domain(name), bundle)
    };
    let mut config = config();

    Arc::make_mut(&mut config.trust).bundles = BTreeMap::from([
        bundle("east", vec![east.ca_certificate()]),
        bundle(
            "west",
            vec![CaCertificate(vec![1, 2, 3]), west.ca_certificate()],
        ),
        bundle("south", vec![CaCertificate(b"not a certificate".to_vec())]),
        bundle("north", Vec::new()),
    ]);

    let issuer = LocalCa::new(Arc::clone(&east), Duration::from_secs(600));
    let identity = issuer
        .issue_identity(&"spiffe://east.lab/ns/demo/sa/client".parse().unwrap())
        .unwrap();
    let secrets: Vec<_> = secret::certificates(&identity)
        .into_iter()
        .chain(secret::validation_contexts(&config.trust))
        .collect();

    let names: Vec<&str> = secrets.iter().map(|secret| secret.name.as_str()).collect();
    let id = "spiffe://east.lab/ns/demo/sa/client";
    assert_eq!(
        names,
        [
            "default",
            id,
            "spiffe://east.lab",
            "ROOTCA",
            "spiffe://west.lab",
            "ALL"
        ]
    );

    let trust_domains = |secret: &tls::Secret| {
        let Some(tls::secret::Type::ValidationContext(context)) = &secret.r#type else {
            panic!("{secret:?}")
        };

        assert!(
            context.trusted_ca.is_none(),
            "there is no common list of trusted CAs"
        );

        let config = context
            .custom_validator_config
            .as_ref()
            .unwrap()
            .typed_config
            .as_ref()
            .unwrap();

        let config = tls::SpiffeCertValidatorConfig::decode(config.value.as_slice()).unwrap();
        config
            .trust_domains
            .into_iter()
            .map(|domain| domain.name)
            .collect::<Vec<_>>()
    };

    assert_eq!(trust_domains(&secrets[2]), ["east.lab"]);
    assert_eq!(trust_domains(&secrets[3]), ["east.lab"]);
    assert_eq!(trust_domains(&secrets[5]), ["east.lab", "west.lab"]);

    Arc::make_mut(&mut config.trust).bundles.clear();
    assert!(secret::validation_contexts(&config.trust).is_empty());
}
