//! Clients without a valid certificate on the API port.

use std::convert::Infallible;
use std::future::poll_fn;
use std::sync::Arc;

use bytes::Bytes;
use federation_api::federation as wire;
use federation_testkit::eventually;
use federation_trust::authorize::AllowAll;
use federation_trust::tls::{ClientTls, ServerAuth, client_config};
use federation_trust::{PrivateKey, SharedIdentity, infra};
use futures::{StreamExt, stream};
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpStream;
use tokio::time::timeout;
use tokio_rustls::TlsConnector;
use tokio_rustls::client::TlsStream;
use tonic::codegen::{Service, http};
use tonic::transport::Channel;
use tonic::{Code, Status};

use crate::harness::{Federation, LONG, join_request};

/// Announces a message of 17 KiB and never sends it. Only a server that does not wait for the body
/// responds.
async fn unfinished_call(mut channel: Channel, method: &str) -> Code {
    let prefix = Ok::<_, Infallible>(Bytes::from_static(&[0, 0, 0, 0x44, 0]));
    let body = axum::body::Body::from_stream(stream::iter([prefix]).chain(stream::pending()));
    let request = http::Request::post(format!("/isthmus.federation.v1.{method}"))
        .header("content-type", "application/grpc")
        .body(tonic::body::Body::new(body))
        .unwrap();

    poll_fn(|cx| channel.poll_ready(cx)).await.unwrap();
    let response = timeout(LONG, channel.call(request)).await.unwrap().unwrap();
    Status::from_header_map(response.headers()).unwrap().code()
}

/// Opens an HTTP/2 connection, and returns it with the number of concurrent calls that the server
/// allows.
async fn connect(
    federation: &Federation,
    identity: Option<SharedIdentity>,
) -> (TlsStream<TcpStream>, u8) {
    let server = ServerAuth::Bundles {
        bundles: federation.bundles.clone(),
        authorize: Arc::new(AllowAll),
    };
    let config = client_config(ClientTls {
        identity,
        server,
        alpn: vec![b"h2".to_vec()],
    })
    .unwrap();
    let tcp = TcpStream::connect(&federation.servers[0].api)
        .await
        .unwrap();
    let mut tls = TlsConnector::from(config)
        .connect("server".try_into().unwrap(), tcp)
        .await
        .unwrap();
    tls.write_all(b"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n")
        .await
        .unwrap();

    let mut header = [0; 9];
    tls.read_exact(&mut header).await.unwrap();
    let mut settings = vec![0; header[2].into()];
    tls.read_exact(&mut settings).await.unwrap();
    let max_concurrent_streams = settings.chunks(6).find(|setting| setting[1] == 3).unwrap();
    (tls, max_concurrent_streams[5])
}

#[tokio::test(flavor = "multi_thread")]
async fn server_reads_no_body_of_a_caller_that_it_denies() {
    let federation = Federation::start().await;
    let id = infra::agent_id(&federation.clusterset, &"east".parse().unwrap());
    let agent = federation.channel(0, Some(federation.identity(&id)));
    let stranger = federation.channel(0, None);
    for (channel, method, code) in [
        (&stranger, "Federation/Join", Code::OutOfRange),
        (&stranger, "Federation/Renew", Code::Unauthenticated),
        (&stranger, "Federation/Measure", Code::Unauthenticated),
        (&stranger, "Admin/CreateToken", Code::Unauthenticated),
        (&stranger, "Other/Method", Code::Unimplemented),
        (&agent, "Federation/Join", Code::OutOfRange),
        (&agent, "Federation/Renew", Code::OutOfRange),
        (&agent, "Federation/Later", Code::Unimplemented),
        (&agent, "Admin/CreateToken", Code::PermissionDenied),
    ] {
        assert_eq!(
            unfinished_call(channel.clone(), method).await,
            code,
            "{method}"
        );
    }

    let allowed_calls = async || connect(&federation, Some(federation.identity(&id))).await.1;
    assert_eq!(allowed_calls().await, 64);
    let revoke = wire::RevokeRequest {
        identity: id.to_string(),
        ..Default::default()
    };
    federation.admin(0).revoke(revoke).await.unwrap();
    eventually(LONG, async || allowed_calls().await == 4)
        .await
        .unwrap();
    assert_eq!(
        unfinished_call(agent, "Federation/Measure").await,
        Code::PermissionDenied
    );
    federation.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn strangers_with_the_address_of_a_member_displace_only_each_other() {
    let federation = Federation::start().await;
    let token = federation.token("east").await;
    let follow = wire::AuditRequest {
        follow: true,
        ..Default::default()
    };
    let mut audit = federation
        .admin(0)
        .audit(follow)
        .await
        .unwrap()
        .into_inner();

    let mut strangers = Vec::new();
    for _ in 0..260 {
        strangers.push(connect(&federation, None).await.0);
    }
    timeout(LONG, strangers[0].read_to_end(&mut Vec::new()))
        .await
        .unwrap()
        .unwrap_err();

    let key = PrivateKey::generate().unwrap();
    federation
        .anonymous(0)
        .join(join_request(&token, "east", &key))
        .await
        .unwrap();
    let create = wire::CreateTokenRequest {
        cluster: "marker".to_owned(),
        ttl_seconds: 60,
        ..Default::default()
    };
    federation.admin(0).create_token(create).await.unwrap();
    while !format!(
        "{:?}",
        timeout(LONG, audit.message())
            .await
            .unwrap()
            .unwrap()
            .unwrap()
    )
    .contains("marker")
    {}

    drop((strangers, audit));
    federation.stop().await;
}
