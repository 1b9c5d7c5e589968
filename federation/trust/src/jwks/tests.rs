use proptest::prelude::*;
use serde_json::{Value, json};

use super::*;
use crate::ca::{KeyKind, RootCa};
use crate::{DomainCa, Lifetime};

fn east() -> TrustDomain {
    "east.lab".parse().unwrap()
}

fn year() -> Lifetime {
    Lifetime {
        not_before: 1_800_000_000,
        not_after: 1_831_536_000,
    }
}

fn bundle(authorities: &[&DomainCa]) -> Bundle {
    Bundle::new(
        east(),
        authorities.iter().map(|ca| ca.ca_certificate()).collect(),
        7,
        300,
    )
}

fn ca() -> DomainCa {
    DomainCa::create(&east(), year()).unwrap()
}

fn x5c(ca: &DomainCa) -> String {
    STANDARD.encode(ca.certificate())
}

#[test]
fn bundle_round_trips_through_jwks() {
    let root = RootCa::create(KeyKind::Rsa3072, year()).unwrap();
    let rsa = root.issue(&east(), KeyKind::Rsa3072, year()).unwrap();
    let ecdsa = root.issue(&east(), KeyKind::EcdsaP384, year()).unwrap();
    for bundle in [bundle(&[&ca(), &rsa, &ecdsa]), bundle(&[])] {
        assert_eq!(from_jwks(&east(), &to_jwks(&bundle)).unwrap(), bundle);
    }
}

#[test]
fn jwks_follows_spiffe_format() {
    let ca = ca();
    let document: Value = serde_json::from_str(&to_jwks(&bundle(&[&ca]))).unwrap();
    assert_eq!(document["spiffe_sequence"], 7);
    assert_eq!(document["spiffe_refresh_hint"], 300);

    let key = &document["keys"][0];
    assert_eq!(
        (&key["kty"], &key["use"], &key["crv"]),
        (&json!("EC"), &json!("x509-svid"), &json!("P-256"))
    );
    assert_eq!(key["x5c"], json!([x5c(&ca)]));
    assert!(key.get("kid").is_none());

    for coordinate in ["x", "y"] {
        assert_eq!(
            URL_SAFE_NO_PAD
                .decode(key[coordinate].as_str().unwrap())
                .unwrap()
                .len(),
            32
        );
    }
}

#[test]
fn unknown_keys_are_ignored() {
    let first = ca();
    let second = ca();
    let text = json!({"keys": [
        {"kty": "EC", "use": "jwt-svid", "kid": "a", "x5c": ["?"]},
        {"kty": "EC", "x5c": [x5c(&second)]},
        {"kty": "EC", "use": "x509-svid"},
        {"kty": "EC", "use": "x509-svid", "x5c": [x5c(&first), "?"]},
        {"kty": "EC", "use": "x509-svid", "x5c": [x5c(&first)]},
    ], "more": true});

    let read = from_jwks(&east(), &text.to_string()).unwrap();
    assert_eq!(read.authorities, [first.ca_certificate()]);
    assert_eq!((read.sequence, read.refresh_hint), (0, 0));
}

#[test]
fn invalid_bundle_is_rejected() {
    let west = DomainCa::create(&"west.lab".parse().unwrap(), year()).unwrap();
    let entry =
        |x5c: &str| json!({"keys": [{"kty": "EC", "use": "x509-svid", "x5c": [x5c]}]}).to_string();
    assert!(matches!(
        from_jwks(&east(), &entry("?")),
        Err(JwksError::Base64(1))
    ));

    assert!(matches!(
        from_jwks(&east(), &entry("aGVsbG8=")),
        Err(JwksError::CaCertificate { number: 1, .. })
    ));

    let foreign = from_jwks(&east(), &entry(&x5c(&west))).unwrap_err();
    assert!(matches!(
        foreign,
        JwksError::CaCertificate {
            source: BundleError::OtherDomain,
            ..
        }
    ));

    let json = [
        "",
        "[]",
        "{}",
        r#"{"keys": null}"#,
        r#"{"keys": [], "keys": []}"#,
        r#"{"keys": [{"use": "x509-svid"}]}"#,
        r#"{"keys": [{"kty": "EC", "kty": "EC"}]}"#,
        r#"{"keys": [], "spiffe_sequence": -1}"#,
        r#"{"keys": [], "spiffe_sequence": "1"}"#,
        r#"{"keys": []} x"#,
    ];

    for text in json {
        assert!(
            matches!(from_jwks(&east(), text), Err(JwksError::Json(_))),
            "{text}"
        );
    }

    let large = " ".repeat(MAX_JWKS + 1);
    assert!(matches!(
        from_jwks(&east(), &large),
        Err(JwksError::TooLarge(_))
    ));

    let many: Vec<_> = (0..=MAX_CA_CERTIFICATES)
        .map(|_| json!({"kty": "EC", "use": "x509-svid", "x5c": [x5c(&ca())]}))
        .collect();
    let many = json!({"keys": many}).to_string();
    assert!(matches!(from_jwks(&east(), &many), Err(JwksError::TooMany)));
}

proptest! {
    #[test]
    fn any_text_is_a_bundle_or_an_error(text in r#"[\[\]{}:,"a-z0-9 ]{0,80}"#) {
        let _ = from_jwks(&east(), &text);
    }
}
