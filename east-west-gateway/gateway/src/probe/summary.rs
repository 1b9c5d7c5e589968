//! Summarizes probe results for the agent, one entry for each cluster.

use std::collections::BTreeMap;
use std::time::{Duration, Instant};

use agent_api::gateway as wire;
use east_west_gateway_data_path::link::TcpCounters;
use federation_model::ClusterId;

use super::{Link, RemoteGateway};
use crate::peers::traffic::PeerTraffic;

/// Returns the nearest reachable gateway of each cluster, and one without a relay if there is any.
/// A cluster is reachable if any of its gateways is.
pub fn summary(
    links: &BTreeMap<RemoteGateway, Link>,
    traffic: &PeerTraffic,
) -> Vec<wire::ProbedCluster> {
    let links = Vec::from_iter(links);
    let by_cluster = links.chunk_by(|(one, _), (other, _)| one.cluster == other.cluster);
    by_cluster
        .filter_map(|links| of_cluster(links, traffic))
        .collect()
}

fn of_cluster(
    links: &[(&RemoteGateway, &Link)],
    traffic: &PeerTraffic,
) -> Option<wire::ProbedCluster> {
    let mut ranked = links.to_vec();
    ranked.sort_by_key(|(_, link)| {
        (
            link.is_down(),
            link.relay.is_some(),
            link.is_lossy,
            link.recent.percentile(50).unwrap_or(Duration::MAX),
        )
    });

    let (RemoteGateway { cluster, .. }, nearest) = ranked.first()?;
    let is_only_relayed = links.iter().all(|(_, link)| link.relay.is_some());
    let counted = links
        .iter()
        .filter(|(_, link)| link.relay.is_none() || is_only_relayed);

    let total = counted.map(|(_, link)| link.total()).fold(
        [0, 0],
        |[probes, lost]: [u64; 2], [more, more_lost]| {
            [probes.saturating_add(more), lost.saturating_add(more_lost)]
        },
    );

    // One failure is enough, because Envoys then only try the gateway last.
    let failing = links
        .iter()
        .filter(|(_, link)| link.is_reachable() == Some(false));
    let unreachable = failing.map(|(peer, _)| peer.address.to_string()).collect();
    let mut relays = BTreeMap::new();

    for (relay, link) in ranked
        .iter()
        .map_while(|(_, link)| Some((link.relay.as_ref()?, link)))
    {
        if !link.is_down() {
            relays.entry(relay).or_insert_with(|| wire::ProbedRelay {
                cluster: relay.to_string(),
                p50_micros: micros(link, 50),
            });
        }
    }

    let relays = relays.into_values().collect();
    Some(wire::ProbedCluster {
        unreachable,
        relays,
        ..line(cluster, nearest, total, &traffic.counters(cluster))
    })
}

/// At least 1 for a measured round trip, because 0 means that there is none.
fn micros(link: &Link, percent: usize) -> u32 {
    link.recent.percentile(percent).map_or(0, |took| {
        u32::try_from(took.as_micros()).unwrap_or(u32::MAX).max(1)
    })
}

fn line(
    cluster: &ClusterId,
    link: &Link,
    [probes, lost]: [u64; 2],
    tcp: &TcpCounters,
) -> wire::ProbedCluster {
    wire::ProbedCluster {
        cluster: cluster.to_string(),
        answers: !link.is_down(),
        p50_micros: micros(link, 50),
        p90_micros: micros(link, 90),
        p99_micros: micros(link, 99),
        min_micros: micros(link, 0),
        age_millis: link
            .recent
            .age(Instant::now())
            .map(|age| u32::try_from(age.as_millis()).unwrap_or(u32::MAX)),
        lost_percent: link.loss_percent(),
        is_lossy: link.is_lossy,
        unreachable: Vec::new(),
        relays: Vec::new(),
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
    use super::*;
    use crate::probe::link::ProbeResult;

    fn peer(cluster: &str, port: u16) -> RemoteGateway {
        RemoteGateway {
            cluster: cluster.parse().unwrap(),
            address: ([127, 0, 0, 1], port).into(),
        }
    }

    fn link(answers: &[Option<u64>]) -> Link {
        let mut link = Link::default();
        for answer in answers {
            let took = answer.map(Duration::from_millis);
            let answer = took.map(|took| ProbeResult {
                connected: Some(took),
                round_trip: took,
            });
            link.record(answer.ok_or_else(|| "refused".to_owned()), Instant::now());
        }

        link
    }

    #[test]
    fn summary_names_relays_only_if_no_other_path_works() {
        let relayed = |relay: &str, answers: &[Option<u64>]| {
            let mut link = link(answers);
            link.relay = relay.parse().ok();
            link
        };

        for (direct, expected) in [
            (&[Some(9)][..], (9_000, vec![])),
            (&[Some(9), None, None], (4_000, vec!["south"])),
        ] {
            let links = BTreeMap::from([
                (peer("west", 1), link(direct)),
                (peer("west", 2), relayed("south", &[Some(4)])),
                (peer("west", 3), relayed("north", &[None])),
            ]);

            let found = summary(&links, &PeerTraffic::default()).remove(0);
            assert_eq!(
                (
                    found.p50_micros,
                    found.relays.iter().map(|it| it.cluster.as_str()).collect()
                ),
                expected
            );
            assert_eq!(found.probes, direct.len() as u64);
        }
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

        assert_eq!(
            found,
            [
                ("south".to_owned(), false, 0),
                ("west".to_owned(), true, 7_000)
            ]
        );
    }
}
