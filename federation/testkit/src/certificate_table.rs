//! Certificate chains that claim one identity. The tests send them to the verifier and to real
//! proxies.

use std::time::Duration;

use federation_model::Bundle;
use federation_trust::PrivateKey;
use federation_trust::verify::MAX_CHAIN;
use rcgen::ExtendedKeyUsagePurpose::{ClientAuth, CodeSigning, ServerAuth};
use rcgen::KeyUsagePurpose::{CrlSign, DigitalSignature, KeyCertSign, KeyEncipherment};
use rcgen::{BasicConstraints, CertificateParams, CustomExtension, DnType, IsCa};
use rustls_pki_types::CertificateDer;

use crate::certificates::{TestCa, bundle, dns, unedited, uri};

/// The claimed identity.
pub const ID: &str = "spiffe://east.lab/ns/demo/sa/web";
const DAY: Duration = Duration::from_secs(86_400);

type Edit = fn(&mut CertificateParams);
pub type Credentials = (Vec<CertificateDer<'static>>, PrivateKey);

pub struct Row {
    pub name: String,
    pub credentials: Credentials,
    /// `ok` if the chain proves [`ID`], `other_id` if it proves another identity, or else the
    /// reason of the rejection.
    pub expected: &'static str,
}

#[derive(Default)]
pub struct Table {
    /// Of `east.lab`, `west.lab` and `partner.lab`.
    pub bundles: Vec<Bundle>,
    pub rows: Vec<Row>,
}

impl Table {
    /// `now` is in seconds since the Unix epoch.
    pub fn new(now: i64) -> Self {
        let [east, next, west, partner] =
            ["east", "next", "west", "partner"].map(|name| TestCa::root(name, now, unedited));
        let parent = TestCa::root("parent", now, |p| {
            p.is_ca = IsCa::Ca(BasicConstraints::Constrained(1))
        });
        let expired = TestCa::root("expired", now, expire);
        let future = TestCa::root("future", now, postpone);
        let root = TestCa::root("root", now, |p| {
            p.is_ca = IsCa::Ca(BasicConstraints::Unconstrained)
        });
        let [east_below, west_below] =
            ["east below", "west below"].map(|name| root.intermediate(name, unedited));

        let mut table = Self::default();
        table.add_leaves(&east);
        table.add_invalid_ids(&east);
        table.add_malformed(&east);
        table.add_intermediates(&parent);
        table.add_forgeries("west", &west);
        table.add_forgeries("partner", &partner);

        for (name, ca, expected) in [
            ("next CA of a rotation", &next, "ok"),
            ("expired CA", &expired, "expired"),
            ("CA that is not yet valid", &future, "not_yet_valid"),
            (
                "CA with a copied name",
                &TestCa::root("east", now, unedited),
                "unknown_issuer",
            ),
            (
                "intermediate below path length 0",
                &east.intermediate("between", unedited),
                "unknown_issuer",
            ),
        ] {
            table.add(name, ca.leaf(ID, unedited), expected);
        }
        for (name, ca, expected) in [
            ("own", &east_below, "ok"),
            ("another", &west_below, "unknown_issuer"),
        ] {
            let (mut chain, key) = ca.leaf(ID, unedited);
            chain.push(root.certificate.clone());
            table.add(
                &format!("{name} CA below a shared root"),
                (chain, key),
                expected,
            );
        }
        let self_signed = TestCa::root("x", now, |p| {
            p.is_ca = IsCa::NoCa;
            p.key_usages = vec![DigitalSignature];
            p.subject_alt_names = vec![uri(ID)];
        });
        table.add(
            "self-signed",
            self_signed.into_credentials(),
            "unknown_issuer",
        );

        table.bundles = vec![
            bundle(
                "east.lab",
                &[
                    &east,
                    &next,
                    &parent,
                    &expired,
                    &future,
                    &east_below.into_anchor(),
                ],
            ),
            bundle("west.lab", &[&west, &west_below.into_anchor()]),
            bundle("partner.lab", &[&partner]),
        ];
        table
    }

    fn add(&mut self, name: &str, credentials: Credentials, expected: &'static str) {
        self.rows.push(Row {
            name: name.to_owned(),
            credentials,
            expected,
        });
    }

    fn add_leaves(&mut self, ca: &TestCa) {
        let cases: &[(&str, Edit, &str)] = &[
            ("valid", unedited, "ok"),
            (
                "no extended key usage",
                |p| p.extended_key_usages.clear(),
                "ok",
            ),
            (
                "a DNS name besides",
                |p| p.subject_alt_names.insert(0, dns("a.b")),
                "ok",
            ),
            ("expired", expire, "expired"),
            ("not yet valid", postpone, "not_yet_valid"),
            (
                "unknown domain",
                |p| p.subject_alt_names = vec![uri("spiffe://x/y")],
                "unknown_trust_domain",
            ),
            (
                "two ids",
                |p| p.subject_alt_names.push(uri("spiffe://east.lab/two")),
                "several_ids",
            ),
            (
                "the same id twice",
                |p| p.subject_alt_names.push(uri(ID)),
                "several_ids",
            ),
            (
                "an id and a URL",
                |p| p.subject_alt_names.push(uri("https://east.lab/")),
                "several_ids",
            ),
            (
                "a URL and an id",
                |p| p.subject_alt_names.insert(0, uri("https://east.lab/")),
                "several_ids",
            ),
            (
                "an id and an empty URI",
                |p| p.subject_alt_names.push(uri("")),
                "several_ids",
            ),
            ("no name", |p| p.subject_alt_names.clear(), "no_id"),
            (
                "only a DNS name",
                |p| p.subject_alt_names = vec![dns(ID)],
                "no_id",
            ),
            (
                "a URL",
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
                |p| p.key_usages.push(KeyCertSign),
                "leaf_may_sign",
            ),
            (
                "may sign revocations",
                |p| p.key_usages.push(CrlSign),
                "leaf_may_sign",
            ),
            ("no key usage", |p| p.key_usages.clear(), "key_usage"),
            (
                "no digitalSignature",
                |p| p.key_usages = vec![KeyEncipherment],
                "key_usage",
            ),
            (
                "only a server",
                |p| p.extended_key_usages = vec![ServerAuth],
                "extended_key_usage",
            ),
            (
                "only a client",
                |p| p.extended_key_usages = vec![ClientAuth],
                "extended_key_usage",
            ),
            (
                "for signing code",
                |p| p.extended_key_usages = vec![CodeSigning],
                "extended_key_usage",
            ),
            (
                "unknown critical extension",
                |p| p.custom_extensions.push(critical(4)),
                "malformed",
            ),
            (
                "huge extension",
                |p| p.custom_extensions.push(critical(20_000)),
                "chain_too_long",
            ),
        ];

        for (name, edit, expected) in cases {
            self.add(name, ca.leaf(ID, edit), expected);
        }
    }

    /// These characters separate the fields of headers, ALPN lists and statistics.
    fn add_invalid_ids(&mut self, ca: &TestCa) {
        for end in [
            ",x",
            ";URI=x",
            "\"",
            "|",
            " x",
            "\0",
            "\n",
            "%2f",
            "?x",
            "/",
            "/../x",
            &"x".repeat(2_048),
        ] {
            let name = format!("id that ends with {:.12}", end.escape_debug().to_string());
            self.add(
                &name,
                ca.leaf(&format!("{ID}{end}"), unedited),
                "invalid_id",
            );
        }
    }

    fn add_malformed(&mut self, ca: &TestCa) {
        type EditChain = fn(&mut Vec<Vec<u8>>);

        let cases: [(&str, EditChain, &str); 8] = [
            ("no certificate", Vec::clear, "no_certificate"),
            ("empty leaf", |chain| chain[0].clear(), "malformed"),
            ("garbage", |chain| chain[0] = b"garbage".into(), "malformed"),
            ("truncated leaf", |chain| _ = chain[0].pop(), "malformed"),
            ("byte after the leaf", |chain| chain[0].push(0), "malformed"),
            ("chain without the CA", |chain| chain.truncate(1), "ok"),
            (
                "longest chain",
                |chain| chain.resize(MAX_CHAIN, chain[1].clone()),
                "ok",
            ),
            (
                "longer chain",
                |chain| chain.resize(MAX_CHAIN + 1, chain[1].clone()),
                "chain_too_long",
            ),
        ];

        for (name, edit, expected) in cases {
            let (chain, key) = ca.leaf(ID, unedited);
            let mut chain = chain.iter().map(|der| der.to_vec()).collect();
            edit(&mut chain);
            self.add(
                name,
                (chain.into_iter().map(CertificateDer::from).collect(), key),
                expected,
            );
        }
    }

    fn add_intermediates(&mut self, parent: &TestCa) {
        let cases: [(&str, Edit, &str); 6] = [
            ("valid", unedited, "ok"),
            ("expired", expire, "expired"),
            ("not yet valid", postpone, "not_yet_valid"),
            ("no CA", |p| p.is_ca = IsCa::NoCa, "unknown_issuer"),
            (
                "may not sign",
                |p| p.key_usages = vec![DigitalSignature],
                "unknown_issuer",
            ),
            (
                "for signing code",
                |p| p.extended_key_usages = vec![CodeSigning],
                "extended_key_usage",
            ),
        ];

        for (name, edit, expected) in cases {
            let credentials = parent.intermediate("between", edit).leaf(ID, unedited);
            self.add(&format!("intermediate: {name}"), credentials, expected);
        }
    }

    /// The CA of another trust domain puts the identity into each field that a verifier could read.
    fn add_forgeries(&mut self, signer: &str, ca: &TestCa) {
        let own = format!("spiffe://{signer}.lab/ns/x/sa/x");
        let cases: [(&str, &str, Edit, &str); 7] = [
            ("its own id", &own, unedited, "other_id"),
            ("only URI", ID, unedited, "unknown_issuer"),
            (
                "first URI",
                &own,
                |p| p.subject_alt_names.insert(0, uri(ID)),
                "several_ids",
            ),
            (
                "second URI",
                &own,
                |p| p.subject_alt_names.push(uri(ID)),
                "several_ids",
            ),
            (
                "after a comma",
                &format!("{own},{ID}"),
                unedited,
                "invalid_id",
            ),
            (
                "DNS name",
                &own,
                |p| p.subject_alt_names.push(dns(ID)),
                "other_id",
            ),
            (
                "subject",
                &own,
                |p| p.distinguished_name.push(DnType::CommonName, ID),
                "other_id",
            ),
        ];

        for (name, id, edit, expected) in cases {
            self.add(
                &format!("signed by {signer}: {name}"),
                ca.leaf(id, edit),
                expected,
            );
        }
    }
}

fn expire(params: &mut CertificateParams) {
    params.not_before -= DAY;
    params.not_after -= DAY;
}

fn postpone(params: &mut CertificateParams) {
    params.not_before += DAY;
    params.not_after += DAY;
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
