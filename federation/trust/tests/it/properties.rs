//! Property tests. For more cases: `PROPTEST_CASES=1000000 cargo test --release -p federation-trust
//! --test it`.

use std::sync::OnceLock;
use std::time::Duration;

use federation_model::spiffe_id::{MAX_SPIFFE_ID, SpiffeId};
use federation_model::trust_domain::MAX_TRUST_DOMAIN;
use federation_testkit::certificates::{TestCa, bundle, bundles, unedited, uri};
use federation_trust::BundleSet;
use federation_trust::jwks::{from_jwks, to_jwks};
use federation_trust::verify::verify_peer;
use proptest::prelude::*;
use rustls_pki_types::{CertificateDer, UnixTime};

const NOW: i64 = 1_800_000_000;

/// A second implementation of the rules in SPIFFE-ID sections 2.1 to 2.3.
fn is_spiffe_id(text: &str) -> bool {
    let bytes = text.as_bytes();
    if bytes.len() > MAX_SPIFFE_ID
        || bytes.len() < 9
        || !bytes[..9].eq_ignore_ascii_case(b"spiffe://")
    {
        return false;
    }

    let mut parts = bytes[9..].split(|byte| *byte == b'/');
    let letter = |byte: &u8| byte.is_ascii_alphanumeric() || b"._-".contains(byte);
    let domain = parts.next().unwrap();
    if domain.is_empty() || domain.len() > MAX_TRUST_DOMAIN || !domain.iter().all(letter) {
        return false;
    }

    let mut segments = 0;
    for segment in parts {
        segments += 1;
        if segment.is_empty() || segment == b"." || segment == b".." || !segment.iter().all(letter)
        {
            return false;
        }
    }

    segments > 0
}

/// Two CAs under one root, with valid and invalid certificates.
struct Certificates {
    bundles: BundleSet,
    /// Valid leaf certificates with their ids.
    leaves: [(CertificateDer<'static>, &'static str); 2],
    /// All certificates that a peer may present: valid leaves, forged leaves, and CAs.
    presented: Vec<CertificateDer<'static>>,
}

fn certificates() -> &'static Certificates {
    static CERTIFICATES: OnceLock<Certificates> = OnceLock::new();
    const EAST: &str = "spiffe://east.lab/ns/demo/sa/echo";
    const WEST: &str = "spiffe://west.lab/ns/demo/sa/echo";

    CERTIFICATES.get_or_init(|| {
        let root = TestCa::root("root", NOW, |params| {
            params.is_ca = rcgen::IsCa::Ca(rcgen::BasicConstraints::Unconstrained)
        });

        let east = root.intermediate("east", unedited);
        let west = root.intermediate("west", unedited);
        let leaf = |by: &TestCa, id: &str| by.leaf(id, unedited).0[0].clone();
        let twice = east
            .leaf(EAST, |params| params.subject_alt_names.push(uri(WEST)))
            .0[0]
            .clone();
        let leaves = [(leaf(&east, EAST), EAST), (leaf(&west, WEST), WEST)];

        let forged = [
            leaf(&west, EAST),
            leaf(&east, WEST),
            leaf(&root, EAST),
            twice,
        ];

        let authorities = [
            east.certificate.clone(),
            west.certificate.clone(),
            root.certificate.clone(),
        ];

        let presented = leaves
            .iter()
            .map(|(leaf, _)| leaf.clone())
            .chain(forged)
            .chain(authorities)
            .collect();

        Certificates {
            bundles: bundles(&[bundle("east.lab", &[&east]), bundle("west.lab", &[&west])]),
            leaves,
            presented,
        }
    })
}

/// An optional change of one byte.
fn byte_change() -> impl Strategy<Value = Option<(prop::sample::Index, prop::sample::Index, u8)>> {
    proptest::option::of((
        any::<prop::sample::Index>(),
        any::<prop::sample::Index>(),
        1u8..,
    ))
}

proptest! {
    #[test]
    fn spiffe_id_parser_follows_standard(
        text in prop_oneof![
            r"(spiffe|SPIFFE|Spiffe|https)://[a-zA-Z0-9._@:%-]{0,12}(/[a-zA-Z0-9._%?#~-]{0,4}){0,5}",
            r"spiffe://[a-z.]{1,260}/[a-z]{1,4}",
            r"spiffe://a/[a-z]{2030,2060}",
            ".{0,40}",
        ],
    ) {
        let parsed = text.parse::<SpiffeId>();
        prop_assert_eq!(parsed.is_ok(), is_spiffe_id(&text), "{}", text);
        if let Ok(id) = parsed {
            let written = id.to_string();
            prop_assert!(written.eq_ignore_ascii_case(&text));
            prop_assert_eq!(written.parse::<SpiffeId>().unwrap(), id);
        }
    }

    #[test]
    fn only_valid_leaf_is_accepted(
        picked in proptest::collection::vec(any::<prop::sample::Index>(), 0..6),
        damaged in byte_change(),
    ) {
        let certificates = certificates();
        let mut chain: Vec<_> = picked.iter().map(|index| certificates.presented[index.index(certificates.presented.len())].clone()).collect();
        if let Some((which, at, flip)) = damaged && !chain.is_empty() {
            let which = which.index(chain.len());
            let mut der = chain[which].to_vec();
            let at = at.index(der.len());
            der[at] ^= flip;
            chain[which] = der.into();
        }
        let now = UnixTime::since_unix_epoch(Duration::from_secs(NOW.unsigned_abs()));
        let accepted = verify_peer(&chain, &certificates.bundles, now).map(|peer| peer.id.to_string());
        let expected = certificates.leaves.iter().find(|(leaf, _)| chain.first() == Some(leaf)).map(|(_, id)| *id);
        match (accepted, expected) {
            (Ok(accepted), expected) => prop_assert_eq!(Some(accepted.as_str()), expected),
            // A valid leaf needs no intermediates, because its CA is in the bundle.
            (Err(error), expected) => prop_assert_eq!(expected, None, "{}", error),
        }
    }

    #[test]
    fn damaged_bundle_is_rejected_or_valid(
        at in any::<prop::sample::Index>(),
        with in prop_oneof![Just(String::new()), r#"[\[\]{}:,"a-zA-Z0-9+/= ]{1,6}"#],
        removed in 0usize..40,
    ) {
        static TEXT: OnceLock<String> = OnceLock::new();
        let text = TEXT.get_or_init(|| to_jwks(&bundle("east.lab", &[&TestCa::root("east", NOW, unedited)])));
        let at = at.index(text.len());
        let end = (at + removed).min(text.len());
        let damaged = format!("{}{with}{}", &text[..at], &text[end..]);
        if let Ok(read) = from_jwks(&"east.lab".parse().unwrap(), &damaged) {
            prop_assert_eq!(BundleSet::from_bundles([&read]).1, []);
            // A CA certificate with a damaged key can be parsed, but cannot be written as a JWK.
            let again = from_jwks(&read.trust_domain, &to_jwks(&read)).unwrap();
            prop_assert!(again.authorities.iter().all(|ca| read.authorities.contains(ca)));
        }
    }
}
