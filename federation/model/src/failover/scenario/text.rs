//! Scenarios as text.

use std::fmt;
use std::str::FromStr;

use super::{Event, Scenario};
use crate::drain::{DrainScope, InvalidDrainScope};
use crate::ids::{InvalidId, InvalidServiceId};

/// An error in the text of a scenario.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum InvalidScenario {
    /// The event is unknown or has invalid arguments.
    #[error(
        "unknown event `{0}`; use down(CLUSTER), drained(CLUSTER), drained(CLUSTER/NAMESPACE/SERVICE), drained(CLUSTER/zone=ZONE), ready(CLUSTER)=N%, ready(CLUSTER/NAMESPACE/SERVICE)=N%, rtt(CLUSTER,CLUSTER)=Nms or cut(CLUSTER,CLUSTER)"
    )]
    Event(String),
    /// A cluster id is invalid.
    #[error(transparent)]
    Cluster(#[from] InvalidId),
    /// A service is invalid.
    #[error(transparent)]
    Service(#[from] InvalidServiceId),
    /// The service or zone of a drain is invalid.
    #[error(transparent)]
    Scope(#[from] InvalidDrainScope),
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

        text.split(separator)
            .map(|event| event.trim().parse())
            .collect::<Result<_, _>>()
            .map(Self)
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
            ("drained", "") => {
                let (cluster, scope) = target.split_once('/').unwrap_or((target, "*"));
                Ok(Self::Drained(cluster.parse()?, scope.parse()?))
            }
            ("rtt", millis) => {
                let millis = millis
                    .strip_prefix('=')
                    .and_then(|text| text.strip_suffix("ms"));
                let millis = millis
                    .and_then(|text| text.parse().ok())
                    .ok_or_else(unknown)?;
                let (from, to) = target.split_once(',').ok_or_else(unknown)?;

                Ok(Self::RoundTrip(
                    from.trim().parse()?,
                    to.trim().parse()?,
                    millis,
                ))
            }
            ("cut", "") => {
                let pair = target
                    .split_once(',')
                    .filter(|(from, to)| from.trim() != to.trim());
                let (from, to) = pair.ok_or_else(unknown)?;
                Ok(Self::Cut(from.trim().parse()?, to.trim().parse()?))
            }
            ("ready", percent) => {
                let percent = percent
                    .strip_prefix('=')
                    .and_then(|text| text.strip_suffix('%'));
                let percent = percent
                    .and_then(|text| text.parse().ok())
                    .filter(|percent| *percent <= 100);

                let (cluster, service) = match target.split_once('/') {
                    Some((cluster, service)) => (cluster, Some(service.parse()?)),
                    None => (target, None),
                };

                Ok(Self::Ready(
                    cluster.parse()?,
                    service,
                    percent.ok_or_else(unknown)?,
                ))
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
                Event::Drained(cluster, DrainScope::Cluster) => {
                    write!(f, "{separator}drained({cluster})")?
                }
                Event::Drained(cluster, scope) => {
                    write!(f, "{separator}drained({cluster}/{scope})")?
                }
                Event::RoundTrip(from, to, millis) => {
                    write!(f, "{separator}rtt({from},{to})={millis}ms")?
                }
                Event::Cut(from, to) => write!(f, "{separator}cut({from},{to})")?,
                Event::Ready(cluster, None, percent) => {
                    write!(f, "{separator}ready({cluster})={percent}%")?
                }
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
        let text = "down(west), drained(south), drained(east/demo/echo), drained(east/zone=a), ready(east)=0%, ready(east/demo/echo)=40%, rtt(east,south)=180ms, cut(east,west)";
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
