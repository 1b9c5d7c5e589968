//! The global hosts that a cluster publishes or may serve.

use std::collections::BTreeSet;

use federation_model::capacity::NO_LOADS;
use federation_model::failover::Caller;
use federation_model::failover::HostEvidence;
use federation_model::global_host::HostGrant;
use federation_model::{Cluster, ClusterId, GlobalHost};
use serde::Serialize;

use crate::dashboard::snapshot::DashboardSnapshot;

#[derive(Debug, Serialize)]
pub(super) struct HostRow {
    host: GlobalHost,
    /// Whether the cluster can serve the host, in words.
    state: &'static str,
    /// The addresses of its ingress gateway, and the name of its load balancer.
    addresses: Vec<String>,
    grant: Option<HostGrant>,
    /// The clusters in the DNS answers of this cluster, with their shares in thousandths.
    answers: Vec<(ClusterId, u32)>,
}

pub(super) fn hosts(snapshot: &DashboardSnapshot, cluster: &Cluster) -> Vec<HostRow> {
    let inputs = snapshot.inputs(&cluster.id);
    let clusters = &snapshot.clusters;
    let now = snapshot.now;

    let caller = Caller {
        cluster: &cluster.id,
        clusters,
        inputs: &inputs,
        loads: &NO_LOADS,
        now,
    };

    let row = |host: &GlobalHost| {
        let targets = caller.rank_host(
            host,
            &HostEvidence {
                are_leases_frozen: !snapshot.raft.has_quorum(),
                ..HostEvidence::default()
            },
        );
        let own = targets.iter().find(|target| target.cluster == cluster.id)?;
        let alias = own.ingress.alias.iter().map(ToString::to_string);
        let answers = targets.iter().filter(|target| target.share > 0);

        Some(HostRow {
            host: host.clone(),
            state: own.state.as_str(),
            addresses: own
                .ingress
                .addresses
                .iter()
                .map(ToString::to_string)
                .chain(alias)
                .collect(),
            grant: own.grant,
            answers: answers
                .map(|target| (target.cluster.clone(), target.share))
                .collect(),
        })
    };

    let hosts = BTreeSet::from_iter(
        cluster
            .ingress_hosts
            .keys()
            .chain(cluster.host_grants.keys()),
    );
    hosts.into_iter().filter_map(row).collect()
}

#[cfg(test)]
mod tests {
    use federation_model::testing::parse;
    use serde_json::json;

    use super::*;
    use crate::dashboard::test_state::TestState;

    #[test]
    fn hosts_have_a_state_and_the_answers_of_the_cluster() {
        let mut clusterset = TestState::new(&["east", "west"]);
        clusterset
            .publish_host("east", "www.example.com")
            .publish_host("west", "www.example.com");

        clusterset
            .publish_host("east", "new.example.com")
            .grant_host("old.example.com", &["east"]);
        clusterset
            .grant_host("www.example.com", &["east", "west"])
            .drain("east", 0);

        let snapshot = clusterset.snapshot();
        let rows = hosts(&snapshot, snapshot.state.cluster(&parse("east")).unwrap());
        assert_eq!(
            Vec::from_iter(
                rows.iter()
                    .map(|row| json!([row.host, row.state, row.answers]))
            ),
            [
                json!(["new.example.com", "not granted", []]),
                json!(["old.example.com", "no address", []]),
                json!(["www.example.com", "drained", [["west", 1000]]]),
            ]
        );
    }
}
