//! Istio's `LocalityLoadBalancerSetting`.

use std::collections::BTreeMap;

use agent_policy::{LocalityLb, LocalityPattern, TopologyLabel, TopologyMatch};
use serde::Deserialize;

use crate::checks::short;
use crate::list::List;

#[derive(Deserialize)]
#[serde(try_from = "Fields")]
pub(super) struct LocalityLbSetting(pub(super) LocalityLb);

#[derive(Default, Deserialize)]
#[serde(default, rename_all = "camelCase", deny_unknown_fields)]
struct Fields {
    enabled: Option<bool>,
    distribute: List<Distribute, 100>,
    failover: List<Failover, 100>,
    failover_priority: List<Priority, 100>,
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct Distribute {
    from: Pattern,
    to: Shares,
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct Failover {
    from: String,
    to: String,
}

#[derive(Deserialize)]
#[serde(try_from = "String")]
struct Pattern(LocalityPattern);

impl TryFrom<String> for Pattern {
    type Error = String;

    fn try_from(text: String) -> Result<Self, String> {
        let part = |part: &&str| (*part != "*").then(|| (*part).to_owned());

        match text.split('/').collect::<Vec<_>>().as_slice() {
            parts if parts.contains(&"") => Err(format!("{:?} has an empty part", short(&text))),
            [region] => Ok(Self(LocalityPattern {
                region: part(region),
                zone: None,
            })),
            [region, zone] | [region, zone, "*"] => Ok(Self(LocalityPattern {
                region: part(region),
                zone: part(zone),
            })),
            _ => Err(format!("{:?}: subzones are not supported", short(&text))),
        }
    }
}

#[derive(Deserialize)]
#[serde(try_from = "BTreeMap<String, u32>")]
struct Shares(Vec<(LocalityPattern, u32)>);

impl TryFrom<BTreeMap<String, u32>> for Shares {
    type Error = String;

    fn try_from(shares: BTreeMap<String, u32>) -> Result<Self, String> {
        if shares.values().any(|share| *share == 0)
            || shares.values().copied().map(u64::from).sum::<u64>() != 100
        {
            return Err("requires weights from 1 to 100 whose sum is 100".to_owned());
        }

        let shares = shares
            .into_iter()
            .map(|(to, share)| Ok((Pattern::try_from(to)?.0, share)));
        shares.collect::<Result<_, String>>().map(Self)
    }
}

/// `None` for the subzone, which all endpoints share.
#[derive(Deserialize)]
#[serde(try_from = "String")]
struct Priority(Option<TopologyMatch>);

impl TryFrom<String> for Priority {
    type Error = String;

    fn try_from(text: String) -> Result<Self, String> {
        let (key, value) = text
            .split_once('=')
            .map_or((text.as_str(), None), |(key, value)| (key, Some(value)));

        let label = match key {
            "topology.istio.io/network" => TopologyLabel::Network,
            "topology.istio.io/cluster" => TopologyLabel::Cluster,
            "topology.kubernetes.io/region" => TopologyLabel::Region,
            "topology.kubernetes.io/zone" => TopologyLabel::Zone,
            "topology.istio.io/subzone" if value.is_none() => return Ok(Self(None)),
            _ => {
                return Err(format!(
                    "{:?} is not supported; use the topology labels for the network, cluster, region or zone",
                    short(&text)
                ));
            }
        };

        Ok(Self(Some((label, value.map(str::to_owned)))))
    }
}

impl TryFrom<Fields> for LocalityLbSetting {
    type Error = &'static str;

    fn try_from(fields: Fields) -> Result<Self, Self::Error> {
        let Fields {
            enabled,
            distribute: List(distribute),
            failover: List(failover),
            failover_priority: List(priority),
        } = fields;
        if !(distribute.is_empty() || (failover.is_empty() && priority.is_empty())) {
            return Err("has both distribute and failover or failoverPriority");
        }

        if failover.iter().any(|Failover { from, to }| {
            from == to || [from, to].iter().any(|it| it.contains(['/', '*']))
        }) {
            return Err("failover requires two different regions, without zones and wildcards");
        }

        Ok(Self(match enabled {
            Some(false) => LocalityLb::Disabled,
            _ if distribute.is_empty() => LocalityLb::Failover {
                priority: priority
                    .into_iter()
                    .filter_map(|Priority(label)| label)
                    .collect(),
                // The first entry of a region counts.
                regions: failover
                    .into_iter()
                    .rev()
                    .map(|Failover { from, to }| (from, to))
                    .collect(),
            },
            _ => LocalityLb::Distribute(
                distribute
                    .into_iter()
                    .map(|entry| (entry.from.0, entry.to.0))
                    .collect(),
            ),
        }))
    }
}
