//! Invalid certificate chains with the expected rejection reasons, and the few valid ones.

use std::time::Duration;

use crate::support::{TestCa, at, bundle, bundles, unedited, uri};
use federation_trust::verify::{MAX_CHAIN, peer_id, verify_peer, verify_pinned};
use federation_trust::{BundleSet, PeerError};
use rcgen::{
    BasicConstraints, CertificateParams, CustomExtension, ExtendedKeyUsagePurpose, IsCa,
    KeyUsagePurpose, SanType,
};
use rustls_pki_types::{CertificateDer, UnixTime};
use sha2::{Digest, Sha256};

const NOW: i64 = 1_800_000_000;
const ID: &str = "spiffe://east.lab/ns/demo/sa/echo";

fn now() -> UnixTime {
    UnixTime::since_unix_epoch(Duration::from_secs(NOW as u64))
}

/// Returns `ok` or the reason of the rejection.
fn verify(chain: &[CertificateDer<'_>], bundles: &BundleSet) -> &'static str {
    match verify_peer(chain, bundles, now()) {
        Ok(_) => "ok",
        Err(error) => error.reason(),
    }
}

#[test]
fn invalid_leaf_is_rejected_with_reason() {
    let east = TestCa::root("east", NOW, unedited);
    let trusted = bundles(&[bundle("east.lab", &[&east])]);
    type Edit = fn(&mut CertificateParams);
    let cases: [(&str, Edit, &str); 23] = [
        ("as it should be", unedited, "ok"),
        (
            "no extended key usage",
            |p| p.extended_key_usages.clear(),
            "ok",
        ),
        (
            "a DNS name besides",
            |p| {
                p.subject_alt_names
                    .push(SanType::DnsName("a.b".try_into().unwrap()))
            },
            "ok",
        ),
        ("expired", |p| p.not_after = at(NOW - 1), "expired"),
        (
            "not yet valid",
            |p| p.not_before = at(NOW + 1),
            "not_yet_valid",
        ),
        (
            "another domain's id",
            |p| p.subject_alt_names = vec![uri("spiffe://south.lab/x")],
            "unknown_trust_domain",
        ),
        (
            "two ids",
            |p| {
                p.subject_alt_names
                    .push(uri("spiffe://east.lab/ns/demo/sa/two"))
            },
            "several_ids",
        ),
        (
            "the same id twice",
            |p| p.subject_alt_names.push(uri(ID)),
            "several_ids",
        ),
        (
            "an id and a web address",
            |p| p.subject_alt_names.push(uri("https://east.lab/")),
            "several_ids",
        ),
        ("no name", |p| p.subject_alt_names.clear(), "no_id"),
        (
            "only a DNS name",
            |p| p.subject_alt_names = vec![SanType::DnsName("a.b".try_into().unwrap())],
            "no_id",
        ),
        (
            "a web address",
            |p| p.subject_alt_names = vec![uri("https://east.lab/x")],
            "invalid_id",
        ),
        (
            "an id without a path",
            |p| p.subject_alt_names = vec![uri("spiffe://east.lab")],
            "invalid_id",
        ),
        (
            "a CA",
            |p| p.is_ca = IsCa::Ca(BasicConstraints::Unconstrained),
            "leaf_is_authority",
        ),
        (
            "may sign certificates",
            |p| p.key_usages.push(KeyUsagePurpose::KeyCertSign),
            "leaf_may_sign",
        ),
        (
            "may sign revocations",
            |p| p.key_usages.push(KeyUsagePurpose::CrlSign),
            "leaf_may_sign",
        ),
        ("no key usage", |p| p.key_usages.clear(), "key_usage"),
        (
            "no digitalSignature",
            |p| p.key_usages = vec![KeyUsagePurpose::KeyEncipherment],
            "key_usage",
        ),
        (
            "only a server",
            |p| p.extended_key_usages = vec![ExtendedKeyUsagePurpose::ServerAuth],
            "extended_key_usage",
        ),
        (
            "only a client",
            |p| p.extended_key_usages = vec![ExtendedKeyUsagePurpose::ClientAuth],
            "extended_key_usage",
        ),
        (
            "for signing code",
            |p| p.extended_key_usages = vec![ExtendedKeyUsagePurpose::CodeSigning],
            "extended_key_usage",
        ),
        (
            "a critical unknown",
            |p| p.custom_extensions.push(critical(4)),
            "malformed",
        ),
        (
            "a huge one",
            |p| p.custom_extensions.push(critical(20_000)),
            "chain_too_long",
        ),
    ];
    for (case, edit, expected) in cases {
        let (chain, _) = east.leaf(ID, edit);
        assert_eq!(verify(&chain, &trusted), expected, "{case}");
    }
}

fn critical(bytes: usize) -> CustomExtension {
    // A DER octet string with a two-byte length, filled with zeros.
    let mut content = vec![0x04, 0x82];
    content.extend(u16::try_from(bytes).unwrap().to_be_bytes());
    content.resize(bytes + 4, 0);
    let mut extension = CustomExtension::from_oid_content(&[1, 3, 6, 1, 4, 1, 99_999, 1], content);
    extension.set_criticality(true);
    extension
}

#[test]
fn malformed_chains_are_rejected() {
    let east = TestCa::root("east", NOW, unedited);
    let trusted = bundles(&[bundle("east.lab", &[&east])]);
    let (chain, _) = east.leaf(ID, unedited);
    let der = chain[0].to_vec();
    let single = |bytes: &[u8]| vec![CertificateDer::from(bytes.to_vec())];

    assert_eq!(verify(&[], &trusted), "no_certificate");
    assert_eq!(verify(&single(b""), &trusted), "malformed");
    assert_eq!(verify(&single(b"garbage"), &trusted), "malformed");
    assert_eq!(
        verify(&single(&der[..der.len() - 1]), &trusted),
        "malformed"
    );
    assert_eq!(
        verify(&single(&[&der[..], &[0]].concat()), &trusted),
        "malformed"
    );

    // The CA may be missing, and additional certificates are allowed up to the limit.
    assert_eq!(verify(&chain[..1], &trusted), "ok");
    let mut long = chain.clone();
    long.resize(MAX_CHAIN, chain[1].clone());
    assert_eq!(verify(&long, &trusted), "ok");
    long.push(chain[1].clone());
    assert_eq!(verify(&long, &trusted), "chain_too_long");
    assert_eq!(peer_id(&long), Err(PeerError::TooLong));
    assert_eq!(peer_id(&chain).unwrap().to_string(), ID);
}

#[test]
fn leaf_is_verified_with_bundle_of_its_own_domain() {
    let east = TestCa::root("east", NOW, unedited);
    let west = TestCa::root("west", NOW, unedited);
    // An attacker can copy the name of a CA, but not its key.
    let forged_east = TestCa::root("east", NOW, unedited);
    let trusted = bundles(&[bundle("east.lab", &[&east]), bundle("west.lab", &[&west])]);

    assert_eq!(
        verify(&west.leaf("spiffe://west.lab/x", unedited).0, &trusted),
        "ok"
    );
    assert_eq!(
        verify(&west.leaf(ID, unedited).0, &trusted),
        "unknown_issuer"
    );
    assert_eq!(
        verify(&forged_east.leaf(ID, unedited).0, &trusted),
        "unknown_issuer"
    );
    let self_signed = TestCa::root("x", NOW, |p| {
        p.is_ca = IsCa::NoCa;
        p.key_usages = vec![KeyUsagePurpose::DigitalSignature];
        p.subject_alt_names = vec![uri(ID)];
    });
    assert_eq!(
        verify(&[self_signed.certificate], &trusted),
        "unknown_issuer"
    );

    // During a rotation, both CAs of the bundle are trusted.
    let next = TestCa::root("east", NOW, unedited);
    let rotating = bundles(&[bundle("east.lab", &[&east, &next])]);
    assert_eq!(verify(&east.leaf(ID, unedited).0, &rotating), "ok");
    assert_eq!(verify(&next.leaf(ID, unedited).0, &rotating), "ok");
}

#[test]
fn bundle_without_valid_ca_revokes_domain() {
    let past = TestCa::root("east", NOW, |p| p.not_after = at(NOW - 1));
    let future = TestCa::root("east", NOW, |p| p.not_before = at(NOW + 1));
    for ca in [&past, &future] {
        let trusted = bundles(&[bundle("east.lab", &[ca])]);
        assert_eq!(verify(&ca.leaf(ID, unedited).0, &trusted), "no_authority");
    }
    assert_eq!(
        verify(
            &past.leaf(ID, unedited).0,
            &bundles(&[bundle("east.lab", &[])])
        ),
        "no_authority"
    );
}

#[test]
fn shared_root_does_not_let_clusters_sign_for_each_other() {
    let root = TestCa::root("root", NOW, |p| {
        p.is_ca = IsCa::Ca(BasicConstraints::Unconstrained)
    });
    let east = root.intermediate("east", unedited);
    let west = root.intermediate("west", unedited);
    let trusted = bundles(&[bundle("east.lab", &[&east]), bundle("west.lab", &[&west])]);
    // The CA in the bundle is a trust anchor although it is not self-signed. Its root is not trusted.
    assert_eq!(verify(&east.leaf(ID, unedited).0, &trusted), "ok");
    let mut forged = west.leaf(ID, unedited).0;
    forged.push(root.certificate.clone());
    assert_eq!(verify(&forged, &trusted), "unknown_issuer");
}

#[test]
fn intermediate_cas_must_follow_rules() {
    let free = TestCa::root("east", NOW, |p| {
        p.is_ca = IsCa::Ca(BasicConstraints::Constrained(1))
    });
    let strict = TestCa::root("east", NOW, unedited);
    type Edit = fn(&mut CertificateParams);
    let cases: [(&str, &TestCa, Edit, &str); 7] = [
        ("allowed", &free, unedited, "ok"),
        ("path length 0", &strict, unedited, "unknown_issuer"),
        ("expired", &free, |p| p.not_after = at(NOW - 1), "expired"),
        (
            "not yet valid",
            &free,
            |p| p.not_before = at(NOW + 1),
            "not_yet_valid",
        ),
        ("no CA", &free, |p| p.is_ca = IsCa::NoCa, "unknown_issuer"),
        (
            "may not sign",
            &free,
            |p| p.key_usages = vec![KeyUsagePurpose::DigitalSignature],
            "unknown_issuer",
        ),
        (
            "other use",
            &free,
            |p| p.extended_key_usages = vec![ExtendedKeyUsagePurpose::CodeSigning],
            "extended_key_usage",
        ),
    ];
    for (case, anchor, edit, expected) in cases {
        let trusted = bundles(&[bundle("east.lab", &[anchor])]);
        let between = anchor.intermediate("between", edit);
        assert_eq!(
            verify(&between.leaf(ID, unedited).0, &trusted),
            expected,
            "{case}"
        );
    }
}

#[test]
fn pinned_ca_must_be_presented_and_must_have_signed() {
    let ours = TestCa::root("lab", NOW, unedited);
    let other = TestCa::root("lab", NOW, unedited);
    let pin = |der: &CertificateDer<'_>| <[u8; 32]>::from(Sha256::digest(der));
    let verify =
        |chain: &[CertificateDer<'_>], pin: [u8; 32]| match verify_pinned(chain, &pin, now()) {
            Ok(peer) => peer.id.to_string(),
            Err(error) => error.reason().to_owned(),
        };
    let id = "spiffe://lab/isthmus/server/1";
    let (chain, _) = ours.leaf(id, unedited);
    let ca = pin(&ours.certificate);
    assert_eq!(verify(&chain, ca), id);
    assert_eq!(verify(&chain[..1], ca), "not_pinned");
    assert_eq!(verify(&chain, pin(&other.certificate)), "not_pinned");
    assert_eq!(verify(&chain, pin(&chain[0])), "not_pinned");
    assert_eq!(verify(&[], ca), "no_certificate");
    // An attacker can present the correct CA certificate next to its own leaf.
    let (forged, _) = other.leaf(id, unedited);
    assert_eq!(
        verify(&[forged[0].clone(), ours.certificate.clone()], ca),
        "unknown_issuer"
    );
    // A certificate that is not a CA is not accepted, even if its hash is pinned.
    assert_eq!(
        verify(&[forged[0].clone(), chain[0].clone()], pin(&chain[0])),
        "no_authority"
    );
    let (expired, _) = ours.leaf(id, |p| p.not_after = at(NOW - 1));
    assert_eq!(verify(&expired, ca), "expired");
}
