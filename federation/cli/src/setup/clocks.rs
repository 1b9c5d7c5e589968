//! Compares the clocks of a cluster's nodes with the clock of this machine. Each kubelet writes its
//! own time into its Lease, every 10 seconds.

use std::collections::BTreeMap;
use std::time::SystemTime;

use federation_model::UnixMillis;
use federation_model::clock_step::is_same_time;
use serde::Deserialize;
use time::OffsetDateTime;
use time::format_description::well_known::Rfc3339;

use super::problem;
use crate::failure::Failure;
use crate::kubectl::Cluster;
use crate::kubernetes::Object;
use crate::output::format_age;

/// The average age of a Lease, in milliseconds.
const LEASE_AGE_MS: u64 = 5_000;

/// The milliseconds by which the clock of each node is ahead of this machine's clock.
pub(crate) type ClockOffsets = BTreeMap<String, i64>;

#[derive(Default, Deserialize)]
#[serde(default, rename_all = "camelCase")]
struct LeaseSpec {
    renew_time: String,
}

/// Empty if the operator may not read the Leases. That of a stopped node is old at any time.
pub(super) async fn read(cluster: &Cluster) -> ClockOffsets {
    let leases = cluster
        .list::<Object<LeaseSpec>>(&["--namespace=kube-node-lease", "leases"])
        .await;
    let now = UnixMillis::of(SystemTime::now());

    let offset = |lease: Object<LeaseSpec>| {
        let renewed = OffsetDateTime::parse(&lease.spec.renew_time, &Rfc3339).ok()?;
        let time = UnixMillis::of(renewed).plus(LEASE_AGE_MS);
        Some((lease.metadata.name, time.offset_from(now)))
    };
    leases.into_iter().flatten().filter_map(offset).collect()
}

/// Names the node whose clock differs most, if it differs by more than a minute.
pub(super) fn warning(cluster: &str, offsets: &ClockOffsets) -> Option<Failure> {
    let (node, &offset_ms) = offsets.iter().max_by_key(|(_, it)| it.unsigned_abs())?;
    if is_same_time(offset_ms, 0) {
        return None;
    }

    let span = format_age(offset_ms.unsigned_abs());
    let side = if offset_ms < 0 { "behind" } else { "ahead of" };
    Some(problem(
        format!(
            "the clock of the node {node} in {cluster} is {span} {side} the clock of this machine"
        ),
        "synchronize both clocks, for example with NTP, or certificates can be rejected",
    ))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn warning_names_the_node_whose_clock_differs_most() {
        let mut offsets = ClockOffsets::from([("a".to_owned(), 9_000), ("b".to_owned(), -59_000)]);
        assert!(warning("east", &offsets).is_none());

        offsets.insert("c".to_owned(), -600_000);
        let failure = warning("east", &offsets).unwrap();
        assert!(
            failure.cause().contains("node c in east is 10 min behind"),
            "{}",
            failure.cause()
        );
    }
}
