//! What spill-over needs from a gateway: it follows weights, keeps open connections, and reports
//! the demand exactly.

use agent_data_plane::Target;
use federation_testkit::eventually;
use tokio::net::TcpStream;

use crate::backends;
use crate::fixture::{DEADLINE, TestPki, local, outbound, port, through_gateway};
use crate::relays::is_echoed;
use crate::sessions::{Running, start, west};
use federation_testkit::addresses::unused_address;

/// The reported connections to east, to west and to no cluster.
fn reported(running: &Running) -> [u32; 3] {
    let reports = running.agent.traffic.borrow();
    [Some("east"), Some("west"), None].map(|expected| {
        let imports = reports.iter().flat_map(|report| &report.imports);
        let matching =
            imports.filter(|((_, cluster), _)| cluster.as_ref().map(|id| id.as_str()) == expected);
        matching.map(|(_, stats)| stats.connections).sum()
    })
}

#[tokio::test]
async fn gateway_follows_new_weights_closes_nothing_and_reports_each_connection_once() {
    let pki = TestPki::new();
    let backend = backends::echo().await;
    let vip = unused_address();
    let west = west(&pki, &backend, |settings| settings).await;
    let near = |weight| Target {
        weight,
        ..local(backend.address)
    };

    let far = |weight| Target {
        weight,
        ..through_gateway(
            west.gateway.addresses.ingress,
            "west",
            &port("demo/echo", 80),
        )
    };

    let refusing = local(backends::echo_at("127.0.0.3").await.stop().await);
    let mut config = pki.config("east");
    let east = start(&pki, &config, |settings| settings).await;
    let mut open = Vec::new();

    // The groups, and the totals after ten more connections.
    let steps = [
        (vec![vec![near(1)], vec![far(1)]], [10, 0, 0]),
        (vec![vec![near(1), far(u32::MAX)]], [10, 10, 0]),
        (vec![vec![near(u32::MAX), far(1)]], [20, 10, 0]),
        (vec![vec![refusing], vec![far(1)]], [20, 20, 0]),
    ];

    for (step, (groups, expected)) in steps.into_iter().enumerate() {
        config
            .egress
            .insert(port("demo/echo", 18_080), outbound(vip, groups));
        east.agent.send_config(&step.to_string(), &config);
        east.gateway.wait_applied(&step.to_string()).await;

        for _ in 0..10 {
            open.push(TcpStream::connect((vip, 18_080)).await.unwrap());
        }

        for stream in &mut open {
            assert!(is_echoed(stream).await);
        }

        let is_reported = eventually(DEADLINE, async || reported(&east) == expected)
            .await
            .is_ok();
        assert!(is_reported, "step {step}: {:?}", reported(&east));
    }

    assert_eq!(
        reported(&west),
        [0; 3],
        "the exporter also counts the connections"
    );
}
