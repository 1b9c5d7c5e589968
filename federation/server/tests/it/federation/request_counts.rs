//! Limits for the requests to all clusters.

use std::sync::Arc;
use std::time::{Duration, SystemTime, UNIX_EPOCH};

use federation_client::{AgentClient, AppliedRevisions, Publication, RequestCounts};
use federation_kit::drain::{self, DrainTrigger};
use federation_model::request_counts::{Counted, Counter, MAX_INTERVAL_MS};
use federation_model::{Revision, UnixMillis, testing};
use federation_testkit::eventually;
use tokio::sync::watch;

use super::agents;
use crate::harness::{Federation, LONG};

/// An agent that is connected to one server.
struct Agent {
    counts: RequestCounts,
    drain: DrainTrigger,
}

impl Agent {
    async fn start(federation: &Federation, server: usize, cluster: &str) -> Self {
        let config = agents::config(federation, server, cluster);
        let registration = testing::registration(cluster, 1);
        let publication = Publication {
            registration,
            bundle: None,
            exports: Default::default(),
        };

        let applied = AppliedRevisions::without_proxies(watch::channel(Revision(0)).1);
        let (client, _) =
            AgentClient::new(config, watch::channel(Arc::new(publication)).1, applied).unwrap();
        let counts = RequestCounts::default();
        let (drain, watcher) = drain::channel();
        let client = client.with_counts(counts.clone());
        tokio::spawn(async move { client.run(watcher).await.unwrap() });
        counts.set_needed(true);

        eventually(LONG, async || counts.is_current())
            .await
            .unwrap();
        Self { counts, drain }
    }

    fn allows(&self, limits: &[(Counter, u64, bool)]) -> bool {
        self.counts.count("demo", limits, now()) == Counted::Allowed
    }
}

fn now() -> UnixMillis {
    UnixMillis(
        SystemTime::now()
            .duration_since(UNIX_EPOCH)
            .unwrap()
            .as_millis()
            .try_into()
            .unwrap(),
    )
}

#[tokio::test(flavor = "multi_thread")]
async fn clusters_at_different_servers_use_up_the_same_limit() {
    let federation = Federation::start().await;
    let [east, west] = [
        Agent::start(&federation, 0, "east").await,
        Agent::start(&federation, 1, "west").await,
    ];
    // More than the other clusters can use up alone until the test ends.
    let limit = |name| {
        (
            Counter::new(name, "", MAX_INTERVAL_MS, now()),
            100_000,
            true,
        )
    };
    assert!((0..100_000).all(|_| east.allows(&[limit("a")])) && !east.allows(&[limit("a")]));
    eventually(LONG, async || !west.allows(&[limit("a")]))
        .await
        .unwrap();
    assert!(west.allows(&[limit("b")]));

    // A new agent learns what others have counted.
    let south = Agent::start(&federation, 2, "south").await;
    eventually(LONG, async || !south.allows(&[limit("a")]))
        .await
        .unwrap();
    for agent in [east, west, south] {
        agent.drain.drain(Duration::from_secs(10)).await;
    }
    federation.stop().await;
}
