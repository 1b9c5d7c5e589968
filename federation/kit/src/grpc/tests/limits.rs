//! Listeners at their limits.

use futures::StreamExt;
use tokio::io::AsyncReadExt;
use tokio::time::{advance, pause, resume, timeout};

use super::*;

/// Sends a ClientHello, waits for the response, and does not continue.
async fn stall_handshake(pki: &Pki, address: SocketAddr) -> TcpStream {
    let name = ServerName::try_from("peer.test").unwrap();
    let mut hello = Vec::new();
    rustls::ClientConnection::new(pki.client(None), name)
        .unwrap()
        .write_tls(&mut hello)
        .unwrap();

    let mut tcp = TcpStream::connect(address).await.unwrap();
    tcp.write_all(&hello).await.unwrap();
    timeout(LONG, tcp.read_u8()).await.unwrap().unwrap();
    tcp
}

async fn skip(time: Duration) {
    pause();
    advance(time).await;
    resume();
}

#[tokio::test]
async fn client_evicts_silent_connections_of_its_own_address() {
    let pki = Pki::new();
    let metrics = HandshakeMetrics::default();
    let (address, server) = serve(&pki, &metrics, 4).await;

    let mut silent = Vec::new();
    for _ in 0..10 {
        silent.push(TcpStream::connect(address).await.unwrap());
    }

    ask(dial(address, pki.client(Some(pki.leaf()))), "/peer")
        .await
        .unwrap();

    eventually(LONG, async || {
        metrics.failures(HandshakeFailure::Overloaded) == 7
    })
    .await
    .unwrap();
    server.abort();
}

#[tokio::test]
async fn running_handshake_is_evicted_only_after_it_stalls() {
    let pki = Pki::new();
    let metrics = HandshakeMetrics::default();
    let (address, server) = serve(&pki, &metrics, 1).await;
    let _stalled = stall_handshake(&pki, address).await;
    let request = async || ask(dial(address, pki.client(Some(pki.leaf()))), "/peer").await;
    request().await.unwrap_err();
    skip(HANDSHAKE_TIMEOUT / 2).await;

    eventually(LONG, async || request().await.is_ok())
        .await
        .unwrap();
    assert_eq!(metrics.failures(HandshakeFailure::Timeout), 0);

    server.abort();
}

#[tokio::test]
async fn burst_of_clients_above_the_limit_completes() {
    let pki = Pki::new();
    let metrics = HandshakeMetrics::default();
    let (address, server) = serve(&pki, &metrics, 8).await;
    let config = pki.client(Some(pki.leaf()));

    let connect = async || {
        ask(dial(address, Arc::clone(&config)), "/peer")
            .await
            .is_ok()
    };

    let clients = (0..64).map(|_| eventually(LONG, &connect));
    futures::future::try_join_all(clients).await.unwrap();
    server.abort();
}

/// Sends 1 MiB on a limited connection. Returns how many bytes the server gets.
async fn received_bytes(authenticates: bool) -> usize {
    let pki = Pki::new();
    let bound = TlsIncoming::bind(
        ([127, 0, 0, 1], 0).into(),
        pki.server(),
        HandshakeMetrics::default(),
    );
    let mut incoming = bound.await.unwrap();
    let tcp = TcpStream::connect(incoming.local_addr()).await.unwrap();
    let connector = tokio_rustls::TlsConnector::from(pki.client(Some(pki.leaf())));
    let _client = tokio::spawn(async move {
        let mut tls = connector
            .connect("peer.test".try_into().unwrap(), tcp)
            .await?;
        tls.write_all(&vec![0; 1 << 20]).await?;
        tls.shutdown().await.map(|()| tls)
    });

    let limits = ClientLimits::unauthenticated(1, AUTHENTICATION_TIMEOUT).authenticated(1);
    let mut connection = incoming
        .next()
        .await
        .unwrap()
        .unwrap()
        .limit(&limits)
        .unwrap();
    let authentication = connection.peer().authentication.clone();
    let mut received = vec![0; 32 * 1024];
    connection.read_exact(&mut received).await.unwrap();
    let reading = tokio::spawn(async move {
        let _ = connection.read_to_end(&mut received).await;
        received.len()
    });

    tokio::task::yield_now().await;
    if authenticates {
        authentication.confirm("demo");
    } else {
        pause();
    }
    timeout(LONG, reading).await.unwrap().unwrap()
}

#[tokio::test]
async fn listener_reads_a_large_request_only_after_authentication() {
    assert_eq!(received_bytes(true).await, 1 << 20);
    assert!(received_bytes(false).await < 84 * 1024);
}

#[tokio::test]
async fn public_port_admits_a_client_while_stalled_handshakes_of_its_address_fill_the_limit() {
    let pki = Pki::new();
    let metrics = HandshakeMetrics::default();
    let bound = TlsIncoming::bind(([127, 0, 0, 1], 0).into(), pki.server(), metrics.clone());
    let mut incoming = bound.await.unwrap().max_handshakes(1).public();
    let address = incoming.local_addr();
    let accepted = tokio::spawn(async move { incoming.next().await });
    let _stalled = stall_handshake(&pki, address).await;
    skip(Duration::from_millis(1_100)).await;
    tokio::task::yield_now().await;

    let tcp = TcpStream::connect(address).await.unwrap();
    let connector = tokio_rustls::TlsConnector::from(pki.client(Some(pki.leaf())));
    let _client = connector
        .connect("peer.test".try_into().unwrap(), tcp)
        .await
        .unwrap();
    assert!(accepted.await.unwrap().is_some());
    assert_eq!(metrics.failures(HandshakeFailure::Overloaded), 1);
}
