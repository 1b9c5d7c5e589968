use prometheus_client::metrics::counter::Counter;
use tokio::io::{AsyncReadExt, AsyncWriteExt, DuplexStream};
use tokio::net::TcpListener;

use super::*;
use crate::tracker::{ConnectionKind, ConnectionTracker};

const LIMITS: RelayLimits = RelayLimits {
    idle: Duration::from_secs(60),
    lifetime: None,
};

fn bytes() -> Bytes {
    Bytes {
        from_client: Counter::default(),
        to_client: Counter::default(),
    }
}

fn tracked(tracker: &ConnectionTracker) -> TrackedConnection {
    let target = agent_data_plane::ServicePortId {
        service: "demo/echo".parse().unwrap(),
        port: std::num::NonZeroU16::MIN,
    };
    tracker
        .register(ConnectionKind::Relayed { target })
        .unwrap()
}

async fn pair() -> (TcpStream, TcpStream) {
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let client = TcpStream::connect(listener.local_addr().unwrap())
        .await
        .unwrap();
    (client, listener.accept().await.unwrap().0)
}

#[tokio::test]
async fn relay_forwards_both_directions_and_half_close() {
    let (mut client, mut near) = pair().await;
    let (mut server, mut far) = pair().await;
    let bytes = bytes();
    let counted = bytes.clone();

    let relayed = tokio::spawn(async move {
        relay(
            &mut near,
            &mut far,
            &counted,
            &LIMITS,
            &mut tracked(&ConnectionTracker::default()),
            close_both,
        )
        .await
    });

    // Larger than any socket buffer, so that the relay must buffer data.
    let sent: Vec<u8> = (0..8 * 1024 * 1024_u32).map(|n| (n % 251) as u8).collect();
    let expected = sent.clone();

    let writing = tokio::spawn(async move {
        client.write_all(&sent).await.unwrap();
        client.shutdown().await.unwrap();
        let mut answer = String::new();
        client.read_to_string(&mut answer).await.unwrap();
        answer
    });

    let mut got = Vec::new();
    server.read_to_end(&mut got).await.unwrap();
    assert!(got == expected, "bytes were lost or changed");

    server.write_all(b"after the end").await.unwrap();
    server.shutdown().await.unwrap();
    assert_eq!(writing.await.unwrap(), "after the end");
    assert!(matches!(relayed.await.unwrap(), RelayOutcome::Finished));
    assert_eq!(bytes.from_client.get(), expected.len() as u64);
    assert_eq!(bytes.to_client.get(), 13);
}

/// Like a killed process, an aborted task closes its sockets without running any of its code.
#[tokio::test]
async fn killed_relay_resets_both_sides() {
    let (mut client, mut near) = pair().await;
    let (mut server, mut far) = pair().await;
    let relayed = tokio::spawn(async move {
        let mut tracked = tracked(&ConnectionTracker::default());
        relay(
            &mut near,
            &mut far,
            &bytes(),
            &LIMITS,
            &mut tracked,
            close_both,
        )
        .await
    });
    client.write_all(b"x").await.unwrap();
    server.read_u8().await.unwrap();

    relayed.abort();
    for side in [&mut client, &mut server] {
        let error = side.read(&mut [0]).await.unwrap_err();
        assert_eq!(error.kind(), io::ErrorKind::ConnectionReset);
    }
}

#[tokio::test]
async fn relay_forwards_reset() {
    let (client, mut near) = pair().await;
    let (mut server, mut far) = pair().await;
    let relayed = tokio::spawn(async move {
        relay(
            &mut near,
            &mut far,
            &bytes(),
            &LIMITS,
            &mut tracked(&ConnectionTracker::default()),
            close_both,
        )
        .await
    });

    reset(&client);
    drop(client);
    let error = server.read(&mut [0; 8]).await.unwrap_err();
    assert_eq!(error.kind(), io::ErrorKind::ConnectionReset);
    assert!(matches!(relayed.await.unwrap(), RelayOutcome::Failed(_)));
}

async fn duplex(
    limits: RelayLimits,
) -> (
    DuplexStream,
    DuplexStream,
    tokio::task::JoinHandle<RelayOutcome>,
) {
    let (client, mut near) = tokio::io::duplex(64);
    let (server, mut far) = tokio::io::duplex(64);
    let relayed = tokio::spawn(async move {
        let tracker = ConnectionTracker::default();
        relay(
            &mut near,
            &mut far,
            &bytes(),
            &limits,
            &mut tracked(&tracker),
            |_, _, _| (),
        )
        .await
    });

    (client, server, relayed)
}

#[tokio::test(start_paused = true)]
async fn idle_timeout_closes_only_idle_connection() {
    let (mut client, mut server, relayed) = duplex(LIMITS).await;
    for _ in 0..5 {
        tokio::time::advance(Duration::from_secs(59)).await;
        client.write_all(b"x").await.unwrap();
        server.read_exact(&mut [0]).await.unwrap();
    }

    assert!(!relayed.is_finished());

    // The paused clock advances when all tasks wait.
    assert!(matches!(relayed.await.unwrap(), RelayOutcome::Idle));
}

#[tokio::test(start_paused = true)]
async fn maximum_lifetime_closes_active_connection() {
    let limits = RelayLimits {
        lifetime: Some(Duration::from_secs(100)),
        ..LIMITS
    };
    let (mut client, mut server, relayed) = duplex(limits).await;

    for _ in 0..2 {
        tokio::time::advance(Duration::from_secs(45)).await;
        client.write_all(b"x").await.unwrap();
        server.read_exact(&mut [0]).await.unwrap();
    }

    assert!(matches!(relayed.await.unwrap(), RelayOutcome::Lifetime));
}

#[tokio::test]
async fn relay_ends_when_tracker_closes_connection() {
    let tracker = ConnectionTracker::default();
    let (_client, mut near) = tokio::io::duplex(64);
    let (_server, mut far) = tokio::io::duplex(64);
    let mut tracked = tracked(&tracker);
    tracker.close_all(CloseReason::Draining);

    let outcome = relay(
        &mut near,
        &mut far,
        &bytes(),
        &LIMITS,
        &mut tracked,
        |_, _, _| (),
    )
    .await;

    assert!(matches!(
        outcome,
        RelayOutcome::Closed(CloseReason::Draining)
    ));
    assert_eq!(outcome.label(), "draining");
}

#[tokio::test(start_paused = true)]
async fn stopping_gateway_closes_a_connection_after_its_response() {
    let (mut client, mut near) = tokio::io::duplex(64);
    let (mut server, mut far) = tokio::io::duplex(64);
    let tracker = ConnectionTracker::default();
    let mut connection = tracked(&tracker);
    let relayed = tokio::spawn(async move {
        relay(
            &mut near,
            &mut far,
            &bytes(),
            &LIMITS,
            &mut connection,
            |_, _, _| (),
        )
        .await
    });

    client.write_u8(1).await.unwrap();
    server.read_u8().await.unwrap();
    tracker.close_all(CloseReason::Draining);
    let deadline = tokio::time::Instant::now();

    tokio::time::sleep(LAST_EXCHANGE / 2).await;
    server.write_u8(2).await.unwrap();
    assert_eq!(client.read_u8().await.unwrap(), 2);

    let outcome = relayed.await.unwrap();
    assert!(matches!(
        outcome,
        RelayOutcome::Closed(CloseReason::Draining)
    ));
    assert!(deadline.elapsed() < LAST_EXCHANGE);
}
