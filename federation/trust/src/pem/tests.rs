use std::time::{Duration, SystemTime};

use super::*;
use crate::csr::verify_csr_pem;
use crate::{DomainCa, Lifetime, PrivateKey};

fn ca() -> DomainCa {
    let lifetime = Lifetime::starting_at(SystemTime::now(), Duration::from_secs(3_600));
    DomainCa::create(&"east.lab".parse().unwrap(), lifetime).unwrap()
}

#[test]
fn certificates_are_read_however_they_were_pasted() {
    let first = ca();
    let second = ca();
    let both = [first.certificate().clone(), second.certificate().clone()];
    let pem = write_certificates(&both);
    let joined = first.cert_pem().trim_end().to_owned() + &second.cert_pem();
    let indented: String = pem.lines().map(|line| format!("    {line}\n")).collect();

    let variants = [
        pem.clone(),
        joined,
        indented,
        pem.replace('\n', "\r\n"),
        pem.replace('\n', "\r"),
        pem.replace('\n', " "),
        pem.replace('\n', "\\n"),
        format!("\u{feff}Bag Attributes: <No Attributes>\n{pem}\n"),
        pem.replace(" CERTIFICATE-", " X509 CERTIFICATE-"),
    ];

    for text in variants {
        assert_eq!(read_certificates(&text).unwrap(), both, "{text:?}");
    }

    assert!(matches!(
        read_certificates(""),
        Err(TrustError::NoCertificate)
    ));

    let cut = pem.get(..pem.len() - 100).unwrap();
    assert!(
        matches!(read_certificates(cut), Err(TrustError::Pem(_))),
        "the second one is incomplete"
    );
}

#[test]
fn keys_and_requests_are_read_however_they_were_pasted() {
    let key = PrivateKey::generate().unwrap();
    let pem = key.to_pem();
    for text in [
        pem.replace('\n', " "),
        pem.replace('\n', "\\n"),
        format!("{}{}", ca().cert_pem().trim_end(), *pem),
    ] {
        assert_eq!(
            PrivateKey::from_pem(&text).unwrap().public_hash(),
            key.public_hash()
        );
    }

    let request = key.ca_request(&"east.lab".parse().unwrap()).unwrap();
    let request = request
        .replace("CERTIFICATE REQUEST", "NEW CERTIFICATE REQUEST")
        .replace('\n', "\r");
    assert_eq!(
        verify_csr_pem(&request).unwrap().key_hash(),
        key.public_hash()
    );
}

#[test]
fn der_and_utf16_files_become_pem() {
    let ca = ca();
    let text = text_of_file(ca.certificate().to_vec()).unwrap();
    assert_eq!(*text, ca.cert_pem());

    let key = ca.key_pem();
    let der = PrivateKeyDer::from_pem_slice(key.as_bytes()).unwrap();
    let read = PrivateKey::from_pem(&text_of_file(der.secret_der().to_vec()).unwrap()).unwrap();
    assert!(read.matches_certificate(ca.certificate()).is_ok());

    for (mark, bytes) in [
        ([0xFF, 0xFE], u16::to_le_bytes as fn(u16) -> [u8; 2]),
        ([0xFE, 0xFF], u16::to_be_bytes),
    ] {
        let utf16 = ca
            .cert_pem()
            .encode_utf16()
            .flat_map(bytes)
            .collect::<Vec<_>>();

        assert_eq!(
            *text_of_file([&mark[..], &utf16].concat()).unwrap(),
            ca.cert_pem()
        );
    }

    assert!(matches!(
        text_of_file(vec![0x30, 0x82, 0xff]),
        Err(TrustError::NotPem)
    ));
}

#[test]
fn trusted_certificate_of_openssl_is_read_without_its_settings() {
    let key = rcgen::KeyPair::generate().unwrap();
    let certificate = rcgen::CertificateParams::default()
        .self_signed(&key)
        .unwrap()
        .der()
        .clone();

    // `openssl x509 -addtrust serverAuth`
    let settings = [
        0x30, 0x0c, 0x30, 0x0a, 0x06, 0x08, 0x2b, 0x06, 0x01, 0x05, 0x05, 0x07, 0x03, 0x01,
    ];

    for settings in [&settings[..], &[]] {
        let text = write(TRUSTED, &[&certificate, settings].concat());
        assert_eq!(
            read_certificates(&text).unwrap(),
            std::slice::from_ref(&certificate)
        );
    }

    let swapped = read_certificates(&key.serialize_pem());
    assert!(matches!(swapped, Err(TrustError::KeyInsteadOfCertificate)));
}
