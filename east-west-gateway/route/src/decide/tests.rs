use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use agent_data_plane::Trust;
use agent_data_plane::client_rules::{ClientCondition, ClientIdentity, ClientRules, Glob};
use agent_data_plane::testing::gateway_config;
use federation_model::export::ExportScope;

use super::*;

const ECHO: &str = "outbound_.8080_._.echo.demo.svc.clusterset.local";
const SECRET: &str = "outbound_.8080_._.secret.demo.svc.clusterset.local";
const PROXIED: &str = "outbound_.443_._.proxied.demo.svc.clusterset.local";
const HIDDEN: &str = "outbound_.443_._.hidden.demo.svc.clusterset.local";

fn route(scope: &[&str], end_to_end: bool) -> ExportedPort {
    let scope = match scope {
        ["*"] => ExportScope::All,
        named => ExportScope::Clusters(named.iter().map(|name| name.parse().unwrap()).collect()),
    };

    let endpoints = Arc::new(BTreeSet::from(["10.0.0.1:80".parse().unwrap()]));
    ExportedPort {
        scope,
        end_to_end,
        endpoints,
        sticky: false,
        affinity_seconds: None,
        subsets: BTreeMap::new(),
        clients: ClientRules::default(),
        proxy_protocol: false,
        traits: Default::default(),
    }
}

/// `west` exports `echo` to all clusters and `secret` to south. With end-to-end mTLS it exports
/// `proxied` to east and `hidden` only to itself.
fn config() -> GatewayConfig {
    let ingress = [
        (ECHO, route(&["*"], false)),
        (SECRET, route(&["south"], false)),
        (PROXIED, route(&["east"], true)),
        (HIDDEN, route(&["west"], true)),
    ];

    let domain = |name: &str| {
        (
            format!("{name}.lab").parse().unwrap(),
            name.parse().unwrap(),
        )
    };

    GatewayConfig {
        trust: Trust {
            cluster_domains: ["east", "west", "south"].map(domain).into(),
            ..gateway_config("west").trust
        },
        ingress: ingress
            .map(|(name, route)| (sni::parse(name).unwrap().0, route))
            .into(),
        ..gateway_config("west")
    }
}

fn hello(server_name: Option<&str>, alpn: &[&str]) -> ClientHello {
    ClientHello {
        server_name: server_name.map(Box::from),
        alpn: alpn.iter().map(|name| Box::from(name.as_bytes())).collect(),
        tls_version: TlsVersion::Tls13,
    }
}

#[test]
fn hello_is_forwarded_terminated_or_refused() {
    let config = config();

    let subset = ECHO.replace("_._.", "_.v2_.");
    let refused: [(Option<&str>, &[&str], RefusalReason); 11] = [
        (None, &["istio"], RefusalReason::NoSni),
        (None, &[], RefusalReason::NoSni),
        (Some(ECHO), &[], RefusalReason::WrongAlpn),
        (Some(ECHO), &["h2", "http/1.1"], RefusalReason::WrongAlpn),
        (Some(PROXIED), &["h2"], RefusalReason::WrongAlpn),
        (Some("example.com"), &["istio"], RefusalReason::InvalidName),
        (Some(&subset), &["istio"], RefusalReason::UnknownSubset),
        (
            Some(&ECHO.replace("8080", "8081")),
            &["istio"],
            RefusalReason::UnknownName,
        ),
        (
            Some(&ECHO.replace("echo", "absent")),
            &["istio"],
            RefusalReason::UnknownName,
        ),
        (Some(HIDDEN), &["istio"], RefusalReason::NotExportedToCaller),
        (Some("outbound_.x"), &["istio"], RefusalReason::InvalidName),
    ];

    for (name, alpn, reason) in refused {
        assert_eq!(
            decide(&config, &hello(name, alpn), 0),
            Decision::Refuse(reason),
            "{name:?} {alpn:?}"
        );
        assert!(reason.is_hidden(), "{reason:?}");
    }

    for alpn in MESH_ALPN {
        let (target, subset) = sni::parse(ECHO).unwrap();
        assert_eq!(
            decide(&config, &hello(Some(ECHO), &["h2", alpn]), 0),
            Decision::Terminate { target, subset }
        );
    }

    // The scope is checked after authentication.
    let (target, subset) = sni::parse(SECRET).unwrap();
    assert_eq!(
        decide(&config, &hello(Some(SECRET), &["istio"]), 0),
        Decision::Terminate { target, subset }
    );

    let Decision::Relay { target, endpoints } =
        decide(&config, &hello(Some(PROXIED), &["istio"]), 0)
    else {
        panic!("an end-to-end service is forwarded");
    };

    assert_eq!((target.sni().as_str(), endpoints.len()), (PROXIED, 1));
}

#[test]
fn old_tls_version_is_refused_for_any_name() {
    for name in [ECHO, PROXIED, "example.com"] {
        let old = ClientHello {
            tls_version: TlsVersion::Unsupported,
            ..hello(Some(name), &["istio"])
        };
        assert_eq!(
            decide(&config(), &old, 0),
            Decision::Refuse(RefusalReason::OldVersion)
        );
    }
}

#[test]
fn client_is_authorized_by_cluster_and_identity() {
    let config = config();

    let cases: [(&str, &str, Result<&str, RefusalReason>); 11] = [
        (ECHO, "spiffe://east.lab/isthmus/gateway", Ok("east")),
        (ECHO, "spiffe://east.lab/ns/demo/sa/client", Ok("east")),
        (ECHO, "spiffe://west.lab/ns/demo/sa/client", Ok("west")),
        (
            ECHO,
            "spiffe://east.lab/isthmus/agent",
            Err(RefusalReason::NotAWorkload),
        ),
        (
            ECHO,
            "spiffe://east.lab/isthmus/gateway/x",
            Err(RefusalReason::NotAWorkload),
        ),
        (
            ECHO,
            "spiffe://lab/isthmus/agent/east",
            Err(RefusalReason::UnknownCallerDomain),
        ),
        (
            ECHO,
            "spiffe://partner/ns/demo/sa/client",
            Err(RefusalReason::UnknownCallerDomain),
        ),
        (SECRET, "spiffe://south.lab/isthmus/gateway", Ok("south")),
        (SECRET, "spiffe://west.lab/isthmus/gateway", Ok("west")),
        (
            SECRET,
            "spiffe://east.lab/isthmus/gateway",
            Err(RefusalReason::NotExportedToCaller),
        ),
        (
            "outbound_.1_._.absent.demo.svc.clusterset.local",
            "spiffe://east.lab/isthmus/gateway",
            Err(RefusalReason::UnknownName),
        ),
    ];

    for (name, caller, expected) in cases {
        let found = authorize(
            &config,
            &sni::parse(name).unwrap().0,
            &caller.parse().unwrap(),
        );

        assert_eq!(
            found.map(|route| route.cluster.as_str()),
            expected,
            "{caller} calls {name}"
        );
        assert!(expected.map_or_else(RefusalReason::is_hidden, |_| true));
    }
}

#[test]
fn forwarded_connection_is_closed_when_the_export_ends() {
    let mut config = config();
    let (target, _) = sni::parse(PROXIED).unwrap();
    assert_eq!(check_relayed(&config, &target), Ok(()));

    config
        .ingress
        .insert(target.clone(), route(&["west"], true));
    assert_eq!(
        check_relayed(&config, &target),
        Err(RefusalReason::NotExportedToCaller)
    );

    config
        .ingress
        .insert(target.clone(), route(&["east"], false));
    assert_eq!(check_relayed(&config, &target), Ok(()));

    config.ingress.remove(&target);
    assert_eq!(
        check_relayed(&config, &target),
        Err(RefusalReason::UnknownName)
    );
}

#[test]
fn only_gateways_of_the_clusterset_may_send_health_checks() {
    let config = config();
    assert_eq!(
        decide(&config, &hello(Some(PROBE_NAME), &["istio"]), 0),
        Decision::Probe
    );
    assert_eq!(
        decide(&config, &hello(Some(PROBE_NAME), &["h2"]), 0),
        Decision::Refuse(RefusalReason::WrongAlpn)
    );

    for (caller, expected) in [
        ("spiffe://east.lab/isthmus/gateway", Ok(())),
        (
            "spiffe://east.lab/ns/demo/sa/echo",
            Err(RefusalReason::UnknownName),
        ),
        (
            "spiffe://partner.example/isthmus/gateway",
            Err(RefusalReason::UnknownCallerDomain),
        ),
    ] {
        assert_eq!(
            authorize_probe(&config, &caller.parse().unwrap()),
            expected,
            "{caller}"
        );
    }
}

#[test]
fn policies_decide_about_clients() {
    let mut config = config();
    let (target, _) = sni::parse(ECHO).unwrap();
    let shop = ClientIdentity::Principal(Glob::Prefix("east.lab/ns/shop/".to_owned()));
    let rule = vec![ClientCondition {
        clients: vec![shop],
        is_negated: false,
    }];
    config.ingress.get_mut(&target).unwrap().clients.allow = vec![vec![rule]];

    let authorize = |id: &str| authorize(&config, &target, &id.parse().unwrap()).map(drop);
    assert_eq!(authorize("spiffe://east.lab/ns/shop/sa/web"), Ok(()));

    for client in [
        "spiffe://east.lab/ns/demo/sa/web",
        "spiffe://east.lab/isthmus/gateway",
    ] {
        assert_eq!(
            authorize(client),
            Err(RefusalReason::PolicyDenied),
            "{client}"
        );
    }
}
