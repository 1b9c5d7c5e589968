//! Summarizes probe results for the agent, one entry for each cluster.

use std::collections::BTreeMap;
use std::time::Duration;

use agent_api::gateway as wire;
use east_west_gateway_data_path::link::TcpCounters;
use federation_model::ClusterId;

use super::{Link, RemoteGateway};
use crate::peers::traffic::PeerTraffic;

/// Returns the nearest reachable gateway of each cluster. A cluster is reachable if any of its gateways is.
pub fn summary(links: &BTreeMap<RemoteGateway, Link>, traffic: &PeerTraffic) -> Vec<wire::ProbedCluster> {
    let mut nearest: BTreeMap<&ClusterId, &Link> = BTreeMap::new();
    let rank = |link: &Link| (link.is_down(), link.round_trip_percentile(50).unwrap_or(Duration::MAX));
    for (peer, link) in links {
        match nearest.get(&peer.cluster) {
            Some(known) if rank(known) <= rank(link) => {}
            _ => drop(nearest.insert(&peer.cluster, link)),
        }
    }
    let total = |cluster: &ClusterId| {
        let of_cluster = links.iter().filter(|(peer, _)| peer.cluster == *cluster);
        of_cluster.map(|(_, link)| link.total()).fold(
            [0, 0],
            |[probes, lost]: [u64; 2], [more, more_lost]| {
                [probes.saturating_add(more), lost.saturating_add(more_lost)]
            },
        )
    };
    let entry = |(cluster, link): (&ClusterId, &Link)| {
        // One failure is enough, because Envoys then only try the gateway last.
        let down = links
            .iter()
            .filter(|(peer, link)| peer.cluster == *cluster && link.is_reachable() == Some(false));
        let unreachable = down.map(|(peer, _)| peer.address.to_string()).collect();
        wire::ProbedCluster { unreachable, ..line(cluster, link, total(cluster), &traffic.counters(cluster)) }
    };
    nearest.into_iter().map(entry).collect()
}

fn line(
    cluster: &ClusterId,
    link: &Link,
    [probes, lost]: [u64; 2],
    tcp: &TcpCounters,
) -> wire::ProbedCluster {
    // At least 1 for a measured value, because 0 means that there is none.
    let micros = |percent| {
        let took = link
            .round_trip_percentile(percent)
            .map(|took| u32::try_from(took.as_micros()).unwrap_or(u32::MAX));
        took.map_or(0, |micros| micros.max(1))
    };
    wire::ProbedCluster {
        cluster: cluster.to_string(),
        answers: !link.is_down(),
        p50_micros: micros(50),
        p90_micros: micros(90),
        p99_micros: micros(99),
        lost_percent: link.loss_percent(),
        unreachable: Vec::new(),
        probes,
        lost,
        sent_bytes: tcp.sent_bytes.get(),
        received_bytes: tcp.received_bytes.get(),
        sent_segments: tcp.sent_segments.get(),
        retransmitted_segments: tcp.retransmitted_segments.get(),
    }
}

#[cfg(test)]
mod tests {
    use std::time::Instant;

    use super::*;
    use crate::probe::link::ProbeResult;

    fn peer(cluster: &str, port: u16) -> RemoteGateway {
        RemoteGateway { cluster: cluster.parse().unwrap(), address: ([127, 0, 0, 1], port).into() }
    }

    fn link(answers: &[Option<u64>]) -> Link {
        let mut link = Link::default();
        for answer in answers {
            let took = answer.map(Duration::from_millis);
            let answer = took.map(|took| ProbeResult { connected: took, round_trip: took });
            link.record(answer.ok_or_else(|| "refused".to_owned()), Instant::now());
        }
        link
    }

    #[test]
    fn summary_uses_nearest_reachable_gateway() {
        let links = BTreeMap::from([
            (peer("west", 1), link(&[Some(1), None, None])),
            (peer("west", 2), link(&[Some(9)])),
            (peer("west", 3), link(&[Some(7)])),
            (peer("south", 1), link(&[None, None])),
        ]);
        let found: Vec<_> = summary(&links, &PeerTraffic::default())
            .into_iter()
            .map(|line| (line.cluster, line.answers, line.p50_micros))
            .collect();
        assert_eq!(found, [("south".to_owned(), false, 0), ("west".to_owned(), true, 7_000)]);
    }
}
