use rcgen::{
    BasicConstraints, CertificateParams, DnType, IsCa, Issuer, KeyPair, KeyUsagePurpose,
    PKCS_ECDSA_P256_SHA256, PKCS_ED25519, SanType,
};
use rustls_pki_types::CertificateDer;

use super::*;
use crate::ca::{KeyKind, RootCa};
use crate::lifetime::{Lifetime, system_time};
use crate::{DomainCa, PrivateKey};

const NOW: i64 = 1_800_000_000;

fn domain(text: &str) -> TrustDomain {
    text.parse().unwrap()
}

fn year() -> Lifetime {
    Lifetime {
        not_before: NOW,
        not_after: NOW + 365 * 86_400,
    }
}

/// A CA as other software creates it, modified by `edit`.
struct ExternalCa {
    der: CertificateDer<'static>,
    params: CertificateParams,
    key: KeyPair,
}

fn external_ca(
    name: &str,
    issuer: Option<&ExternalCa>,
    edit: impl FnOnce(&mut CertificateParams),
) -> ExternalCa {
    let key = KeyPair::generate_for(&PKCS_ECDSA_P256_SHA256).unwrap();
    external_ca_with_key(name, key, issuer, edit)
}

fn external_ca_with_key(
    name: &str,
    key: KeyPair,
    issuer: Option<&ExternalCa>,
    edit: impl FnOnce(&mut CertificateParams),
) -> ExternalCa {
    let mut params = CertificateParams::default();
    params.distinguished_name.push(DnType::CommonName, name);
    params.is_ca = IsCa::Ca(BasicConstraints::Unconstrained);
    params.key_usages = vec![KeyUsagePurpose::KeyCertSign];
    edit(&mut params);

    let certificate = match issuer {
        Some(issuer) => params
            .signed_by(&key, &Issuer::from_params(&issuer.params, &issuer.key))
            .unwrap(),
        None => params.self_signed(&key).unwrap(),
    };

    ExternalCa {
        der: certificate.der().clone(),
        params,
        key,
    }
}

fn chain(ca: &[&ExternalCa]) -> Result<CaChain, CaChainError> {
    let mut certificates = ca.iter().map(|ca| ca.der.clone());
    let first = certificates.next().unwrap();
    CaChain::new(first, certificates.collect())
}

fn fault(ca: &[&ExternalCa]) -> CaChainError {
    chain(ca).unwrap_err()
}

#[test]
fn external_ca_chain_is_presented_without_root() {
    let root = external_ca("root", None, |_| {});
    let middle = external_ca("middle", Some(&root), |_| {});
    let signing = external_ca("signing", Some(&middle), |params| {
        params.is_ca = IsCa::Ca(BasicConstraints::Constrained(0));
    });
    let complete = chain(&[&signing, &middle, &root]).unwrap();
    assert_eq!(complete.ca(), &signing.der);
    assert_eq!(complete.root(), Some(&root.der));
    assert_eq!(
        complete.presented().collect::<Vec<_>>(),
        [&signing.der, &middle.der]
    );
    assert_eq!(CaChain::from_pem(&complete.to_pem()).unwrap(), complete);

    let without_root = chain(&[&signing, &middle]).unwrap();
    assert_eq!(without_root.root(), None);
    assert_eq!(without_root.presented().count(), 2);

    let other_root = external_ca("root", None, |_| {}).der;
    let known = root.der.clone();
    assert_eq!(
        without_root
            .clone()
            .complete_with(&[other_root.clone(), known]),
        Ok(complete.clone())
    );
    let unrelated = CaChainError {
        number: 3,
        problem: CaProblem::Unrelated,
    };
    assert_eq!(
        without_root
            .clone()
            .complete_with(std::slice::from_ref(&other_root)),
        Err(unrelated)
    );
    assert!(complete.clone().complete_with(&[other_root]).is_err());

    // cert-manager saves the certificate that issued this one as `ca.crt`, whether it is a root or
    // not.
    let alone = chain(&[&signing]).unwrap();
    assert_eq!(
        alone
            .clone()
            .complete_with(std::slice::from_ref(&middle.der)),
        Ok(without_root.clone())
    );
    assert_eq!(
        alone.complete_with(&[root.der.clone(), middle.der.clone()]),
        Ok(complete)
    );
    assert_eq!(
        without_root
            .clone()
            .complete_with(std::slice::from_ref(&middle.der)),
        Ok(without_root)
    );

    let alone = chain(&[&root]).unwrap();
    assert_eq!(
        (alone.root(), alone.presented().count()),
        (Some(&root.der), 1)
    );
}

#[test]
fn invalid_ca_is_reported_with_position() {
    let root = external_ca("root", None, |_| {});
    let leaf = external_ca("leaf", Some(&root), |params| params.is_ca = IsCa::NoCa);
    assert_eq!(
        fault(&[&leaf, &root]),
        CaChainError {
            number: 1,
            problem: CaProblem::NotCa
        }
    );

    let no_cert_sign = external_ca("no_cert_sign", Some(&root), |params| {
        params.key_usages = vec![KeyUsagePurpose::CrlSign]
    });
    assert_eq!(
        fault(&[&no_cert_sign, &root]),
        CaChainError {
            number: 1,
            problem: CaProblem::NoCertSign
        }
    );

    let no_key_usage = external_ca("no_key_usage", None, |params| params.key_usages.clear());
    assert!(
        chain(&[&no_key_usage]).is_ok(),
        "openssl's own roots have no key usage, which forbids nothing"
    );

    let named = external_ca("named", None, |params| {
        params.subject_alt_names = vec![SanType::URI(
            "spiffe://east.lab/ns/a/sa/b".try_into().unwrap(),
        )];
    });
    assert!(matches!(fault(&[&named]).problem, CaProblem::Name(name) if name.ends_with("/sa/b")));

    let odd = external_ca_with_key(
        "odd",
        KeyPair::generate_for(&PKCS_ED25519).unwrap(),
        None,
        |_| {},
    );
    assert!(matches!(fault(&[&odd]).problem, CaProblem::Key(_)));

    let unreadable =
        CaChain::new(CertificateDer::from(vec![0x30, 3, 1, 1, 1]), Vec::new()).unwrap_err();
    assert_eq!(
        unreadable,
        CaChainError {
            number: 1,
            problem: CaProblem::Malformed
        }
    );
}

#[test]
fn misplaced_ca_certificate_is_rejected() {
    let root = external_ca("root", None, |_| {});
    let middle = external_ca("middle", Some(&root), |_| {});
    let signing = external_ca("signing", Some(&middle), |_| {});
    let other = external_ca("root", None, |_| {});

    assert_eq!(
        fault(&[&root, &middle]),
        CaChainError {
            number: 2,
            problem: CaProblem::Order
        }
    );

    assert_eq!(
        fault(&[&signing, &root, &middle]),
        CaChainError {
            number: 2,
            problem: CaProblem::Order
        }
    );

    assert_eq!(
        fault(&[&middle, &other]),
        CaChainError {
            number: 2,
            problem: CaProblem::Unrelated
        },
        "a name is no proof"
    );

    assert_eq!(
        fault(&[&signing, &root]),
        CaChainError {
            number: 2,
            problem: CaProblem::Unrelated
        }
    );

    let narrow = external_ca("narrow", None, |params| {
        params.is_ca = IsCa::Ca(BasicConstraints::Constrained(0))
    });

    let below = external_ca("below", Some(&narrow), |_| {});
    let problem = CaProblem::PathLength {
        allowed: 0,
        below: 1,
    };

    assert_eq!(
        fault(&[&below, &narrow]),
        CaChainError { number: 2, problem }
    );
    assert_eq!(
        chain(&[&middle, &root, &middle, &root]),
        chain(&[&middle, &root]),
        "repeated certificates"
    );

    let many: Vec<_> = (0..6).map(|_| external_ca("root", None, |_| {})).collect();
    assert_eq!(
        fault(&many.iter().collect::<Vec<_>>()),
        CaChainError {
            number: 6,
            problem: CaProblem::TooMany(MAX_CA_CHAIN)
        }
    );
}

#[test]
fn validity_is_checked_separately() {
    let ca = DomainCa::create(&domain("east.lab"), year()).unwrap();
    let problem = |at| {
        ca.chain()
            .check_validity(system_time(at))
            .err()
            .map(|fault| fault.problem)
    };

    assert_eq!(problem(NOW - 1), Some(CaProblem::NotYetValid));
    assert_eq!(problem(NOW), None);
    assert_eq!(problem(NOW + 366 * 86_400), Some(CaProblem::Expired));
}

#[test]
fn root_signs_separate_ca_for_each_domain() {
    let root = RootCa::create(KeyKind::EcdsaP256, year()).unwrap();
    let again = RootCa::load(&root.chain().to_pem(), &root.key_pem()).unwrap();
    let long = Lifetime {
        not_after: year().not_after + 10,
        ..year()
    };

    let east = again
        .issue(&domain("east.lab"), KeyKind::EcdsaP384, long)
        .unwrap();
    assert_eq!(east.lifetime(), year(), "it does not outlive its root");
    assert_eq!(east.chain().root(), Some(root.chain().ca()));

    let pem = east.chain().to_pem();
    assert!(DomainCa::load(&domain("east.lab"), &pem, &east.key_pem()).is_ok());

    let foreign = DomainCa::load(&domain("west.lab"), &pem, &east.key_pem()).unwrap_err();
    assert!(matches!(
        foreign,
        TrustError::Ca(CaChainError {
            problem: CaProblem::OtherDomain { .. },
            ..
        })
    ));

    let narrow = RootCa::load(&pem, &east.key_pem()).unwrap_err();
    assert!(matches!(
        narrow,
        TrustError::Ca(CaChainError {
            problem: CaProblem::PathLength { .. },
            ..
        })
    ));

    let key = PrivateKey::generate().unwrap();
    assert!(matches!(
        RootCa::load(&root.chain().to_pem(), &key.to_pem()),
        Err(TrustError::KeyMismatch(_))
    ));
}

#[test]
fn rsa_cas_can_sign() {
    let root = RootCa::create(KeyKind::Rsa3072, year()).unwrap();
    let east = root
        .issue(&domain("east.lab"), KeyKind::Rsa3072, year())
        .unwrap();
    assert!(DomainCa::load(&domain("east.lab"), &east.chain().to_pem(), &east.key_pem()).is_ok());
}

#[test]
fn every_problem_names_next_step() {
    let east = domain("east.lab");
    let all = [
        CaProblem::Malformed,
        CaProblem::NotCa,
        CaProblem::NoCertSign,
        CaProblem::Key("RSA 1024".to_owned()),
        CaProblem::Signature("SHA-1".to_owned()),
        CaProblem::OtherDomain {
            found: "spiffe://west.lab".to_owned(),
            wanted: east,
        },
        CaProblem::Name("spiffe://west.lab/a".to_owned()),
        CaProblem::Order,
        CaProblem::Unrelated,
        CaProblem::PathLength {
            allowed: 0,
            below: 1,
        },
        CaProblem::TooMany(MAX_CA_CHAIN),
        CaProblem::Expired,
        CaProblem::NotYetValid,
    ];

    for problem in all {
        let text = problem.to_string();
        assert!(text.contains("; "), "{text}");
    }
}

#[test]
fn external_ca_becomes_self_signed_in_bundle() {
    use federation_model::Bundle;
    use federation_model::bundle::CaCertificate;
    use rustls_pki_types::UnixTime;

    use crate::bundle_set::BundleSet;
    use crate::csr::verify_csr;
    use crate::verify::verify_peer;

    let root = external_ca("root", None, |_| {});
    let signing = external_ca("signing", Some(&root), |params| {
        params
            .distinguished_name
            .push(DnType::OrganizationName, "Example, Inc.");
        params.distinguished_name.push(DnType::CountryName, "DE");
    });
    let pem = chain(&[&signing, &root]).unwrap().to_pem();
    let east = DomainCa::load(&domain("east.lab"), &pem, &signing.key.serialize_pem()).unwrap();
    let anchor = east.anchor(system_time(NOW)).unwrap();
    assert!(east.matches_anchor(&anchor));
    assert_eq!(
        CaChain::new(anchor.clone(), Vec::new()).unwrap().root(),
        Some(&anchor),
        "it signed itself"
    );

    let key = PrivateKey::generate().unwrap();
    let csr = verify_csr(&key.csr().unwrap().0).unwrap();
    let id = "spiffe://east.lab/ns/demo/sa/echo".parse().unwrap();
    let leaf = east.issue(&csr, &id, year()).unwrap();
    let bundle = |der: &CertificateDer<'_>| {
        Bundle::new(domain("east.lab"), vec![CaCertificate(der.to_vec())], 1, 0)
    };
    let verify = |bundle: Bundle| {
        let (bundles, _) = BundleSet::from_bundles([&bundle]);
        let now =
            UnixTime::since_unix_epoch(std::time::Duration::from_secs(NOW.unsigned_abs() + 9));
        verify_peer(&leaf, &bundles, now).map(|peer| peer.id)
    };
    assert_eq!(verify(bundle(&anchor)), Ok(id.clone()));
    assert_eq!(verify(bundle(&signing.der)), Ok(id));

    let own = DomainCa::create(&domain("east.lab"), year()).unwrap();
    assert_eq!(
        own.anchor(system_time(NOW)).unwrap(),
        *own.certificate(),
        "what is a root already stays what it is"
    );
    assert!(!own.matches_anchor(&anchor));
}
