//! The links that the agents would measure after direct links are cut.

use std::collections::BTreeSet;
use std::sync::Arc;

use super::FailoverInputsByCluster;
use crate::cluster::Cluster;
use crate::connectivity::Path;
use crate::ids::{ClusterId, UnixMillis};
use crate::link::{Link, Percentiles};
use crate::recovery::Recovery;
use crate::round_trip::RoundTrip;
use crate::shared_map::SharedMap;

type Clusters = SharedMap<ClusterId, Cluster>;

/// The pairs of clusters whose direct link is cut, each in both directions.
#[derive(Debug, Default)]
pub(super) struct Cuts<'a>(BTreeSet<(&'a ClusterId, &'a ClusterId)>);

impl<'a> Cuts<'a> {
    pub(super) fn add(&mut self, from: &'a ClusterId, to: &'a ClusterId) {
        self.0.extend([(from, to), (to, from)]);
    }

    /// Changes each link whose path uses a cut one, also as a leg to or from its relay.
    pub(super) fn apply(&self, clusters: &Clusters, inputs: &mut FailoverInputsByCluster) {
        let before = inputs.clone();

        for caller in clusters.values() {
            for exporter in clusters
                .values()
                .filter(|exporter| exporter.id != caller.id)
            {
                if let Some(link) = self.changed_link(caller, exporter, clusters, &before) {
                    let own = Arc::make_mut(inputs.entry(caller.id.clone()).or_default());
                    own.links.insert(exporter.id.clone(), link);
                }
            }
        }
    }

    /// `None` if the cuts do not affect the link. A link without a measurement is assumed to work.
    fn changed_link(
        &self,
        caller: &Cluster,
        exporter: &Cluster,
        clusters: &Clusters,
        inputs: &FailoverInputsByCluster,
    ) -> Option<Link> {
        let from = &caller.id;
        let to = &exporter.id;
        let measured = |from: &ClusterId, to: &ClusterId| inputs.get(from)?.links.get(to);
        let is_cut = |from: &ClusterId, to: &ClusterId| self.0.contains(&(from, to));
        let mut link = measured(from, to).cloned().unwrap_or_default();
        let mut paths = exporter.paths_from(caller, clusters);
        paths.retain(|path| link.may_use(path));

        let relays = || paths.iter().filter_map(Path::relay);
        let is_affected = match paths.first()? {
            Path::Direct | Path::Reverse => is_cut(from, to),
            Path::Relay(_) => relays().any(|relay| is_cut(from, relay) || is_cut(to, relay)),
        };
        if !is_affected || !link.is_reachable() {
            return None;
        }

        // Both ends dial the relay, and a connection never passes two relays.
        let is_direct = |leg: &Link| leg.is_reachable() && leg.relays.is_empty();
        let works = |relay: &&ClusterId| {
            [from, to]
                .into_iter()
                .all(|end| !is_cut(end, relay) && measured(end, relay).is_none_or(is_direct))
        };

        let micros = |relay: &ClusterId| {
            let leg = |end: &ClusterId| Some(measured(end, relay)?.round_trip?.p50.micros());
            Some(leg(from)?.saturating_add(leg(to)?))
        };
        let mut working: Vec<ClusterId> = relays().filter(works).cloned().collect();

        working.sort_by_key(|relay| {
            (
                link.relays.first() != Some(relay),
                micros(relay).unwrap_or(u32::MAX),
            )
        });

        match working.first() {
            None => {
                link.recovery = Recovery::Down {
                    since: UnixMillis(0),
                }
            }
            Some(relay) if link.relays.first() == Some(relay) => {}
            Some(relay) => {
                let sum = micros(relay).map(RoundTrip::from);
                link.round_trip = sum.map(|time| Percentiles {
                    p50: time,
                    p90: time,
                    p99: time,
                });
            }
        }

        Some(Link {
            relays: working,
            ..link
        })
    }
}

#[cfg(test)]
mod tests {
    use super::super::Scenario;
    use super::*;
    use crate::testing::{self, parse};
    use crate::{FederationView, Item};

    /// The link from `from` to `west` in a scenario. `shop` and `west` have no inbound address.
    fn link_after(from: &str, events: &str) -> String {
        let mut view = FederationView::default();
        for cluster in [
            testing::cluster("old"),
            testing::with_relays("east", &[]),
            testing::behind_nat("shop", &[]),
            testing::behind_nat("west", &["north", "south"]),
            testing::relay("north"),
            testing::relay("south"),
        ] {
            view.upsert(Item::Cluster(cluster));
        }

        let legs = "rtt(east,south)=12ms, rtt(west,south)=27ms, rtt(east,north)=100ms, rtt(west,north)=120ms";
        let scenario: Scenario = parse(&format!("{events}, {legs}"));
        let (_, inputs) = scenario
            .apply(&view, &FailoverInputsByCluster::new())
            .unwrap();

        match inputs
            .get(&parse(from))
            .and_then(|inputs| inputs.links.get(&parse("west")))
        {
            None => "unchanged".to_owned(),
            Some(link) if !link.is_reachable() => "down".to_owned(),
            Some(link) => {
                let relays = link.relays.iter().map(ToString::to_string);
                relays
                    .chain(link.round_trip.map(|it| it.p50.to_string()))
                    .collect::<Vec<_>>()
                    .join(", ")
            }
        }
    }

    #[test]
    fn relays_with_two_working_legs_replace_a_cut_link() {
        for (from, events, expected) in [
            ("east", "cut(west,east)", "south, north, 39 ms"),
            ("east", "cut(east,west), cut(south,west)", "north, 220 ms"),
            (
                "east",
                "cut(east,west), cut(east,south), cut(north,west)",
                "down",
            ),
            ("east", "cut(east,south)", "unchanged"),
            ("shop", "cut(shop,west)", "unchanged"),
            ("shop", "cut(shop,north)", "south"),
            ("old", "cut(old,west)", "unchanged"),
        ] {
            assert_eq!(link_after(from, events), expected, "{events} from {from}");
        }
    }
}
