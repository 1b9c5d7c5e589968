//! For random resources, no deletion, typing error, failover or restart lets a client reach what it
//! could not reach before. No generated event removes a limit itself.
//!
//! Reading order: [`scenario`] (the resources and the events) → [`agent`] (the pure decisions).

mod agent;
mod scenario;

use proptest::collection::vec;
use proptest::prelude::*;

use self::agent::Agent;
use self::scenario::{Cluster, Event, events, setups};

proptest! {
    #![proptest_config(ProptestConfig::with_cases(400))]

    #[test]
    fn no_event_lets_a_client_reach_more(setup in setups(), events in vec(events(), 1..6)) {
        let mut cluster = Cluster::new(&setup);
        let mut agent = Agent::new();
        let at_start = agent.reconcile(&mut cluster);
        prop_assert_eq!(&at_start, &setup.allowed());

        for event in events {
            cluster.begin(event);
            match event {
                Event::Restart => agent = agent.restarted(),
                Event::RestartWithoutPolicies => agent = agent.restarted().without_valid_policies(),
                _ => {}
            }
            let meanwhile = agent.reconcile(&mut cluster);

            cluster.finish(&setup);
            let after = agent.reconcile(&mut cluster);

            for reached in [meanwhile, after] {
                let gained: Vec<_> = reached.difference(&at_start).collect();
                prop_assert!(gained.is_empty(), "after {event:?}: {gained:?}");
            }
        }
    }
}
