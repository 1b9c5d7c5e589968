//! What a peer shows to authenticate: a certificate with its SPIFFE ID, or a join token with a
//! certificate request.

use std::sync::LazyLock;
use std::time::{Duration, SystemTime};

use federation_model::testing::parse;
use federation_model::{Bundle, SpiffeId};
use federation_trust::csr::verify_csr;
use federation_trust::join_token::secret_hash_of;
use federation_trust::svid::Svid;
use federation_trust::verify::{verify_for_renewal, verify_peer};
use federation_trust::{BundleSet, DomainCa, JoinTokenText, Lifetime, PrivateKey, infra};
use rustls::pki_types::{CertificateDer, UnixTime};

/// A CA, and the only certificate that it has issued.
struct Genuine {
    bundles: BundleSet,
    request: Vec<u8>,
    leaf: CertificateDer<'static>,
}

static GENUINE: LazyLock<Genuine> = LazyLock::new(|| {
    let lifetime = Lifetime::starting_at(SystemTime::now(), Duration::from_secs(30 * 86_400));
    let ca = DomainCa::create(&parse("east.lab"), lifetime).unwrap();
    let (bundles, _) = BundleSet::from_bundles([&Bundle::new(
        ca.domain().clone(),
        vec![ca.ca_certificate()],
        0,
        0,
    )]);

    let request = PrivateKey::generate().unwrap().csr().unwrap().0;
    let id = infra::agent_id(ca.domain(), &parse("east"));
    let mut chain = ca
        .issue_described(&verify_csr(&request).unwrap(), &id, Some("web"), lifetime)
        .unwrap();
    Genuine {
        bundles,
        request,
        leaf: chain.remove(0),
    }
});

pub(crate) fn check(input: &[u8]) -> bool {
    let is_text = str::from_utf8(input).is_ok_and(|text| check_id(text) | check_token(text));
    is_text | check_certificate(input) | verify_csr(input).is_ok()
}

/// No change of a certificate yields another identity, serial number or lifetime that the CA seems
/// to have signed.
fn check_certificate(input: &[u8]) -> bool {
    let chain = [CertificateDer::from(input)];
    let Ok(svid) = Svid::parse(&chain[0]) else {
        return false;
    };
    assert!(check_id(&svid.id.to_string()));

    let results = [verify_peer, verify_for_renewal]
        .map(|verify| verify(&chain, &GENUINE.bundles, UnixTime::now()));
    // Errors are logged, and contain dates that the peer has chosen.
    let is_accepted = results
        .map(|result| result.map_err(|error| error.to_string()))
        .iter()
        .any(Result::is_ok);
    if is_accepted {
        assert_eq!(svid, Svid::parse(&GENUINE.leaf).unwrap());
    }
    is_accepted
}

fn check_id(text: &str) -> bool {
    let Ok(id) = text.parse::<SpiffeId>() else {
        return false;
    };
    assert!(id.to_string().eq_ignore_ascii_case(text) && text.ends_with(id.path()));
    // Lists, headers and patterns contain ids without escaping.
    assert!(
        text.bytes()
            .all(|byte| byte.is_ascii_alphanumeric() || b":/._-".contains(&byte))
    );

    if let infra::Role::Agent(cluster) = infra::role(&id, Some(id.trust_domain())) {
        assert_eq!(
            id,
            infra::agent_id(id.trust_domain(), &cluster),
            "an agent has one id"
        );
    }
    true
}

fn check_token(text: &str) -> bool {
    let Ok(token) = text.parse::<JoinTokenText>() else {
        return secret_hash_of(text).is_ok();
    };

    assert!(
        String::from_iter(text.split_whitespace()).ends_with(&token.to_string()),
        "a token has one spelling"
    );
    assert_eq!(
        secret_hash_of(&token.secret_text()),
        Ok(token.secret_hash())
    );

    true
}

pub(crate) fn seeds() -> Vec<Vec<u8>> {
    let token = JoinTokenText::new(parse("east"), [7; 32], [9; 32]);
    vec![
        GENUINE.leaf.to_vec(),
        GENUINE.request.clone(),
        token.to_string().into(),
        token.secret_text().as_bytes().into(),
        "spiffe://east.lab/ns/shop/sa/web".into(),
        infra::agent_id(&parse("set.lab"), &parse("east"))
            .to_string()
            .into(),
    ]
}
