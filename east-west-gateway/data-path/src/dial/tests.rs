use std::cell::Cell;

use federation_trust::{DomainCa, Identity, Lifetime, PrivateKey, csr, infra};

use super::*;

#[tokio::test(start_paused = true)]
async fn failed_handshake_is_repeated_only_if_its_hello_can_have_been_late() {
    let domain = "east.lab".parse().unwrap();
    let key = PrivateKey::generate().unwrap();
    let lifetime = Lifetime::starting_at(SystemTime::now(), Duration::from_secs(3_600));
    let ca = DomainCa::create(&domain, lifetime).unwrap();
    let request = csr::verify_csr(&key.csr().unwrap().0).unwrap();
    let credentials = Credentials {
        identity: &SharedIdentity::empty(),
        bundles: &SharedBundles::default(),
    };
    let chain = ca
        .issue(&request, &infra::gateway_id(&domain), lifetime)
        .unwrap();
    credentials
        .identity
        .set(Identity::new(chain, &key).unwrap());
    let address = ([127, 0, 0, 1], 1).into();
    let expect = &ExpectedPeer::OneOf([].into());
    let target = MtlsTarget {
        address,
        sni: "web",
        trust_domain: &domain,
        expect,
    };

    for (delay, expected) in [(Duration::ZERO, 1), (DETECTION_TIME, 1 + MAX_REPEATS)] {
        let attempts = Cell::new(0);
        let connect = || async {
            attempts.set(attempts.get() + 1);
            tokio::time::advance(delay).await;
            Ok(tokio::io::join(
                &b"HTTP/1.1 400 Bad Request\r\n"[..],
                tokio::io::sink(),
            ))
        };

        let result =
            handshake_with_workload(connect, target, credentials, Duration::MAX, false, &[]).await;
        assert!(matches!(result, Err(DialError::Handshake(_))));
        assert_eq!(attempts.get(), expected);
    }
}
