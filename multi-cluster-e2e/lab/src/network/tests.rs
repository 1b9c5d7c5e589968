use std::net::Ipv4Addr;
use std::time::Duration;

use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpStream;

use super::*;

/// Limits how long a failing test waits.
const TIMEOUT: Duration = Duration::from_secs(20);

#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum End {
    Client,
    Server,
}

fn client_is(owner: SocketOwner<End>) -> ClientLookup<End> {
    Box::new(move |_, _| owner)
}

/// Starts an echo server behind a proxy, and returns the proxy's address.
async fn start_echo(network: &Network<End>, owner: SocketOwner<End>) -> SocketAddr {
    let listener = tokio::net::TcpListener::bind("127.0.0.1:0").await.unwrap();
    let target = listener.local_addr().unwrap();

    tokio::spawn(async move {
        while let Ok((mut stream, _)) = listener.accept().await {
            tokio::spawn(async move {
                let (mut read, mut write) = stream.split();
                tokio::io::copy(&mut read, &mut write).await
            });
        }
    });

    let any = (Ipv4Addr::LOCALHOST, 0).into();
    network
        .start_proxy(any, End::Server, target, client_is(owner))
        .unwrap()
}

async fn read_byte(stream: &mut TcpStream) -> Option<u8> {
    let mut byte = [0];
    let read = tokio::time::timeout(TIMEOUT, stream.read(&mut byte))
        .await
        .unwrap();

    if read.unwrap_or(0) == 1 {
        Some(byte[0])
    } else {
        None
    }
}

/// Sends a byte and waits for its echo.
async fn echoes(stream: &mut TcpStream) -> bool {
    stream.write_all(b"a").await.is_ok() && read_byte(stream).await == Some(b'a')
}

fn set(network: &Network<End>, traffic: Traffic) {
    network.set(&End::Client, &End::Server, traffic);
    network.set(&End::Server, &End::Client, traffic);
}

#[tokio::test]
async fn held_bytes_arrive_after_heal() {
    let network = Network::default();
    let proxy = start_echo(&network, SocketOwner::Process(End::Client)).await;
    let mut client = TcpStream::connect(proxy).await.unwrap();

    for (from, to) in [(End::Client, End::Server), (End::Server, End::Client)] {
        assert!(echoes(&mut client).await);

        network.set(&from, &to, Traffic::Held);

        // A new connection is neither refused nor served.
        let mut late = TcpStream::connect(proxy).await.unwrap();
        for stream in [&mut client, &mut late] {
            stream.write_all(b"a").await.unwrap();
            let mut byte = [0];
            // A slow machine can only make the read later, so this cannot fail wrongly.
            let early =
                tokio::time::timeout(Duration::from_millis(50), stream.read(&mut byte)).await;
            assert!(early.is_err(), "{early:?}");
        }

        network.heal();
        assert_eq!(
            (read_byte(&mut client).await, read_byte(&mut late).await),
            (Some(b'a'), Some(b'a'))
        );
    }
}

#[tokio::test]
async fn refused_direction_resets_open_connections_and_refuses_new_ones() {
    let network = Network::default();
    let proxy = start_echo(&network, SocketOwner::Process(End::Client)).await;
    let mut client = TcpStream::connect(proxy).await.unwrap();
    assert!(echoes(&mut client).await);

    network.set(&End::Server, &End::Client, Traffic::Refused);
    assert_eq!(read_byte(&mut client).await, None);

    let mut again = TcpStream::connect(proxy).await.unwrap();
    assert!(!echoes(&mut again).await);

    network.heal();
    let mut healed = TcpStream::connect(proxy).await.unwrap();
    assert!(echoes(&mut healed).await);
}

#[tokio::test]
async fn proxy_refuses_without_server_and_forwards_unknown_clients() {
    let network = Network::default();
    let unused = TcpListener::bind("127.0.0.1:0")
        .unwrap()
        .local_addr()
        .unwrap();
    let any = (Ipv4Addr::LOCALHOST, 0).into();
    let client = client_is(SocketOwner::Process(End::Client));
    let proxy = network
        .start_proxy(any, End::Server, unused, client)
        .unwrap();
    let mut client = TcpStream::connect(proxy).await.unwrap();
    assert!(!echoes(&mut client).await);

    set(&network, Traffic::Held);
    let proxy = start_echo(&network, SocketOwner::OtherProcess).await;
    assert!(echoes(&mut TcpStream::connect(proxy).await.unwrap()).await);
}

#[tokio::test]
async fn slow_link_delivers_all_bytes_and_then_the_close() {
    let network = Network::default();
    let proxy = start_echo(&network, SocketOwner::Process(End::Client)).await;
    set(&network, Traffic::Open("20ms,+3ms,1%".parse().unwrap()));
    let client = TcpStream::connect(proxy).await.unwrap();
    let (mut read, mut write) = client.into_split();

    // More than fits in flight.
    let sent: Vec<u8> = (0..8 * 1024 * 1024_u32).map(|n| (n % 251) as u8).collect();
    let expected = sent.clone();
    let sending = tokio::spawn(async move {
        write.write_all(&sent).await.unwrap();
        write.shutdown().await.unwrap();
    });

    let mut got = Vec::new();
    tokio::time::timeout(TIMEOUT, read.read_to_end(&mut got))
        .await
        .unwrap()
        .unwrap();
    assert!(got == expected, "bytes were lost or changed");

    sending.await.unwrap();
}
