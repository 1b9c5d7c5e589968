//! Acknowledged changes remain when servers are killed, suspended and partitioned at random while
//! clusters publish and watch. `make torture` runs this for longer.

use multi_cluster_e2e_torture::federation::FederationSpec;
use multi_cluster_e2e_torture::outcome::{Options, run};

/// With this seed, the faults are: one server killed, all servers killed, clients disconnected from
/// one server.
const SEED: u64 = 1;

#[tokio::test(flavor = "multi_thread")]
async fn acknowledged_changes_survive_random_server_faults() -> anyhow::Result<()> {
    let options = Options {
        rounds: 3,
        seed: SEED,
        federation: FederationSpec::default(),
    };

    let (outcome, _) = run(&options, |line| println!("{line}")).await?;
    assert_eq!(outcome.violations, Vec::<String>::new());

    let counts = outcome.counts;
    assert_eq!(
        counts.proposed, counts.acknowledged,
        "a write was not acknowledged"
    );
    assert!(
        counts.acknowledged > 0 && counts.points > counts.acknowledged,
        "too few events: {counts:?}"
    );

    Ok(())
}
