//! What-if scenarios: change a copy of the catalog as if something had happened.

mod cuts;

use std::collections::BTreeMap;
use std::fmt;
use std::str::FromStr;
use std::sync::Arc;

use self::cuts::Cuts;
use crate::drain::Traffic;
use crate::failover_inputs::FailoverInputs;
use crate::ids::{ClusterId, InvalidId, InvalidServiceId, ServiceId};
use crate::link::Percentiles;
use crate::round_trip::RoundTrip;
use crate::view::FederationView;

/// Simultaneous events, as text: `down(west), drained(south), ready(east/demo/echo)=40%, rtt(east,south)=180ms, cut(east,west)`.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Scenario(Vec<Event>);

/// A simulated event.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Event {
    /// No endpoint of the cluster is ready.
    Down(ClusterId),
    /// The cluster is drained.
    Drained(ClusterId),
    /// This percentage of endpoints is ready: of one service, or of all services that the cluster exports.
    Ready(ClusterId, Option<ServiceId>, u8),
    /// The round trip between two clusters takes this many milliseconds, in both directions.
    RoundTrip(ClusterId, ClusterId, u32),
    /// The direct link between two clusters is cut, in both directions.
    Cut(ClusterId, ClusterId),
}

/// The failover inputs of each cluster.
pub type FailoverInputsByCluster = BTreeMap<ClusterId, Arc<FailoverInputs>>;

/// An error in the text of a scenario.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum InvalidScenario {
    /// The event is unknown or has invalid arguments.
    #[error(
        "unknown event `{0}`; use down(CLUSTER), drained(CLUSTER), ready(CLUSTER)=N%, ready(CLUSTER/NAMESPACE/SERVICE)=N%, rtt(CLUSTER,CLUSTER)=Nms or cut(CLUSTER,CLUSTER)"
    )]
    Event(String),
    /// A cluster id is invalid.
    #[error(transparent)]
    Cluster(#[from] InvalidId),
    /// A service is invalid.
    #[error(transparent)]
    Service(#[from] InvalidServiceId),
}

/// The scenario refers to something that does not exist.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum UnknownTarget {
    /// The cluster does not exist.
    #[error("no cluster named {0} has joined")]
    Cluster(ClusterId),
    /// The cluster does not export the service.
    #[error("{0} does not export {1}")]
    Export(ClusterId, ServiceId),
}

impl Scenario {
    /// Returns a changed copy of the catalog and the inputs.
    pub fn apply(
        &self,
        view: &FederationView,
        inputs: &FailoverInputsByCluster,
    ) -> Result<(FederationView, FailoverInputsByCluster), UnknownTarget> {
        let (mut after, mut inputs) = (view.clone(), inputs.clone());
        let known = |id: &ClusterId| view.clusters.get(id).ok_or_else(|| UnknownTarget::Cluster(id.clone()));
        let mut cuts = Cuts::default();
        for event in &self.0 {
            match event {
                Event::Down(cluster) => set_ready(&mut after, cluster, None, 0)?,
                Event::Ready(cluster, service, percent) => {
                    set_ready(&mut after, cluster, service.as_ref(), *percent)?;
                }
                Event::Drained(id) => {
                    let cluster =
                        after.clusters.get_mut(id).ok_or_else(|| UnknownTarget::Cluster(id.clone()))?;
                    cluster.traffic = Traffic::NONE;
                }
                Event::RoundTrip(from, to, millis) => {
                    known(from).and_then(|_| known(to))?;
                    set_round_trip(&mut inputs, from, to, *millis);
                    set_round_trip(&mut inputs, to, from, *millis);
                }
                Event::Cut(from, to) => cuts.add(&known(from)?.id, &known(to)?.id),
            }
        }
        // Cuts come last, because a path through a relay depends on two other links.
        cuts.apply(&after.clusters, &mut inputs);
        Ok((after, inputs))
    }
}

fn set_round_trip(inputs: &mut FailoverInputsByCluster, from: &ClusterId, to: &ClusterId, millis: u32) {
    let time = RoundTrip::from(millis.saturating_mul(1_000));
    let cluster_inputs = Arc::make_mut(inputs.entry(from.clone()).or_default());
    let link = cluster_inputs.links.entry(to.clone()).or_default();
    link.round_trip = Some(Percentiles { p50: time, p90: time, p99: time });
}

fn set_ready(
    view: &mut FederationView,
    cluster: &ClusterId,
    service: Option<&ServiceId>,
    percent: u8,
) -> Result<(), UnknownTarget> {
    if !view.clusters.contains_key(cluster) {
        return Err(UnknownTarget::Cluster(cluster.clone()));
    }
    let services = view.exports.iter().filter(|(id, exporters)| {
        service.is_none_or(|service| service == *id) && exporters.contains_key(cluster)
    });
    let services: Vec<ServiceId> = services.map(|(id, _)| id.clone()).collect();
    if let (Some(service), []) = (service, services.as_slice()) {
        return Err(UnknownTarget::Export(cluster.clone(), service.clone()));
    }
    for service in services {
        let Some(exporters) = view.exports.get_mut(&service) else { continue };
        if let Some(export) = Arc::make_mut(exporters).get_mut(cluster) {
            for locality in &mut Arc::make_mut(export).localities {
                let ready = u64::from(locality.total) * u64::from(percent) / 100;
                locality.ready = u32::try_from(ready).unwrap_or(u32::MAX);
            }
        }
    }
    Ok(())
}

impl FromStr for Scenario {
    type Err = InvalidScenario;
    fn from_str(text: &str) -> Result<Self, InvalidScenario> {
        // Split at commas outside of parentheses.
        let mut inside = false;
        let separator = |c: char| {
            inside = c == '(' || (inside && c != ')');
            c == ',' && !inside
        };
        text.split(separator).map(|event| event.trim().parse()).collect::<Result<_, _>>().map(Self)
    }
}

impl FromStr for Event {
    type Err = InvalidScenario;
    fn from_str(text: &str) -> Result<Self, InvalidScenario> {
        let unknown = || InvalidScenario::Event(text.to_owned());
        let (what, rest) = text.split_once('(').ok_or_else(unknown)?;
        let (target, rest) = rest.split_once(')').ok_or_else(unknown)?;
        match (what, rest) {
            ("down", "") => Ok(Self::Down(target.parse()?)),
            ("drained", "") => Ok(Self::Drained(target.parse()?)),
            ("rtt", millis) => {
                let millis = millis.strip_prefix('=').and_then(|text| text.strip_suffix("ms"));
                let millis = millis.and_then(|text| text.parse().ok()).ok_or_else(unknown)?;
                let (from, to) = target.split_once(',').ok_or_else(unknown)?;
                Ok(Self::RoundTrip(from.trim().parse()?, to.trim().parse()?, millis))
            }
            ("cut", "") => {
                let pair = target.split_once(',').filter(|(from, to)| from.trim() != to.trim());
                let (from, to) = pair.ok_or_else(unknown)?;
                Ok(Self::Cut(from.trim().parse()?, to.trim().parse()?))
            }
            ("ready", percent) => {
                let percent = percent.strip_prefix('=').and_then(|text| text.strip_suffix('%'));
                let percent = percent.and_then(|text| text.parse().ok()).filter(|percent| *percent <= 100);
                let (cluster, service) = match target.split_once('/') {
                    Some((cluster, service)) => (cluster, Some(service.parse()?)),
                    None => (target, None),
                };
                Ok(Self::Ready(cluster.parse()?, service, percent.ok_or_else(unknown)?))
            }
            _ => Err(unknown()),
        }
    }
}

impl fmt::Display for Scenario {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        for (at, event) in self.0.iter().enumerate() {
            let separator = if at == 0 { "" } else { ", " };
            match event {
                Event::Down(cluster) => write!(f, "{separator}down({cluster})")?,
                Event::Drained(cluster) => write!(f, "{separator}drained({cluster})")?,
                Event::RoundTrip(from, to, millis) => write!(f, "{separator}rtt({from},{to})={millis}ms")?,
                Event::Cut(from, to) => write!(f, "{separator}cut({from},{to})")?,
                Event::Ready(cluster, None, percent) => write!(f, "{separator}ready({cluster})={percent}%")?,
                Event::Ready(cluster, Some(service), percent) => {
                    write!(f, "{separator}ready({cluster}/{service})={percent}%")?;
                }
            }
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn scenario_survives_formatting_and_parsing() {
        let text = "down(west), drained(south), ready(east)=0%, ready(east/demo/echo)=40%, rtt(east,south)=180ms, cut(east,west)";
        assert_eq!(text.parse::<Scenario>().unwrap().to_string(), text);
        for wrong in [
            "",
            "down",
            "down()",
            "down(West)",
            "up(west)",
            "ready(east)",
            "ready(east)=101%",
            "ready(east/demo)=4%",
            "down(a)x",
            "rtt(a)=4ms",
            "rtt(a,b)=4s",
            "cut(a)",
            "cut(a, a)",
        ] {
            assert!(wrong.parse::<Scenario>().is_err(), "{wrong}");
        }
    }
}
