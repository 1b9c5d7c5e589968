//! The SPIFFE bundle endpoint, queried like a SPIRE server does.

use std::sync::Arc;

use federation_api::federation::publish_request::Message as Request;
use federation_testkit::http::get_on;
use federation_trust::authorize::FederationServers;
use federation_trust::jwks::from_jwks;
use federation_trust::tls::{ClientTls, ServerAuth, client_config};
use rustls::pki_types::ServerName;
use tokio_rustls::TlsConnector;

use crate::harness::{Federation, LONG, hello, lifetime};
use crate::streams::Publisher;

/// One GET with the profile `https_spiffe`: returns the status and body.
async fn get(federation: &Federation, path: &str) -> (u16, String) {
    let authorize = Arc::new(FederationServers {
        clusterset: Some(federation.clusterset.clone()),
    });
    let server = ServerAuth::Bundles {
        bundles: federation.bundles.clone(),
        authorize,
    };

    let tls = client_config(ClientTls {
        identity: None,
        server,
        alpn: vec![],
    })
    .unwrap();

    let tcp = tokio::net::TcpStream::connect(federation.servers[0].bundles)
        .await
        .unwrap();
    let name = ServerName::try_from("anything").unwrap();
    let stream = TlsConnector::from(tls).connect(name, tcp).await.unwrap();
    get_on(stream, "x", path).await.unwrap()
}

#[tokio::test(flavor = "multi_thread")]
async fn bundle_endpoint_is_public_and_authenticated() {
    let federation = Federation::start().await;
    let (status, body) = get(&federation, "/").await;
    assert_eq!(status, 200);
    let own = from_jwks(&federation.clusterset, &body).unwrap();
    assert_eq!(own.authorities, [federation.ca.ca_certificate()]);
    assert_eq!(get(&federation, "/absent.example").await.0, 404);
    assert_eq!(get(&federation, "/%00").await.0, 404);

    let mut east = Publisher::open(federation.agent(0, "east")).await.unwrap();
    east.commit(Request::Hello(hello("east", '1'))).await;
    let domain = "east.lab".parse().unwrap();
    let ca = federation_trust::DomainCa::create(&domain, lifetime()).unwrap();
    let bundle = federation_model::Bundle::new(domain.clone(), vec![ca.ca_certificate()], 7, 60);
    east.commit(Request::Bundle((&bundle).into())).await;
    let served = async || {
        let (_, body) = get(&federation, "/east.lab").await;
        from_jwks(&domain, &body)
            .ok()
            .filter(|served| *served == bundle)
    };
    federation_testkit::eventually(LONG, served).await.unwrap();
    federation.stop().await;
}
