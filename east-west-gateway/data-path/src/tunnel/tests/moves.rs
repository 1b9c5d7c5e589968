use std::task::{Context, Poll};

use rand::rngs::StdRng;
use rand::{Rng, RngCore, SeedableRng};

use super::*;

/// Provides its stream after some polls.
struct AfterPolls(u32, Option<TunnelStream>);

impl Mover for AfterPolls {
    fn poll_move(&mut self, cx: &mut Context<'_>, _: usize) -> Poll<Option<TunnelStream>> {
        let Some(remaining) = self.0.checked_sub(1) else {
            return Poll::Ready(self.1.take());
        };
        self.0 = remaining;
        cx.waker().wake_by_ref();
        Poll::Pending
    }
}

fn moving(old: TunnelStream, polls: u32, new: Option<TunnelStream>) -> MovableStream {
    MovableStream::new(old, Some(Box::new(AfterPolls(polls, new))))
}

/// Sends `data`, closes, and returns what the peer has sent.
async fn exchange(stream: MovableStream, data: Vec<u8>) -> Vec<u8> {
    let (mut from, mut to) = tokio::io::split(stream);
    let mut received = Vec::new();

    let send = async {
        for part in data.chunks(1_000) {
            to.write_all(part).await?;
            tokio::task::yield_now().await;
        }
        to.shutdown().await
    };

    tokio::try_join!(send, from.read_to_end(&mut received)).unwrap();
    received
}

#[tokio::test]
async fn connection_keeps_its_data_whenever_it_moves() {
    let mut first = Session::start().await;

    let mut second = Session::start().await;
    for seed in 0..300 {
        let mut random = StdRng::seed_from_u64(seed);
        let old = first.connect().await;
        let new = second.connect().await;

        let [(up, client), (down, server)] = [(old.0, new.0), (old.1, new.1)].map(|(old, new)| {
            let mut data = vec![0; random.random_range(0..3) * random.random_range(0..10_000)];
            random.fill_bytes(&mut data);

            (
                data.clone(),
                tokio::spawn(exchange(
                    moving(old, random.random_range(0..400), Some(new)),
                    data,
                )),
            )
        });

        assert!(
            server.await.unwrap() == up && client.await.unwrap() == down,
            "seed {seed}"
        );
    }
}

#[tokio::test]
async fn failed_move_is_a_reset_and_not_the_end_of_the_data() {
    let mut session = Session::start().await;
    let old = session.connect().await;
    let new = session.connect().await;
    let mut client = moving(old.0, 0, None);
    let mut server = moving(old.1, 0, Some(new.1));
    server.write_all(b"lost").await.unwrap();

    assert_eq!(
        client.read_u8().await.unwrap_err().kind(),
        ErrorKind::ConnectionReset
    );
}
