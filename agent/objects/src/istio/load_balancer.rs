//! Istio's `LoadBalancerSettings`.

use std::time::Duration;

use agent_policy::{Balancing, HashKey, LocalityLb};
use serde::Deserialize;
use serde::de::IgnoredAny;

use super::headers::HeaderName;
use super::locality_lb::LocalityLbSetting;
use super::values::{Line, Name, PositiveTime, Time, Unsupported};
use crate::checks::short;

/// How an endpoint is selected.
#[derive(Default, Deserialize)]
#[serde(try_from = "Fields")]
pub(super) struct LoadBalancer {
    pub(super) balancing: Option<Balancing>,
    pub(super) warm_up: Option<Duration>,
    pub(super) locality: Option<LocalityLb>,
}

#[derive(Default, Deserialize)]
#[serde(default, rename_all = "camelCase", deny_unknown_fields)]
struct Fields {
    simple: Simple,
    consistent_hash: Option<ConsistentHash>,
    locality_lb_setting: Option<LocalityLbSetting>,
    zone_aware_lb_setting: Option<LocalityLbSetting>,
    /// Deprecated.
    warmup_duration_secs: Option<PositiveTime>,
    warmup: Option<WarmUp>,
}

#[derive(Deserialize)]
#[serde(rename_all = "camelCase", deny_unknown_fields)]
#[expect(dead_code, reason = "unsupported fields are checked while they are read")]
struct WarmUp {
    duration: PositiveTime,
    #[serde(default)]
    minimum_percent: Unsupported,
    #[serde(default)]
    aggression: Unsupported,
}

#[derive(Default, Deserialize)]
#[serde(try_from = "String")]
struct Simple(Option<Balancing>);

impl TryFrom<String> for Simple {
    type Error = String;

    fn try_from(name: String) -> Result<Self, String> {
        match name.as_str() {
            "UNSPECIFIED" => Ok(Self(None)),
            "ROUND_ROBIN" => Ok(Self(Some(Balancing::RoundRobin))),
            "LEAST_REQUEST" | "LEAST_CONN" => Ok(Self(Some(Balancing::LeastRequest))),
            "RANDOM" => Ok(Self(Some(Balancing::Random))),
            "PASSTHROUGH" => Ok(Self(Some(Balancing::Passthrough))),
            other => {
                Err(format!("{:?} is not ROUND_ROBIN, LEAST_REQUEST, RANDOM or PASSTHROUGH", short(other)))
            }
        }
    }
}

#[derive(Deserialize)]
#[serde(try_from = "HashFields")]
struct ConsistentHash(HashKey);

#[derive(Default, Deserialize)]
#[serde(default, rename_all = "camelCase", deny_unknown_fields)]
struct HashFields {
    http_header_name: Option<HeaderName>,
    http_cookie: Option<Cookie>,
    use_source_ip: bool,
    http_query_parameter_name: Option<Name>,
    /// The algorithm is always Maglev, with its default size.
    ring_hash: IgnoredAny,
    maglev: IgnoredAny,
    /// Deprecated.
    minimum_ring_size: IgnoredAny,
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
#[expect(dead_code, reason = "unsupported fields are checked while they are read")]
struct Cookie {
    name: Name,
    path: Option<Line>,
    ttl: Option<Time>,
    #[serde(default)]
    attributes: Unsupported,
}

impl TryFrom<HashFields> for ConsistentHash {
    type Error = &'static str;

    fn try_from(fields: HashFields) -> Result<Self, Self::Error> {
        let keys = [
            fields.http_header_name.map(|HeaderName(name)| HashKey::Header(name)),
            fields.http_cookie.map(|Cookie { name, path, ttl, .. }| HashKey::Cookie {
                name: name.0,
                path: path.and_then(Line::non_empty),
                ttl: ttl.map(|Time(ttl)| ttl),
            }),
            fields.use_source_ip.then_some(HashKey::Client),
            fields.http_query_parameter_name.map(|Name(name)| HashKey::QueryParameter(name)),
        ];
        let mut keys = keys.into_iter().flatten();
        match (keys.next(), keys.next()) {
            (Some(key), None) => Ok(Self(key)),
            _ => Err(
                "requires exactly one of httpHeaderName, httpCookie, useSourceIp and httpQueryParameterName",
            ),
        }
    }
}

impl TryFrom<Fields> for LoadBalancer {
    type Error = &'static str;

    fn try_from(fields: Fields) -> Result<Self, Self::Error> {
        let balancing = match (fields.simple, fields.consistent_hash) {
            (Simple(Some(_)), Some(_)) => return Err("has both simple and consistentHash"),
            (Simple(simple), None) => simple,
            (Simple(None), Some(ConsistentHash(key))) => Some(Balancing::Hash(key)),
        };
        let warm_up = fields.warmup.map(|warm_up| warm_up.duration).or(fields.warmup_duration_secs);
        let locality = fields
            .locality_lb_setting
            .or(fields.zone_aware_lb_setting)
            .map(|LocalityLbSetting(setting)| setting);
        Ok(Self { balancing, locality, warm_up: warm_up.map(|PositiveTime(time)| time) })
    }
}
