use std::future::poll_fn;
use std::time::Duration;

use prometheus_client::registry::Registry;
use tokio::time::timeout;

use super::pending::SERVER_HANDSHAKE_SECONDS;
use super::*;
use crate::config::Limits;
use crate::metrics::Metrics;

const ENCRYPTED: &[u8] = &[23, 3, 3, 0, 1, 0];

fn proxy() -> Arc<ProxyState> {
    let limits = Limits {
        max_connections: 2,
        max_handshakes: 2,
        ..Limits::default()
    };

    Arc::new(ProxyState::new(
        limits,
        Metrics::new(&mut Registry::default()),
    ))
}

/// A connection whose client has sent its second flight.
fn finished(proxy: &Arc<ProxyState>) -> ForwardGuard {
    let purpose = Purpose::Passthrough("demo/echo:80".parse().unwrap());
    let guard = ForwardGuard::new(
        proxy,
        purpose,
        ([192, 0, 2, 1], 1).into(),
        &Reservation::default(),
    );

    guard
        .observe(Direction::ToClient, &[22, 3, 3, 0, 1, 0])
        .unwrap();
    guard.observe(Direction::ToServer, ENCRYPTED).unwrap();
    guard
}

async fn refusal_within(seconds: u64, guard: &ForwardGuard) -> Option<RefusalReason> {
    timeout(
        Duration::from_secs(seconds),
        poll_fn(|cx| guard.poll_refused(cx)),
    )
    .await
    .ok()
}

#[tokio::test(start_paused = true)]
async fn idle_connection_gets_a_permit_after_the_timeout_of_its_server() {
    let proxy = proxy();
    let idle = finished(&proxy);
    assert_eq!(
        refusal_within(SERVER_HANDSHAKE_SECONDS + 1, &idle).await,
        None
    );
    assert_eq!(proxy.passthrough_permits.available_permits(), 2);
    assert_eq!(refusal_within(60, &idle).await, None);
    assert_eq!(proxy.passthrough_permits.available_permits(), 1);

    let flood = [(); 3].map(|()| finished(&proxy));
    idle.observe(Direction::ToClient, &[]).unwrap();
    assert_eq!(
        refusal_within(1, &flood[0]).await,
        Some(RefusalReason::TooManyHandshakes)
    );
    assert_eq!(refusal_within(86_400, &idle).await, None);
}

#[tokio::test(start_paused = true)]
async fn client_of_a_server_that_closed_without_data_stays_only_while_it_sends() {
    let proxy = proxy();
    let guard = finished(&proxy);
    guard.observe(Direction::ToClient, &[]).unwrap();
    for _ in 0..20 {
        assert_eq!(refusal_within(5, &guard).await, None);
        guard.observe(Direction::ToServer, ENCRYPTED).unwrap();
    }

    assert_eq!(proxy.passthrough_permits.available_permits(), 2);
    assert_eq!(
        refusal_within(60, &guard).await,
        Some(RefusalReason::HandshakeFailed)
    );
}

#[tokio::test(start_paused = true)]
async fn early_half_close_after_an_answer_returns_the_permit_and_continues() {
    let proxy = proxy();
    let guard = finished(&proxy);
    guard.observe(Direction::ToClient, ENCRYPTED).unwrap();
    assert_eq!(proxy.passthrough_permits.available_permits(), 1);

    guard.observe(Direction::ToClient, &[]).unwrap();
    assert_eq!(refusal_within(86_400, &guard).await, None);
    assert_eq!(proxy.passthrough_permits.available_permits(), 2);
}
