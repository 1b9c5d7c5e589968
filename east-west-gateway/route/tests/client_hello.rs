//! Properties of the ClientHello parser: it parses the messages of rustls, never panics, and gives
//! the same result however the bytes are split.

#![allow(
    clippy::unwrap_used,
    clippy::indexing_slicing,
    reason = "tests fail by panicking"
)]

use std::sync::Arc;

use east_west_gateway_route::client_hello::{MAX_WIRE, TlsVersion};
use east_west_gateway_route::{ClientHello, HelloError, HelloParser, Progress, sni};
use proptest::prelude::*;
use rand::rngs::StdRng;
use rand::{Rng, SeedableRng};
use rustls::crypto::aws_lc_rs;
use rustls::{ClientConfig, ClientConnection, RootCertStore, SupportedProtocolVersion, version};

const NAME: &str = "outbound_.8080_._.echo.demo.svc.clusterset.local";

/// The ClientHello of rustls.
fn real_hello(
    name: &str,
    alpn: &[&str],
    versions: &[&'static SupportedProtocolVersion],
) -> Vec<u8> {
    let mut config = ClientConfig::builder_with_provider(Arc::new(aws_lc_rs::default_provider()))
        .with_protocol_versions(versions)
        .unwrap()
        .with_root_certificates(RootCertStore::empty())
        .with_no_client_auth();

    config.alpn_protocols = alpn.iter().map(|name| name.as_bytes().to_vec()).collect();
    let mut client =
        ClientConnection::new(Arc::new(config), name.to_owned().try_into().unwrap()).unwrap();
    let mut bytes = Vec::new();
    client.write_tls(&mut bytes).unwrap();
    bytes
}

fn feed_in(parts: &[&[u8]]) -> Result<Progress, HelloError> {
    let mut parser = HelloParser::default();
    let mut last = Ok(Progress::NeedMore);
    for part in parts {
        last = parser.feed(part);
        if last != Ok(Progress::NeedMore) {
            break;
        }
    }

    last
}

fn complete(bytes: &[u8]) -> ClientHello {
    match feed_in(&[bytes]) {
        Ok(Progress::Complete(hello)) => hello,
        other => panic!("not complete: {other:?}"),
    }
}

#[test]
fn hello_of_rustls_is_parsed() {
    let both = complete(&real_hello(
        NAME,
        &["istio", "h2"],
        &[&version::TLS13, &version::TLS12],
    ));
    assert_eq!(both.server_name.as_deref(), Some(NAME));
    assert_eq!(
        both.alpn,
        [Box::from(*b"istio") as Box<[u8]>, Box::from(*b"h2")]
    );
    assert_eq!(both.tls_version, TlsVersion::Tls13);
    assert_eq!(
        sni::parse(both.server_name.as_deref().unwrap())
            .unwrap()
            .0
            .sni(),
        NAME
    );

    let old = complete(&real_hello("127.0.0.1", &[], &[&version::TLS12]));
    assert_eq!(
        old,
        ClientHello {
            server_name: None,
            alpn: vec![],
            tls_version: TlsVersion::Tls12
        }
    );
}

#[test]
fn every_split_gives_the_same_result() {
    let bytes = real_hello(NAME, &["istio"], &[&version::TLS13, &version::TLS12]);
    let whole = feed_in(&[&bytes]);

    for at in 0..bytes.len() {
        let (left, right) = bytes.split_at(at);
        assert_eq!(feed_in(&[left]), Ok(Progress::NeedMore), "at {at}");
        assert_eq!(feed_in(&[left, right]), whole, "at {at}");
    }

    let single: Vec<&[u8]> = bytes.chunks(1).collect();
    assert_eq!(feed_in(&single), whole);
}

#[test]
fn damaged_hello_gives_the_same_result_for_every_split() {
    let bytes = real_hello(NAME, &["istio"], &[&version::TLS13]);
    for at in 0..bytes.len() {
        for flip in [0x01, 0x80, 0xff] {
            let mut damaged = bytes.clone();
            damaged[at] ^= flip;
            let single: Vec<&[u8]> = damaged.chunks(1).collect();
            assert_eq!(feed_in(&single), feed_in(&[&damaged]), "byte {at}");
        }
    }
}

/// The variable `ISTHMUS_FUZZ_INPUTS` sets their number, when the test is built.
#[test]
fn changed_hellos_are_handled() {
    let count: u32 =
        option_env!("ISTHMUS_FUZZ_INPUTS").map_or(20_000, |count| count.parse().unwrap());
    let hello = real_hello(NAME, &["istio", "h2"], &[&version::TLS13, &version::TLS12]);
    let mut random = StdRng::seed_from_u64(1);
    let mut complete = 0;

    for _ in 0..count {
        let mut bytes = hello.clone();
        for _ in 0..random.random_range(1..6) {
            let at = random.random_range(0..bytes.len());
            match random.random_range(0..4) {
                0 => bytes.truncate(at.max(1)),
                1 => bytes.insert(at, random.random()),
                _ => bytes[at] = random.random(),
            }
        }

        if let Ok(Progress::Complete(hello)) = feed_in(&[&bytes]) {
            complete += 1;
            // The name comes from outside too.
            let _is_known = hello.server_name.map(|name| sni::parse(&name));
        }
    }

    assert!(complete > 0, "some changes do not matter");
}

proptest! {
    #[test]
    fn random_bytes_give_the_same_result_for_every_split(
        bytes in proptest::collection::vec(any::<u8>(), 0..600),
        tls in any::<bool>(),
        cuts in proptest::collection::vec(1_usize..50, 1..40),
    ) {
        let mut bytes = bytes;
        if tls {
            let len = bytes.len().to_be_bytes();
            let mut start = vec![22, 3, 1];
            start.extend(&len[len.len() - 2..]);
            bytes.splice(0..0, start);
        }
        let whole = feed_in(&[&bytes]);
        let mut parts = Vec::new();
        let mut rest = &bytes[..];
        for cut in cuts.iter().cycle() {
            if rest.is_empty() {
                break;
            }
            let (part, after) = rest.split_at((*cut).min(rest.len()));
            parts.push(part);
            rest = after;
        }
        prop_assert_eq!(feed_in(&parts), whole);
    }

    #[test]
    fn endless_records_are_rejected_at_the_limit(size in 1_usize..200) {
        let mut parser = HelloParser::default();
        let mut record = vec![22, 3, 1];
        record.extend(u16::try_from(size).unwrap().to_be_bytes());
        record.resize(5 + size, 1);
        let mut sent = 0;
        let outcome = loop {
            match parser.feed(&record) {
                Ok(Progress::NeedMore) => sent += record.len(),
                other => break other,
            }
            prop_assert!(sent <= MAX_WIRE);
        };
        prop_assert!(outcome.is_err());
    }
}
