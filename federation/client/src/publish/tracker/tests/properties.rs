//! Random changes and failures.

use super::*;

#[derive(Debug, Clone)]
enum Event {
    /// The publication changes.
    Update(BTreeMap<String, String>),
    /// So many requests are sent and answered.
    Exchange(usize),
    /// So many requests are sent. The stream breaks before their responses arrive.
    Disconnect(usize),
    /// The agent restarts with this clock.
    Restart(u64),
}

fn events() -> impl Strategy<Value = Vec<Event>> {
    let set = proptest::collection::btree_map("[a-d]", "[12]", 0..4);
    let event = prop_oneof![
        set.prop_map(Event::Update),
        (0usize..6).prop_map(Event::Exchange),
        (0usize..6).prop_map(Event::Disconnect),
        (0u64..5_000).prop_map(Event::Restart),
    ];
    proptest::collection::vec(event, 0..24)
}

proptest! {
    /// After any sequence of failures, the servers have exactly the published exports.
    #[test]
    fn servers_converge_to_the_publication(events in events()) {
        let mut servers = FakeServers::default();
        let mut exports: BTreeMap<String, String> = BTreeMap::new();
        let to_publication = |exports: &BTreeMap<String, String>| {
            let pairs: Vec<_> = exports.iter().map(|(n, l)| (n.as_str(), l.as_str())).collect();
            publication(&pairs)
        };
        let mut fixture = Fixture::new(&[]);
        for event in events {
            match event {
                Event::Update(set) => {
                    exports = set;
                    fixture.tracker.update(to_publication(&exports));
                }
                Event::Exchange(messages) => {
                    for _ in 0..messages {
                        let Some(request) = fixture.next() else { break };
                        fixture.tracker.handle_response(servers.handle(&request)).unwrap();
                    }
                }
                Event::Disconnect(messages) => {
                    for _ in 0..messages {
                        let Some(request) = fixture.next() else { break };
                        servers.handle(&request);
                    }
                    fixture.tracker.start_stream();
                }
                Event::Restart(clock) => {
                    let (sender, status) = watch::channel(PublishStatus::default());
                    let mut tracker = Tracker::new(to_publication(&exports), "test".to_owned(), sender);
                    tracker.start_stream();
                    fixture = Fixture { tracker, status, now: clock };
                }
            }
        }
        for _ in 0..4 {
            loop {
                let generations: BTreeMap<_, _> =
                    servers.exports.iter().map(|(n, (g, _))| (service(n), Generation(*g))).collect();
                fixture.now += 1;
                let now = UnixMillis(fixture.now);
                let Some(request) = fixture.tracker.next_request(now, |id| generations.get(id).copied()) else { break };
                fixture.tracker.handle_response(servers.handle(&request.message.unwrap())).unwrap();
            }
            fixture.tracker.retry_rejected();
        }
        let on_servers: BTreeMap<_, _> = servers.exports.into_iter().map(|(n, (_, label))| (n, label)).collect();
        prop_assert_eq!(on_servers, exports);
        let committed = |state: &ItemState| matches!(state, ItemState::Committed { .. });
        prop_assert!(fixture.status.borrow().exports.values().all(committed));
        prop_assert_eq!(fixture.tracker.unanswered(), 0);
    }
}
