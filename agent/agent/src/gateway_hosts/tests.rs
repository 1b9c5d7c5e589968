use std::io;
use std::sync::{Barrier, Mutex};

use federation_model::Cluster;
use federation_model::testing::{self, parse};
use tokio::sync::Semaphore;

use super::*;

fn view(hosts: &[&str]) -> FederationView {
    let named_gateways = hosts
        .iter()
        .map(|host| NamedGateway::new(parse(host), parse("443")))
        .collect();

    let mut view = FederationView::default();
    view.clusters.insert(
        parse("west"),
        Cluster {
            named_gateways,
            ..testing::cluster("west")
        },
    );
    view
}

#[tokio::test(start_paused = true)]
async fn lookups_follow_changes_and_skip_failures() {
    let results =
        Mutex::new([Some("192.0.2.1"), None, Some("0.0.0.0"), Some("192.0.2.2")].into_iter());
    let lookup: Lookup = Arc::new(move |_| {
        let address = results
            .lock()
            .unwrap()
            .next()
            .flatten()
            .ok_or(io::ErrorKind::TimedOut)?;
        Ok(vec![parse(address)])
    });

    let mut answers = lookup::repeat(parse("lb.example"), lookup, Arc::new(Semaphore::new(1)));
    for expected in ["192.0.2.1", "192.0.2.2"] {
        assert_eq!(answers.next().await, Some([parse(expected)].into()));
    }
}

#[tokio::test]
async fn slow_name_delays_no_other_and_answers_survive_a_restart() {
    let directory = tempfile::tempdir().unwrap();
    let file = directory.path().join("hosts.json");
    let never = Barrier::new(2);
    let lookup: Lookup = Arc::new(move |host| {
        if host == "hung.example" {
            never.wait();
        }
        Ok(vec![parse("192.0.2.1")])
    });
    let (mut hosts, resolver) = GatewayHosts::load(file.clone());
    let (trigger, drain) = federation_kit::drain::channel();
    let task = tokio::spawn(resolver.run_with(lookup, drain));
    let view = Arc::new(view(&["hung.example", "lb.example"]));
    hosts.follow(&[], &view);
    hosts.changed().await.unwrap();
    trigger.drain(Duration::from_secs(60)).await;
    task.await.unwrap();

    let (restarted, _) = GatewayHosts::load(file);
    let resolved = resolve_view(&view, &restarted.answers(), &FailoverContext::default());
    assert_eq!(
        resolved.clusters.values().next().unwrap().gateways,
        [testing::gateway("192.0.2.1:443")]
    );
}
