//! Invalid certificate chains with the expected rejection reasons, and the few valid ones.

use std::time::Duration;

use federation_testkit::certificate_table::{ID, Table};
use federation_testkit::certificates::{TestCa, at, bundle, bundles, unedited};
use federation_trust::verify::{MAX_CHAIN, peer_id, verify_peer, verify_pinned};
use federation_trust::{BundleSet, PeerError};
use rcgen::{BasicConstraints, IsCa};
use rustls_pki_types::{CertificateDer, UnixTime};
use sha2::{Digest, Sha256};

const NOW: i64 = 1_800_000_000;

fn now() -> UnixTime {
    UnixTime::since_unix_epoch(Duration::from_secs(NOW as u64))
}

/// Returns `ok`, `other_id`, or the reason of the rejection.
fn verify(chain: &[CertificateDer<'_>], bundles: &BundleSet) -> &'static str {
    match verify_peer(chain, bundles, now()) {
        Ok(peer) if peer.id.to_string() == ID => "ok",
        Ok(_) => "other_id",
        Err(error) => error.reason(),
    }
}

#[test]
fn invalid_chain_is_rejected_with_reason() {
    let table = Table::new(NOW);
    let trusted = bundles(&table.bundles);

    for row in table.rows {
        assert_eq!(
            verify(&row.credentials.0, &trusted),
            row.expected,
            "{}",
            row.name
        );
    }
}

#[test]
fn validity_period_has_no_tolerance() {
    let east = TestCa::root("east", NOW, unedited);
    let trusted = bundles(&[bundle("east.lab", &[&east])]);
    assert_eq!(
        verify(&east.leaf(ID, |p| p.not_after = at(NOW - 1)).0, &trusted),
        "expired"
    );

    assert_eq!(
        verify(&east.leaf(ID, |p| p.not_before = at(NOW + 1)).0, &trusted),
        "not_yet_valid"
    );
}

#[test]
fn id_is_read_only_from_a_chain_of_limited_length() {
    let (mut chain, _) = TestCa::root("east", NOW, unedited).leaf(ID, unedited);
    assert_eq!(peer_id(&chain).unwrap().to_string(), ID);
    chain.resize(MAX_CHAIN + 1, chain[1].clone());
    assert_eq!(peer_id(&chain), Err(PeerError::TooLong));
}

#[test]
fn both_cas_of_a_rotation_can_have_the_same_name() {
    let [old, next] = [(); 2].map(|()| TestCa::root("east", NOW, unedited));
    let rotating = bundles(&[bundle("east.lab", &[&old, &next])]);
    assert_eq!(verify(&old.leaf(ID, unedited).0, &rotating), "ok");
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

    // The CA in the bundle is a trust anchor although it is not self-signed. Its root is not
    // trusted.
    assert_eq!(verify(&east.leaf(ID, unedited).0, &trusted), "ok");

    let mut forged = west.leaf(ID, unedited).0;
    forged.push(root.certificate.clone());
    assert_eq!(verify(&forged, &trusted), "unknown_issuer");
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
