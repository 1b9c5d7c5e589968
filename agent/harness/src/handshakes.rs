//! TLS handshakes of clients without a certificate.

use std::sync::Arc;

use federation_testkit::within_deadline;
use rustls::ClientConnection;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpStream;

use crate::peer::Client;

const HANDSHAKE_RECORD: u8 = 22;

/// Sends a ClientHello and nothing else, and waits until the server closes the connection.
pub async fn assert_unfinished_handshake_ends(client: &Client) {
    let mut tls = ClientConnection::new(
        Arc::new(client.config.clone()),
        client.sni.try_into().unwrap(),
    )
    .unwrap();
    let mut hello = Vec::new();
    tls.write_tls(&mut hello).unwrap();

    let mut stream = TcpStream::connect(client.server).await.unwrap();
    stream.write_all(&hello).await.unwrap();
    assert_eq!(
        within_deadline(stream.read_u8()).await.unwrap(),
        HANDSHAKE_RECORD
    );
    let _closed = within_deadline(stream.read_to_end(&mut Vec::new())).await;
}

fn with_length(prefix: &[u8], data: &[u8]) -> Vec<u8> {
    [
        prefix,
        &u16::try_from(data.len()).unwrap().to_be_bytes(),
        data,
    ]
    .concat()
}

/// A record with a ClientHello, and then `excess`.
pub fn client_hello(name: &str, encrypted_hello: &[u8], excess: &[u8]) -> Vec<u8> {
    let extensions = [
        with_length(
            &[0, 0],
            &with_length(&[], &with_length(&[0], name.as_bytes())),
        ),
        with_length(&[0, 16], b"\0\x06\x05istio"),
        with_length(&[0, 43], &[2, 3, 4]),
        with_length(&[0xfe, 0x0d], encrypted_hello),
    ];

    // The version, the random, no session, one cipher suite, and no compression.
    let start = [&[3, 3][..], &[7; 32], &[0, 0, 2, 0x13, 1, 1, 0]].concat();
    let message = with_length(&[1, 0], &with_length(&start, &extensions.concat()));
    with_length(&[HANDSHAKE_RECORD, 3, 1], &[&message, excess].concat())
}
