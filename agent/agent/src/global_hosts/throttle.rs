//! Limits how often hosts change the registration, which is a Raft write that reaches all clusters.

use std::sync::Arc;
use std::time::Duration;

use federation_kit::channel::send_if_changed;
use federation_kit::drain::DrainWatcher;
use federation_model::global_host::IngressHosts;
use tokio::sync::watch;
use tokio::time::{Instant, sleep, sleep_until};

/// Minimum time between two complete updates.
const INTERVAL: Duration = Duration::from_secs(5);
/// Minimum time between any two updates.
const PAUSE: Duration = Duration::from_millis(250);

/// Copies `local` to `published` until the drain. Only failures pass between complete updates, so a
/// host changes at most twice in each interval, and does not delay the failure of another one.
pub(super) async fn run(
    mut local: watch::Receiver<Arc<IngressHosts>>,
    published: watch::Sender<Arc<IngressHosts>>,
    drain: DrainWatcher,
) {
    let copy = async {
        let mut complete_at = Instant::now();
        loop {
            let hosts = Arc::clone(&local.borrow_and_update());
            let last = Arc::clone(&published.borrow());
            let is_complete = complete_at <= Instant::now();

            let next = if is_complete {
                Arc::clone(&hosts)
            } else {
                with_failures(&last, &hosts).into()
            };
            if send_if_changed(&published, next) {
                if is_complete {
                    complete_at = Instant::now() + INTERVAL;
                }
                sleep(PAUSE).await;
                continue;
            }

            tokio::select! {
                Ok(()) = local.changed() => {}
                () = sleep_until(complete_at), if hosts != last => {}
                else => return,
            }
        }
    };

    tokio::select! {
        () = copy => {}
        () = drain.wait() => {}
    }
}

fn with_failures(published: &IngressHosts, local: &IngressHosts) -> IngressHosts {
    let mut next = published.clone();
    for (host, ingress) in &mut next {
        ingress.is_ready &= local.get(host).is_some_and(|it| it.is_ready);
    }
    next
}

#[cfg(test)]
mod tests {
    use federation_kit::drain;
    use federation_model::global_host::IngressHost;
    use federation_model::testing::parse;

    use super::*;

    fn hosts(flapping: bool, other: bool) -> Arc<IngressHosts> {
        let host = |(name, is_ready)| {
            (
                parse(name),
                IngressHost {
                    is_ready,
                    ..IngressHost::default()
                },
            )
        };

        Arc::new(
            [("a.example.com", flapping), ("b.example.com", other)]
                .map(host)
                .into(),
        )
    }

    #[tokio::test(start_paused = true)]
    async fn flapping_host_is_held_back_and_delays_no_failure() {
        let (local, local_seen) = watch::channel(hosts(true, true));
        let (published, published_seen) = watch::channel(hosts(true, true));
        let (trigger, watcher) = drain::channel();
        let task = tokio::spawn(run(local_seen, published, watcher));

        for (next, wait, expected) in [
            (hosts(false, true), PAUSE * 2, hosts(false, true)),
            (hosts(true, true), PAUSE * 2, hosts(false, true)),
            (hosts(true, false), PAUSE * 2, hosts(false, false)),
            (hosts(true, false), INTERVAL, hosts(true, false)),
        ] {
            local.send_replace(next);
            sleep(wait).await;
            assert_eq!(*published_seen.borrow(), expected);
        }

        drop(trigger);
        task.await.unwrap();
    }
}
