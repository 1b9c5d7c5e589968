use std::time::SystemTime;

use super::*;
use crate::svid::Svid;

fn domain(text: &str) -> TrustDomain {
    text.parse().unwrap()
}

fn year() -> Lifetime {
    Lifetime::starting_at(SystemTime::now(), Duration::from_secs(365 * 86_400))
}

fn request(key: &PrivateKey) -> VerifiedCsr {
    verify_csr(&key.csr().unwrap().0).unwrap()
}

#[test]
fn ca_round_trips_through_pem() {
    let made = DomainCa::create(&domain("east.lab"), year()).unwrap();
    let loaded = DomainCa::load(&domain("east.lab"), &made.cert_pem(), &made.key_pem()).unwrap();
    assert_eq!(loaded.fingerprint_hex(), made.fingerprint_hex());
    assert_eq!(loaded.lifetime(), made.lifetime());
    assert_eq!(loaded.ca_certificate(), made.ca_certificate());
}

#[test]
fn ca_signs_only_for_own_domain() {
    let ca = DomainCa::create(&domain("east.lab"), year()).unwrap();
    let csr = request(&PrivateKey::generate().unwrap());
    let foreign = "spiffe://west.lab/isthmus/gateway".parse().unwrap();
    let error = ca.issue(&csr, &foreign, year()).unwrap_err();
    assert!(matches!(error, TrustError::OtherDomain { .. }), "{error}");
    assert!(DomainCa::load(&domain("west.lab"), &ca.cert_pem(), &ca.key_pem()).is_err());
}

#[test]
fn leaf_does_not_outlive_ca() {
    let short = Lifetime::starting_at(SystemTime::now(), Duration::from_secs(60));
    let ca = DomainCa::create(&domain("east.lab"), short).unwrap();
    let csr = request(&PrivateKey::generate().unwrap());
    let id = "spiffe://east.lab/isthmus/gateway".parse().unwrap();
    let chain = ca.issue(&csr, &id, year()).unwrap();
    assert_eq!(
        Svid::parse(&chain[0]).unwrap().lifetime.not_after,
        ca.lifetime().not_after
    );

    let later = Lifetime {
        not_before: short.not_after + 1,
        not_after: short.not_after + 9,
    };
    assert!(matches!(
        ca.issue(&csr, &id, later),
        Err(TrustError::CaExpired { .. })
    ));
}

#[test]
fn renewed_certificate_has_new_serial() {
    let ca = DomainCa::create(&domain("east.lab"), year()).unwrap();
    let csr = request(&PrivateKey::generate().unwrap());
    let id = "spiffe://east.lab/isthmus/gateway".parse().unwrap();

    let serial = || {
        let chain = ca.issue(&csr, &id, year()).unwrap();
        let parsed = crate::svid::parse_certificate(&chain[0]).unwrap();
        parsed.raw_serial().to_vec()
    };
    assert_ne!(serial(), serial());
}

#[test]
fn debug_shows_no_key() {
    let ca = DomainCa::create(&domain("east.lab"), year()).unwrap();
    let shown = format!("{ca:?}");
    let secret = ca.key_pem();
    assert!(
        secret
            .lines()
            .filter(|line| !line.starts_with("---"))
            .all(|line| !shown.contains(line))
    );
    assert!(shown.len() < 200, "{shown}");
}

#[test]
fn pem_without_certificate_is_rejected() {
    let made = DomainCa::create(&domain("east.lab"), year()).unwrap();
    for wrong in [
        "",
        "-----BEGIN CERTIFICATE-----\n????\n-----END CERTIFICATE-----\n",
        &made.key_pem(),
    ] {
        assert!(
            DomainCa::load(&domain("east.lab"), wrong, &made.key_pem()).is_err(),
            "{wrong}"
        );
    }
}
