//! Istio's `LoadBalancerSettings`.

use agent_policy::{Balancing, HashKey, Share, TrafficPolicy, WarmUpCurve};
use serde::Deserialize;
use serde::de::IgnoredAny;
use serde_json::Value;

use super::headers::HeaderName;
use super::locality_lb::LocalityLbSetting;
use super::values::{Line, Name, PercentValue, PositiveTime, Time};
use crate::checks::short;
use crate::list::List;

/// The default of `minimumRingSize`.
const RING_SIZE: u64 = 1_024;
/// Longest name or value of a cookie attribute, in bytes. Each route of the service has a copy.
const MAX_ATTRIBUTE: usize = 256;

/// The fields of a policy that say how an endpoint is selected.
#[derive(Default, Deserialize)]
#[serde(try_from = "Fields")]
pub(super) struct LoadBalancer(pub(super) TrafficPolicy);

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
struct WarmUp {
    duration: PositiveTime,
    minimum_percent: Option<PercentValue>,
    aggression: Option<Aggression>,
}

/// In thousandths.
#[derive(Clone, Copy, Deserialize)]
#[serde(try_from = "f64")]
struct Aggression(u32);

impl TryFrom<f64> for Aggression {
    type Error = &'static str;

    fn try_from(aggression: f64) -> Result<Self, Self::Error> {
        if aggression < 0.0 {
            return Err("is negative");
        }
        #[allow(clippy::cast_possible_truncation, reason = "the conversion saturates")]
        Ok(Self((aggression * 1_000.0).round() as u32))
    }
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
            other => Err(format!(
                "{:?} is not ROUND_ROBIN, LEAST_REQUEST, RANDOM or PASSTHROUGH",
                short(other)
            )),
        }
    }
}

#[derive(Deserialize)]
#[serde(try_from = "HashFields")]
struct ConsistentHash {
    key: HashKey,
    ring_size: Option<u64>,
}

#[derive(Default, Deserialize)]
#[serde(default, rename_all = "camelCase", deny_unknown_fields)]
struct HashFields {
    http_header_name: Option<HeaderName>,
    http_cookie: Option<Cookie>,
    use_source_ip: bool,
    http_query_parameter_name: Option<Name>,
    ring_hash: Value,
    /// Its table always has the default size.
    maglev: Option<IgnoredAny>,
    /// Deprecated.
    minimum_ring_size: Value,
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct Cookie {
    name: Name,
    path: Option<Line>,
    ttl: Option<Time>,
    attributes: Option<List<CookieAttribute, 10>>,
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct CookieAttribute {
    name: Line,
    value: Option<Line>,
}

impl TryFrom<Cookie> for HashKey {
    type Error = &'static str;

    fn try_from(
        Cookie {
            name,
            path,
            ttl,
            attributes,
        }: Cookie,
    ) -> Result<Self, Self::Error> {
        let attribute = |CookieAttribute {
                             name: Line(name),
                             value,
                         }| {
            let value = value.and_then(Line::non_empty).unwrap_or_default();
            if name.is_empty() || name.len().max(value.len()) > MAX_ATTRIBUTE {
                return Err("has a cookie attribute without a name, or with more than 256 bytes");
            }
            Ok((name, value))
        };

        Ok(Self::Cookie {
            name: name.0,
            path: path.and_then(Line::non_empty),
            ttl: ttl.map(|Time(ttl)| ttl),
            attributes: attributes
                .unwrap_or_default()
                .0
                .into_iter()
                .map(attribute)
                .collect::<Result<_, _>>()?,
        })
    }
}

impl TryFrom<HashFields> for ConsistentHash {
    type Error = &'static str;

    fn try_from(fields: HashFields) -> Result<Self, Self::Error> {
        let keys = [
            fields
                .http_header_name
                .map(|HeaderName(name)| HashKey::Header(name)),
            fields.http_cookie.map(HashKey::try_from).transpose()?,
            fields.use_source_ip.then_some(HashKey::Client),
            fields
                .http_query_parameter_name
                .map(|Name(name)| HashKey::QueryParameter(name)),
        ];

        let size = fields
            .ring_hash
            .get("minimumRingSize")
            .unwrap_or(&fields.minimum_ring_size);
        let size = size.as_u64().filter(|size| *size > 0).unwrap_or(RING_SIZE);
        let mut keys = keys.into_iter().flatten();

        match (keys.next(), keys.next()) {
            (Some(key), None) => Ok(Self {
                key,
                ring_size: fields.maglev.is_none().then_some(size),
            }),
            _ => Err(
                "requires exactly one of httpHeaderName, httpCookie, useSourceIp and httpQueryParameterName",
            ),
        }
    }
}

impl TryFrom<Fields> for LoadBalancer {
    type Error = &'static str;

    fn try_from(fields: Fields) -> Result<Self, Self::Error> {
        let (balancing, ring_size) = match (fields.simple, fields.consistent_hash) {
            (Simple(Some(_)), Some(_)) => return Err("has both simple and consistentHash"),
            (Simple(simple), None) => (simple, None),
            (Simple(None), Some(ConsistentHash { key, ring_size })) => {
                (Some(Balancing::Hash(key)), ring_size)
            }
        };

        let curve = fields.warmup.as_ref().map(|warm_up| WarmUpCurve {
            minimum: warm_up
                .minimum_percent
                .map(|PercentValue(millionths)| Share { millionths }),
            aggression_thousandths: warm_up
                .aggression
                .map(|Aggression(value)| value)
                .filter(|value| *value > 0),
        });

        let warm_up = fields
            .warmup
            .map(|warm_up| warm_up.duration)
            .or(fields.warmup_duration_secs);
        let is_zone_aware =
            fields.locality_lb_setting.is_none() && fields.zone_aware_lb_setting.is_some();
        let locality = fields.locality_lb_setting.or(fields.zone_aware_lb_setting);

        Ok(Self(TrafficPolicy {
            balancing,
            ring_size,
            warm_up: warm_up.map(|PositiveTime(time)| time),
            warm_up_curve: curve.unwrap_or_default(),
            locality: locality.map(|LocalityLbSetting(setting)| setting),
            is_zone_aware,
            ..TrafficPolicy::default()
        }))
    }
}
