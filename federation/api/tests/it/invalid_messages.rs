//! Conversions of invalid messages return an error with the path of the field, and never panic.

use federation_api::convert::export::MAX_EXPORT_BYTES;
use federation_api::convert::registration::registration;
use federation_api::federation as wire;
use federation_model::command::Registration;
use federation_model::endpoint::MAX_ENDPOINTS;
use federation_model::export::{MAX_ANNOTATION_VALUE, MAX_LABEL_VALUE, MAX_QUALIFIED_NAME};
use federation_model::*;
use proptest::prelude::*;
use prost::Message;

use federation_testkit::protobuf::damage::{damaged, damages, error_after};
use federation_testkit::protobuf::strategies;

/// Decodes and converts an item. A successful conversion must be reversible.
fn check_item(bytes: &[u8]) -> Result<(), TestCaseError> {
    let Ok(message) = wire::Item::decode(bytes) else {
        return Ok(());
    };
    if let Ok(item) = Item::try_from(message) {
        prop_assert_eq!(Item::try_from(wire::Item::from(&item)), Ok(item));
    }
    Ok(())
}

proptest! {
    #[test]
    fn arbitrary_bytes_never_panic(bytes in proptest::collection::vec(any::<u8>(), 0..300)) {
        check_item(&bytes)?;
        if let Ok(key) = wire::ItemKey::decode(bytes.as_slice()) {
            let _ = ItemKey::try_from(key);
        }
        if let Ok(hello) = wire::Registration::decode(bytes.as_slice()) {
            let _ = registration("east".parse().unwrap(), hello);
        }
    }

    #[test]
    fn damaged_items_never_panic(item in strategies::item(), damages in damages()) {
        check_item(&damaged(&wire::Item::from(&item), &damages))?;
        let key = damaged(&wire::ItemKey::from(&item.key()), &damages);
        if let Ok(key) = wire::ItemKey::decode(key.as_slice()) {
            let _ = ItemKey::try_from(key);
        }
    }

    #[test]
    fn damaged_failover_inputs_never_panic(inputs in strategies::failover_inputs(), damages in damages()) {
        let bytes = damaged(&wire::Outlook::from(&inputs), &damages);
        if let Ok(message) = wire::Outlook::decode(bytes.as_slice()) {
            let _ = FailoverInputs::try_from(message);
        }
    }

    #[test]
    fn damaged_registrations_never_panic(value in strategies::registration(), damages in damages()) {
        let bytes = damaged(&wire::Registration::from(&value), &damages);
        if let Ok(hello) = wire::Registration::decode(bytes.as_slice()) {
            let _ = registration(value.cluster, hello);
        }
    }
}

fn port(name: &str, protocol: wire::Protocol, port: u32) -> wire::ServicePort {
    wire::ServicePort {
        name: name.to_owned(),
        protocol: protocol.into(),
        app_protocol: String::new(),
        port,
    }
}

fn valid_export() -> wire::Export {
    wire::Export {
        cluster: "east".to_owned(),
        service: Some(wire::ServiceId {
            namespace: "demo".to_owned(),
            name: "echo".to_owned(),
        }),
        kind: wire::ExportKind::ClusterSetIp.into(),
        ports: vec![
            port("http", wire::Protocol::Tcp, 80),
            port("dns", wire::Protocol::Udp, 53),
        ],
        scope: Some(wire::export::Scope::All(wire::AllClusters {})),
        mtls: Some(wire::export::Mtls::Gateway(wire::GatewayMtls {})),
        ..wire::Export::default()
    }
}

#[test]
fn invalid_exports_are_rejected_with_the_field() {
    type Change = fn(&mut wire::Export);

    let cases: [(Change, &str); 27] = [
        (|_| {}, ""),
        (
            |e| e.cluster = "East".to_owned(),
            "cluster: cluster id has the character 'E' at byte 0",
        ),
        (|e| e.service = None, "service: missing"),
        (
            |e| e.service.as_mut().unwrap().name.clear(),
            "service.name: service name is empty",
        ),
        (|e| e.kind = 0, "kind: missing"),
        (
            |e| e.kind = 9,
            "kind: unknown value 9; it may need a later version",
        ),
        (
            |e| e.ports[0].port = 0,
            "ports[0].port: 0 is not between 1 and 65535",
        ),
        (
            |e| e.ports[0].port = 65_536,
            "ports[0].port: 65536 is not between 1 and 65535",
        ),
        (|e| e.ports[0].protocol = 0, "ports[0].protocol: missing"),
        (
            |e| e.ports[1].protocol = 4,
            "ports[1].protocol: unknown value 4",
        ),
        (
            |e| e.ports[1].name = "http".to_owned(),
            "ports[1].name: duplicate of a previous element",
        ),
        (|e| e.ports[1].name.clear(), "ports[1].name: missing"),
        (
            |e| e.ports[1] = port("web", wire::Protocol::Tcp, 80),
            "ports[1].port: duplicate of a previous element",
        ),
        (
            |e| e.ports[0].app_protocol = "x".repeat(MAX_QUALIFIED_NAME + 1),
            "ports[0].app_protocol: has 318 bytes",
        ),
        (
            |e| e.ports = vec![e.ports[0].clone(); 129],
            "ports: has 129 elements, more than 128",
        ),
        (
            |e| drop(e.labels.insert(String::new(), String::new())),
            "labels[0].key: missing",
        ),
        (
            |e| {
                drop(
                    e.labels
                        .insert("k".repeat(MAX_QUALIFIED_NAME + 1), String::new()),
                )
            },
            "labels[0].key: has 318",
        ),
        (
            |e| {
                drop(
                    e.labels
                        .insert("k".to_owned(), "v".repeat(MAX_LABEL_VALUE + 1)),
                )
            },
            "labels[0].value: has 64",
        ),
        (
            |e| {
                drop(
                    e.annotations
                        .insert("k".to_owned(), "v".repeat(MAX_ANNOTATION_VALUE + 1)),
                )
            },
            "annotations[0].value: has 4097 bytes, more than 4096",
        ),
        (
            |e| e.labels = (0..257).map(|n| (n.to_string(), String::new())).collect(),
            "labels: has 257 elements",
        ),
        (|e| e.scope = None, "scope: missing"),
        (
            |e| {
                let clusters = vec!["-".to_owned()];
                e.scope = Some(wire::export::Scope::Clusters(wire::ClusterList {
                    clusters,
                }));
            },
            "clusters.clusters[0]: cluster id must start and end",
        ),
        (|e| e.mtls = None, "mtls: missing"),
        (
            |e| {
                let identities = vec!["https://east.lab/a".to_owned()];
                e.mtls = Some(wire::export::Mtls::EndToEnd(wire::EndToEndMtls {
                    identities,
                }));
            },
            "end_to_end.identities[0]: SPIFFE id does not start with spiffe://",
        ),
        (
            |e| {
                e.localities.push(wire::Locality {
                    zone: String::new(),
                    ready: 2,
                    total: 1,
                })
            },
            "localities[0].ready: more endpoints are ready than exist",
        ),
        (
            |e| e.endpoints.push(wire::Endpoint::default()),
            "endpoints[0].address: not an IP address",
        ),
        (
            |e| e.endpoints = vec![wire::Endpoint::default(); MAX_ENDPOINTS + 1],
            "endpoints: has 10001 elements, more than 10000",
        ),
    ];

    for (change, expected) in cases {
        let error = error_after::<_, Export>(valid_export(), change);
        assert!(
            error.starts_with(expected) && error.is_empty() == expected.is_empty(),
            "{error:?} instead of {expected:?}"
        );
    }
}

#[test]
fn port_names_and_numbers_must_be_unique_per_protocol() {
    let unnamed = error_after::<_, Export>(valid_export(), |e| {
        e.ports.truncate(1);
        e.ports[0].name.clear();
    });
    assert_eq!(unnamed, "");
    let shared = error_after::<_, Export>(valid_export(), |e| e.ports[1].port = 80);
    assert_eq!(shared, "");
}

#[test]
fn export_larger_than_a_message_is_rejected() {
    let long = |n: usize| format!("spiffe://{}/{n:04}{}", "d".repeat(255), "p".repeat(1_700));

    let zone = "z".repeat(63);
    let error = error_after::<_, Export>(valid_export(), |e| {
        let identities = (0..1_024).map(long).collect();
        e.mtls = Some(wire::export::Mtls::EndToEnd(wire::EndToEndMtls {
            identities,
        }));

        let endpoint = wire::Endpoint {
            address: "::1".to_owned(),
            hostname: zone.clone(),
            zone: zone.clone(),
            ready: true,
            vip_service: Default::default(),
            target_ports: Vec::new(),
        };
        e.endpoints = vec![endpoint; MAX_ENDPOINTS];
    });

    assert!(
        error.ends_with(&format!("more than {MAX_EXPORT_BYTES}")),
        "{error}"
    );
}

#[test]
fn registration_limits_gateways_and_version() {
    let gateway = |weight| wire::Gateway {
        address: "127.0.0.1:15443".to_owned(),
        zone: String::new(),
        weight,
    };

    let hello = |gateways: Vec<wire::Gateway>| wire::Registration {
        instance: "0".repeat(32),
        network: "east".to_owned(),
        trust_domain: "east.lab".to_owned(),
        gateways,
        ..wire::Registration::default()
    };

    let convert = |hello: wire::Registration| -> Result<Registration, String> {
        registration("east".parse().unwrap(), hello).map_err(|e| e.to_string())
    };
    assert!(convert(hello(vec![gateway(1), gateway(1_000)])).is_ok());

    let error_of = |hello| convert(hello).unwrap_err();
    assert_eq!(
        error_of(hello(vec![gateway(0)])),
        "gateways[0].weight: 0 is not between 1 and 1000"
    );

    assert_eq!(
        error_of(hello(vec![gateway(1), gateway(1_001)])),
        "gateways[1].weight: 1001 is not between 1 and 1000"
    );
    assert_eq!(
        error_of(hello(vec![gateway(1); 65])),
        "gateways: has 65 elements, more than 64"
    );

    for address in ["", "127.0.0.1", "127.0.0.1:0", "localhost:1"] {
        let gateway = wire::Gateway {
            address: address.to_owned(),
            ..gateway(1)
        };
        assert_eq!(
            error_of(hello(vec![gateway])),
            "gateways[0].address: not an ip:port",
            "{address}"
        );
    }

    let accepts_names = |host: &str, count| {
        let named = wire::NamedGateway {
            host: host.to_owned(),
            port: 443,
            weight: 1,
            ..Default::default()
        };

        let hello = wire::Registration {
            named_gateways: vec![named; count],
            ..hello(Vec::new())
        };
        registration("east".parse().unwrap(), hello).is_ok()
    };

    assert!(accepts_names("lb.example.", 8));
    assert!(!accepts_names("lb.example.", 9));
    assert!(!accepts_names("lb example", 1));

    let long_version = wire::Registration {
        version: "v".repeat(65),
        ..hello(Vec::new())
    };
    assert_eq!(
        error_of(long_version),
        "version: has 65 bytes, more than 64"
    );
}

#[test]
fn bundle_limits_ca_certificates() {
    let valid = || wire::Bundle {
        trust_domain: "east.lab".to_owned(),
        ..wire::Bundle::default()
    };
    let error = error_after::<_, Bundle>(valid(), |b| {
        b.authorities = vec![vec![0; 8_192], vec![0; 8_193]]
    });
    assert_eq!(error, "authorities[1]: has 8193 bytes, more than 8192");

    let error = error_after::<_, Bundle>(valid(), |b| b.authorities = vec![Vec::new(); 17]);
    assert_eq!(error, "authorities: has 17 elements, more than 16");
}
