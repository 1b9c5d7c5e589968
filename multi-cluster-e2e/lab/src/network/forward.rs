//! Forwards one direction of one connection.

use std::io;

use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::tcp::{ReadHalf, WriteHalf};
use tokio::sync::{mpsc, watch};
use tokio::time::{Instant, sleep_until};

use super::schedule::Schedule;
use super::{Quality, Traffic};

/// Maximum number of bytes of one read.
const CHUNK_BYTES: usize = 16 * 1024;
/// Maximum number of chunks in flight: about one TCP window.
const MAX_IN_FLIGHT: usize = 256;

enum Chunk {
    Bytes(Vec<u8>),
    End,
    Reset,
}

/// Forwards bytes until the sender closes, and then closes the receiver. `early` holds bytes that
/// were read before. An error means that one side is gone, so the whole connection can be closed.
pub(super) async fn forward(
    early: Vec<u8>,
    from: ReadHalf<'_>,
    to: WriteHalf<'_>,
    traffic: watch::Receiver<Traffic>,
) -> io::Result<()> {
    let (in_flight, arriving) = mpsc::channel(MAX_IN_FLIGHT);
    let reading = async {
        read_all(early, from, in_flight, traffic.clone()).await;
        std::future::pending().await
    };

    // Only the writer ends the select, so that chunks in flight are still delivered after the last
    // read.
    tokio::select! {
        written = write_all(to, arriving, traffic.clone()) => written,
        never = reading => never,
    }
}

async fn read_all(
    early: Vec<u8>,
    mut from: ReadHalf<'_>,
    in_flight: mpsc::Sender<(Instant, Chunk)>,
    traffic: watch::Receiver<Traffic>,
) {
    let started = Instant::now();
    let mut schedule = Schedule::default();

    let mut chunk = if early.is_empty() {
        read(&mut from).await
    } else {
        Chunk::Bytes(early)
    };

    loop {
        let (bytes, last) = match &chunk {
            Chunk::Bytes(bytes) => (bytes.len(), false),
            Chunk::End | Chunk::Reset => (0, true),
        };
        let quality = quality(*traffic.borrow());
        let arrival = schedule.arrival(started.elapsed(), bytes, &quality, rand::random);

        // Sending fails if the writer has ended.
        if in_flight.send((started + arrival, chunk)).await.is_err() || last {
            return;
        }

        chunk = read(&mut from).await;
    }
}

async fn read(from: &mut ReadHalf<'_>) -> Chunk {
    let mut bytes = Vec::with_capacity(CHUNK_BYTES);
    match from.read_buf(&mut bytes).await {
        Ok(0) => Chunk::End,
        Ok(_) => Chunk::Bytes(bytes),
        Err(_) => Chunk::Reset,
    }
}

async fn write_all(
    mut to: WriteHalf<'_>,
    mut arriving: mpsc::Receiver<(Instant, Chunk)>,
    mut traffic: watch::Receiver<Traffic>,
) -> io::Result<()> {
    while let Some((arrival, chunk)) = arriving.recv().await {
        if arrival > Instant::now() {
            sleep_until(arrival).await;
        }

        wait_not_held(&mut traffic).await;
        match chunk {
            Chunk::Bytes(bytes) => to.write_all(&bytes).await?,
            Chunk::End => return to.shutdown().await,
            Chunk::Reset => return Err(io::ErrorKind::ConnectionReset.into()),
        }
    }

    Ok(())
}

/// Waits until a direction is not held.
pub(super) async fn wait_not_held(traffic: &mut watch::Receiver<Traffic>) {
    // Fails only when the network is dropped, which ends the connection too.
    let _ = traffic.wait_for(|now| *now != Traffic::Held).await;
}

/// Waits until a direction is refused.
pub(super) async fn wait_refused(mut traffic: watch::Receiver<Traffic>) {
    if traffic
        .wait_for(|now| *now == Traffic::Refused)
        .await
        .is_err()
    {
        std::future::pending().await
    }
}

/// The delays of a direction. A held or refused direction adds none.
pub(super) fn quality(traffic: Traffic) -> Quality {
    match traffic {
        Traffic::Open(quality) => quality,
        Traffic::Held | Traffic::Refused => Quality::default(),
    }
}
