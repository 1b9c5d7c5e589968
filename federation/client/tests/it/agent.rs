//! The agent's client, with servers that fail, lag, or reject items.

use std::collections::BTreeMap;
use std::sync::Arc;

use federation_client::last_known_good::Store;
use federation_client::{
    AgentClient, AgentConfig, AgentHandle, AppliedRevisions, ItemState, Publication, Servers,
};
use federation_kit::drain::{self, DrainTrigger};
use federation_model::{FederationView, Item, Revision, ServiceId, UnixMillis, testing};
use federation_testkit::eventually;
use federation_trust::SharedIdentity;
use tokio::sync::watch;
use tokio::task::JoinHandle;

use crate::http_proxy::behind_proxy;
use federation_testkit::fake_federation::{
    Federation, LONG, Requests, clusterset, servers, timing,
};

fn service(name: &str) -> ServiceId {
    format!("demo/{name}").parse().unwrap()
}

fn publication(exports: &[&str]) -> Arc<Publication> {
    let export = |name: &&str| {
        (
            service(name),
            Arc::new(testing::export("east", &format!("demo/{name}"))),
        )
    };

    Arc::new(Publication {
        registration: testing::registration("east", 1),
        bundle: None,
        exports: exports.iter().map(export).collect::<BTreeMap<_, _>>(),
    })
}

/// A running client with its inputs.
struct Agent {
    handle: AgentHandle,
    publication: watch::Sender<Arc<Publication>>,
    applied: watch::Sender<Revision>,
    drain: DrainTrigger,
    task: JoinHandle<()>,
}

impl Agent {
    fn start(federation: &Federation, servers: Servers, exports: &[&str]) -> Self {
        Self::start_with(
            federation,
            servers,
            exports,
            federation.agent("east", 600),
            None,
        )
    }

    fn start_with(
        federation: &Federation,
        servers: Servers,
        exports: &[&str],
        identity: SharedIdentity,
        store: Option<Store>,
    ) -> Self {
        let (publication, publication_receiver) = watch::channel(publication(exports));
        let (applied, applied_receiver) = watch::channel(Revision(0));
        let view = store
            .as_ref()
            .and_then(|store| store.load().unwrap())
            .unwrap_or_default();

        let config = AgentConfig {
            servers,
            identity,
            bundles: federation.bundles(),
            clusterset: clusterset(),
            store,
            view,
            version: "test".to_owned(),
            failover_inputs: watch::channel(Arc::default()).1,
            timing: timing(),
        };

        let applied_revisions = AppliedRevisions::without_proxies(applied_receiver);
        let (client, handle) =
            AgentClient::new(config, publication_receiver, applied_revisions).unwrap();
        let (drain, watcher) = drain::channel();
        let task = tokio::spawn(async move { client.run(watcher).await.unwrap() });

        Self {
            handle,
            publication,
            applied,
            drain,
            task,
        }
    }

    /// Waits until an export is committed.
    async fn wait_committed(&self, name: &str) {
        wait_for(&self.handle.publish, |status| {
            matches!(
                status.exports.get(&service(name)),
                Some(ItemState::Committed { .. })
            )
        })
        .await;
    }

    async fn stop(self) {
        self.drain.drain(LONG).await;
        self.task.await.unwrap();
    }
}

/// Waits until the value of a channel meets a condition, and returns the value.
async fn wait_for<T: Clone>(receiver: &watch::Receiver<T>, condition: impl FnMut(&T) -> bool) -> T {
    let mut receiver = receiver.clone();
    let value = tokio::time::timeout(LONG, receiver.wait_for(condition))
        .await
        .unwrap()
        .unwrap();
    value.clone()
}

fn has_export(name: &str) -> impl Fn(&Arc<FederationView>) -> bool + use<> {
    let service = service(name);
    move |view| view.exports.contains_key(&service)
}

/// The messages of publish streams, without the server ids.
fn without_servers(published: &[String]) -> Vec<String> {
    published
        .iter()
        .map(|message| message[2..].to_owned())
        .collect()
}

#[tokio::test]
async fn agent_publishes_exports_and_watches_the_catalog() {
    let federation = Federation::new();
    let server = federation.start(1).await;
    let agent = Agent::start(&federation, servers(&[&server]), &["a", "b"]);
    agent.wait_committed("a").await;
    agent.wait_committed("b").await;
    wait_for(&agent.handle.view, |view| {
        has_export("a")(view) && has_export("b")(view)
    })
    .await;

    agent.publication.send_replace(publication(&["b", "c"]));
    agent.wait_committed("c").await;
    wait_for(&agent.handle.view, |view| {
        has_export("c")(view) && !has_export("a")(view)
    })
    .await;
    let published = federation.requests(|requests| requests.published.clone());
    let expected = [
        "hello",
        "offer",
        "put demo/a",
        "put demo/b",
        "sync",
        "remove demo/a",
        "put demo/c",
    ];
    assert_eq!(without_servers(&published), expected);
    agent.stop().await;
}

#[tokio::test]
async fn agent_resumes_its_streams_on_another_server() {
    let federation = Federation::new();
    let one = federation.start(1).await;
    let two = federation.start(2).await;
    let agent = Agent::start(&federation, servers(&[&one, &two]), &["a"]);
    agent.wait_committed("a").await;
    wait_for(&agent.handle.view, has_export("a")).await;

    let (first, _) = federation.requests(|requests| requests.watched[0]);
    let other = if first == 1 { 2 } else { 1 };
    drop(if first == 1 { one } else { two });
    federation.catalog.send_modify(|catalog| {
        catalog.put(Item::Bundle(testing::bundle("west.lab", 1, &[])));
    });
    wait_for(&agent.handle.view, |view| {
        !view.bundles.is_empty() && has_export("a")(view)
    })
    .await;
    let resumed = federation.requests(|requests| *requests.watched.last().unwrap());
    assert_eq!(resumed.0, other);
    assert!(resumed.1 > 0, "the watch resumes without a new snapshot");

    agent.publication.send_replace(publication(&["a", "b"]));
    agent.wait_committed("b").await;
    agent.stop().await;
}

#[tokio::test]
async fn reconnected_agent_sends_only_changed_exports() {
    let federation = Federation::new();
    let one = federation.start(1).await;
    let two = federation.start(2).await;
    let agent = Agent::start(&federation, servers(&[&one, &two]), &["a", "b"]);
    agent.wait_committed("a").await;
    agent.wait_committed("b").await;
    let is_synced = |from: usize| {
        move |requests: &Requests| {
            requests.published[from..]
                .iter()
                .any(|message| message.ends_with(" sync"))
        }
    };
    eventually(LONG, async || federation.requests(is_synced(0)))
        .await
        .unwrap();
    let connected = agent.handle.publish.borrow().server.clone().unwrap();
    let published = federation.requests(|requests| requests.published.clone());
    assert_eq!(
        without_servers(&published),
        ["hello", "offer", "put demo/a", "put demo/b", "sync"]
    );

    agent.publication.send_modify(|current| {
        let mut next = (**current).clone();
        next.exports.extend(publication(&["c"]).exports.clone());
        *current = Arc::new(next);
    });
    agent.wait_committed("c").await;
    let before = federation.requests(|requests| requests.published.len());
    drop(if connected == one.address { one } else { two });
    eventually(LONG, async || federation.requests(is_synced(before)))
        .await
        .unwrap();
    let published = federation.requests(|requests| requests.published[before..].to_vec());
    assert_eq!(without_servers(&published), ["hello", "offer", "sync"]);
    agent.stop().await;
}

#[tokio::test]
async fn agent_leaves_unresponsive_servers_and_servers_without_a_leader() {
    for stalled in [false, true] {
        let federation = Federation::new();
        let one = federation.start(1).await;
        let two = federation.start(2).await;

        let break_servers = |ids: Vec<u64>| {
            federation.configure(|behavior| {
                *(if stalled {
                    &mut behavior.stalled
                } else {
                    &mut behavior.unresponsive
                }) = ids;
            });
        };

        break_servers(vec![1, 2]);
        let agent = Agent::start(&federation, servers(&[&one, &two]), &["a"]);
        let first = eventually(LONG, async || {
            federation.requests(|requests| requests.watched.first().map(|(server, _)| *server))
        });
        let first = first.await.unwrap();
        break_servers(vec![first]);

        let healthy = if first == 1 {
            two.address.clone()
        } else {
            one.address.clone()
        };

        wait_for(&agent.handle.watch, |status| {
            status.server.as_ref() == Some(&healthy)
        })
        .await;
        agent.wait_committed("a").await;
        wait_for(&agent.handle.view, has_export("a")).await;
        agent.stop().await;
    }
}

#[tokio::test]
async fn agent_retries_a_rejected_export() {
    let federation = Federation::new();
    federation.configure(|behavior| {
        behavior
            .rejections
            .insert("demo/a".to_owned(), "too_many".to_owned());
    });

    let server = federation.start(1).await;
    let agent = Agent::start(&federation, servers(&[&server]), &["a", "b"]);
    agent.wait_committed("b").await;

    wait_for(&agent.handle.publish, |status| {
        matches!(
            status.exports.get(&service("a")),
            Some(ItemState::Refused { .. })
        )
    })
    .await;

    federation.configure(|behavior| behavior.rejections.clear());
    agent.wait_committed("a").await;
    agent.stop().await;
}

#[tokio::test]
async fn second_agent_waits_until_the_lease_is_free() {
    let federation = Federation::new();
    federation.configure(|behavior| {
        behavior
            .rejections
            .insert("hello".to_owned(), "held_by_another".to_owned());
    });

    let server = federation.start(1).await;
    let agent = Agent::start(&federation, servers(&[&server]), &["a"]);
    let is_held = |state: &ItemState| matches!(state, ItemState::Refused { reason, .. } if reason == "held_by_another");
    wait_for(&agent.handle.publish, |status| {
        is_held(&status.registration) && status.problem.is_some()
    })
    .await;

    federation.configure(|behavior| behavior.rejections.clear());
    agent.wait_committed("a").await;
    agent.stop().await;
}

#[tokio::test]
async fn agent_restarts_with_the_last_known_good_view() {
    let directory = tempfile::tempdir().unwrap();
    let path = directory.path().join("view");
    let store = || Store::new(&path, clusterset(), "east".parse().unwrap());
    let federation = Federation::new();
    let server = federation.start(1).await;
    let list = servers(&[&server]);
    let identity = federation.agent("east", 600);
    let agent = Agent::start_with(
        &federation,
        list.clone(),
        &["a"],
        identity.clone(),
        Some(store()),
    );
    agent.wait_committed("a").await;
    let view = wait_for(&agent.handle.view, has_export("a")).await;
    agent.stop().await;
    drop(server);

    let saved = store().load().unwrap().unwrap();
    assert_eq!(saved.exports, view.exports);
    let agent = Agent::start_with(&federation, list, &["a"], identity, Some(store()));
    assert!(
        has_export("a")(&agent.handle.view.borrow()),
        "available before any server responds"
    );
    let status = wait_for(&agent.handle.watch, |status| status.problem.is_some()).await;
    assert!(!status.is_connected());
    assert!(has_export("a")(&agent.handle.view.borrow()));
    agent.stop().await;
}

#[tokio::test]
async fn agent_reports_the_applied_revision_and_renews_its_lease() {
    let federation = Federation::new();
    let server = federation.start(1).await;
    let agent = Agent::start(&federation, servers(&[&server]), &["a"]);
    let view = wait_for(&agent.handle.view, has_export("a")).await;
    agent.applied.send_replace(view.revision);

    eventually(LONG, async || {
        federation.requests(|requests| {
            requests
                .reported
                .iter()
                .any(|(_, applied)| *applied >= view.revision.0)
        })
    })
    .await
    .unwrap();

    wait_for(&agent.handle.lease, |lease| {
        lease.until == Some(UnixMillis(12_345))
    })
    .await;
    agent.stop().await;
}

#[tokio::test]
async fn agent_renews_its_certificate_with_a_new_key() {
    let federation = Federation::new();
    let server = federation.start(1).await;
    let identity = federation.agent("east", 10);
    let before = identity.get().unwrap();

    let agent = Agent::start_with(
        &federation,
        servers(&[&server]),
        &[],
        identity.clone(),
        None,
    );

    wait_for(&agent.handle.renewed, Option::is_some).await;
    let after = identity.get().unwrap();
    assert_eq!(after.id(), before.id());
    assert_ne!(after.key().public_hash(), before.key().public_hash());
    assert!(after.not_after() > before.not_after());
    assert_eq!(
        federation.requests(|requests| requests.renewed[0].1.clone()),
        *before.id()
    );

    agent.stop().await;
}

#[tokio::test]
async fn agent_publishes_watches_reports_and_renews_through_a_proxy() {
    let federation = Federation::new();
    let server = federation.start(1).await;
    let (servers, _proxy) = behind_proxy(&server.address).await;

    let agent = Agent::start_with(
        &federation,
        servers,
        &["a"],
        federation.agent("east", 10),
        None,
    );

    agent.wait_committed("a").await;
    wait_for(&agent.handle.view, has_export("a")).await;
    wait_for(&agent.handle.lease, |lease| lease.until.is_some()).await;
    wait_for(&agent.handle.renewed, Option::is_some).await;
    agent.stop().await;
}

#[tokio::test]
async fn agent_renews_its_lease_on_a_second_stream_before_the_first_times_out() {
    let federation = Federation::new();
    federation.configure(|behavior| behavior.stalled_report_streams = 1);
    let server = federation.start(1).await;
    let agent = Agent::start(&federation, servers(&[&server]), &[]);
    wait_for(&agent.handle.lease, |lease| lease.until.is_some()).await;
    agent.stop().await;
}
