use std::time::{Duration, SystemTime};

use super::*;
use crate::{DomainCa, PrivateKey};

fn bundle(domain: &str, authorities: Vec<CaCertificate>) -> Bundle {
    Bundle::new(domain.parse().unwrap(), authorities, 1, 300)
}

fn ca(domain: &str) -> CaCertificate {
    let lifetime = Lifetime::starting_at(SystemTime::now(), Duration::from_secs(3_600));
    DomainCa::create(&domain.parse().unwrap(), lifetime)
        .unwrap()
        .ca_certificate()
}

#[test]
fn invalid_ca_certificates_are_reported_and_skipped() {
    let self_signed_leaf = {
        let key = rcgen::KeyPair::generate().unwrap();
        CaCertificate(
            rcgen::CertificateParams::default()
                .self_signed(&key)
                .unwrap()
                .der()
                .to_vec(),
        )
    };

    let cases = [
        (CaCertificate(vec![]), BundleError::Malformed),
        (CaCertificate(vec![0x30; 64]), BundleError::Malformed),
        (
            CaCertificate(vec![0; MAX_CA_CERTIFICATE_BYTES + 1]),
            BundleError::TooLong(MAX_CA_CERTIFICATE_BYTES + 1),
        ),
        (self_signed_leaf, BundleError::NotCa),
        (ca("west.lab"), BundleError::OtherDomain),
    ];

    for (bad, expected) in cases {
        let east = bundle("east.lab", vec![bad, ca("east.lab")]);
        let (set, problems) = BundleSet::from_bundles([&east]);
        assert_eq!(problems, [(east.trust_domain.clone(), expected)]);
        assert_eq!(set.get(&east.trust_domain).unwrap().len(), 1);
    }
}

#[test]
fn empty_bundle_makes_trust_domain_known() {
    let (set, problems) = BundleSet::from_bundles([&bundle("east.lab", vec![])]);
    assert!(problems.is_empty());
    assert_eq!(
        set.get(&"east.lab".parse().unwrap()).map(<[_]>::len),
        Some(0)
    );
    assert!(set.get(&"west.lab".parse().unwrap()).is_none());
}

#[test]
fn second_bundle_of_trust_domain_is_ignored() {
    let first = bundle("east.lab", vec![ca("east.lab")]);
    let second = bundle("east.lab", vec![ca("east.lab"), ca("east.lab")]);
    let (set, problems) = BundleSet::from_bundles([&first, &second]);
    assert_eq!(
        problems,
        [(first.trust_domain.clone(), BundleError::Duplicate)]
    );
    assert_eq!(set.get(&first.trust_domain).unwrap().len(), 1);
}

#[test]
fn bundle_with_too_many_cas_is_not_used() {
    let ca = ca("east.lab");
    let flood = bundle("east.lab", vec![ca; MAX_CA_CERTIFICATES + 1]);
    let (set, problems) = BundleSet::from_bundles([&flood]);
    assert_eq!(
        problems,
        [(
            flood.trust_domain.clone(),
            BundleError::TooMany(MAX_CA_CERTIFICATES + 1)
        )]
    );
    assert_eq!(set.get(&flood.trust_domain).map(<[_]>::len), Some(0));
}

#[test]
fn clones_of_shared_bundles_see_updates() {
    let shared = SharedBundles::default();
    let clone = shared.clone();
    shared.set(BundleSet::from_bundles([&bundle("east.lab", vec![])]).0);
    assert_eq!(clone.load().domains().count(), 1);
}

#[test]
fn ca_with_wrong_key_is_rejected() {
    let domain = "east.lab".parse().unwrap();
    let lifetime = Lifetime::starting_at(SystemTime::now(), Duration::from_secs(60));
    let ca = DomainCa::create(&domain, lifetime).unwrap();
    let other = PrivateKey::generate().unwrap();
    assert!(DomainCa::load(&domain, &ca.cert_pem(), &other.to_pem()).is_err());
}

#[test]
fn bundle_round_trips_through_pem() {
    let bundle = bundle("east.lab", vec![ca("east.lab"), ca("east.lab")]);
    let again = bundle_from_pem(&bundle.trust_domain, &bundle_to_pem(&bundle)).unwrap();
    assert_eq!(again.authorities, bundle.authorities);
}

#[test]
fn pem_domain_requires_agreement_of_all_cas() {
    let pem = |domains: &[&str]| {
        bundle_to_pem(&bundle(
            "east.lab",
            domains.iter().map(|domain| ca(domain)).collect(),
        ))
    };

    let east: TrustDomain = "east.lab".parse().unwrap();
    assert_eq!(
        domain_in_pem(&pem(&["east.lab", "east.lab"])).unwrap(),
        Some(east)
    );
    assert_eq!(
        domain_in_pem(&pem(&["east.lab", "west.lab"])).unwrap(),
        None
    );

    let nameless = rcgen::CertificateParams::default()
        .self_signed(&rcgen::KeyPair::generate().unwrap())
        .unwrap();
    let nameless = bundle("east.lab", vec![CaCertificate(nameless.der().to_vec())]);
    assert_eq!(domain_in_pem(&bundle_to_pem(&nameless)).unwrap(), None);
    assert!(domain_in_pem("nothing").is_err());
}

#[test]
fn revocation_closes_connections_and_rotation_does_not() {
    let domain: TrustDomain = "east.lab".parse().unwrap();
    let lifetime = Lifetime::starting_at(SystemTime::now(), Duration::from_secs(3_600));
    let ca = DomainCa::create(&domain, lifetime).unwrap();
    let other = DomainCa::create(&domain, lifetime).unwrap();
    let key = PrivateKey::generate().unwrap();
    let csr = crate::csr::verify_csr(&key.csr().unwrap().0).unwrap();
    let id: federation_model::SpiffeId = "spiffe://east.lab/ns/demo/sa/echo".parse().unwrap();
    let identity = crate::Identity::new(ca.issue(&csr, &id, lifetime).unwrap(), &key).unwrap();
    let now = rustls_pki_types::UnixTime::now();

    let set = |bundle: &Bundle| BundleSet::from_bundles([bundle]).0;
    let plain = bundle("east.lab", vec![ca.ca_certificate()]);
    let peer = identity.verify(&set(&plain), now).unwrap();
    assert_eq!((&peer.id, peer.ca_id), (&id, ca.id()));

    let replaced = bundle("east.lab", vec![other.ca_certificate()]);
    let rotated = Bundle {
        retired: [ca.id()].into(),
        ..replaced.clone()
    };
    let revoked = |what| Bundle {
        revoked: [what].into(),
        ..plain.clone()
    };
    let by_id = revoked(Revoked::Identity(id));
    let by_serial = revoked(Revoked::Certificate(peer.serial.clone()));
    let another = revoked(Revoked::Identity(
        "spiffe://east.lab/ns/demo/sa/other".parse().unwrap(),
    ));
    // The next bundle, then whether it accepts new handshakes, existing connections, and relayed
    // connections.
    let cases = [
        ("the same", &plain, true, true, true),
        ("replaced at once", &replaced, false, false, false),
        ("rotated out", &rotated, false, true, true),
        ("its id is revoked", &by_id, false, false, false),
        (
            "its certificate is revoked",
            &by_serial,
            false,
            false,
            false,
        ),
        ("another id is revoked", &another, true, true, false),
    ];
    for (name, next, new, live, unseen) in cases {
        let next = set(next);
        let seen = (
            identity.verify(&next, now).is_ok(),
            next.still_trusts(&peer),
            !next.withdraws_trust_of(&set(&plain)),
        );
        assert_eq!(seen, (new, live, unseen), "{name}");
    }
    assert!(
        !BundleSet::default().still_trusts(&peer)
            && BundleSet::default().withdraws_trust_of(&set(&plain))
    );
    assert_eq!(
        identity.verify(&set(&by_id), now),
        Err(crate::PeerError::Revoked)
    );
}
