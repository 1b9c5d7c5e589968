//! `FailoverPolicy` of `isthmus.dev/v1alpha1`: how the traffic of a service is shared among
//! clusters.
//!
//! A policy applies to the services of its namespace, or to those that it names. Policies in
//! [`GLOBAL_NAMESPACE`] apply to all services.

use std::collections::{BTreeMap, BTreeSet};

use federation_model::policy::{FailoverPolicy, MAX_NAMED, MAX_WEIGHT, Order, Scope};
use federation_model::recovery::RampUp;
use federation_model::{ClusterId, Region, ServiceId, ServiceName};
use serde::{Deserialize, Serialize};

use crate::{Document, FieldPath, Finding, Kind, Resource};

/// Policies of this namespace apply to every service of every namespace.
pub const GLOBAL_NAMESPACE: &str = "isthmus-system";
/// In `allowedRegions`, it stands for no region, because the list cannot be empty.
pub const NO_REGION: &str = "isthmus.invalid";
/// The fields of `spec` that limit where requests may go.
pub const LIMIT_FIELDS: [&str; 2] = ["allowedRegions", "excludedClusters"];
pub(crate) const OBJECT_FIELDS: [&str; 5] = ["apiVersion", "kind", "metadata", "spec", "status"];
/// Maximum of the durations under `spec.return`, in seconds.
const MAX_SECONDS: u64 = 3_600;

/// A valid FailoverPolicy.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct FailoverPolicyResource {
    /// The services that it applies to.
    pub scopes: BTreeSet<Scope>,
    /// Its rules.
    pub policy: FailoverPolicy,
}

impl FailoverPolicyResource {
    /// Whether it has limits, and the defaults in all other fields.
    pub fn sets_only_limits(&self) -> bool {
        let mut limits = FailoverPolicy::default();
        limits.add_limits(&self.policy);
        !limits.allows_all() && limits == self.policy
    }
}

/// `spec`. Missing fields have defaults.
#[derive(Default, Deserialize)]
#[serde(default, rename_all = "camelCase", deny_unknown_fields)]
struct Spec {
    services: Option<Vec<ServiceName>>,
    order: Option<OrderName>,
    clusters: Option<Vec<ClusterId>>,
    weights: Option<BTreeMap<ClusterId, u32>>,
    threshold: Option<u8>,
    max_share: Option<u8>,
    min_clusters: Option<u8>,
    allowed_regions: Option<BTreeSet<Region>>,
    excluded_clusters: BTreeSet<ClusterId>,
    #[serde(rename = "return")]
    ramp_up: Option<RampUpSpec>,
}

#[derive(Deserialize)]
enum OrderName {
    Region,
    Latency,
}

#[derive(Default, Deserialize)]
#[serde(default, rename_all = "camelCase", deny_unknown_fields)]
struct RampUpSpec {
    after_seconds: Option<u64>,
    over_seconds: Option<u64>,
}

impl Kind for FailoverPolicyResource {
    const RESOURCE: Resource = Resource {
        kind: "FailoverPolicy",
        plural: "FailoverPolicies",
        group: "isthmus.dev",
        versions: &["v1alpha1"],
        namespaced: true,
        without_crd: Some("default failover rules apply"),
    };

    fn decode(document: &Document<'_>) -> Result<Self, Finding> {
        let namespace = document.namespace()?;

        // A limit with the wrong indentation must not pass as a policy without limits.
        document.only_fields(&[], &OBJECT_FIELDS)?;
        let spec = document.spec::<Option<Spec>>()?.unwrap_or_default();
        let scopes = match spec.services {
            None if namespace.as_str() == GLOBAL_NAMESPACE => BTreeSet::from([Scope::All]),
            None => BTreeSet::from([Scope::Namespace(namespace)]),
            Some(names) if names.is_empty() => {
                return Err(invalid(
                    "services",
                    "is empty; remove it to cover the whole namespace",
                ));
            }
            Some(names) => {
                check_count("services", names.len())?;
                let service = |name| {
                    Scope::Service(ServiceId {
                        namespace: namespace.clone(),
                        name,
                    })
                };
                names.into_iter().map(service).collect()
            }
        };

        let mut allowed_regions = spec.allowed_regions;
        if let Some(regions) = &mut allowed_regions {
            check_count("allowedRegions", regions.len())?;
            regions.retain(|region| region.as_str() != NO_REGION);
        }

        if !spec.excluded_clusters.is_empty() {
            check_count("excludedClusters", spec.excluded_clusters.len())?;
        }

        let default = FailoverPolicy::default();

        let ramp_up = spec.ramp_up.unwrap_or_default();
        let policy = FailoverPolicy {
            order: order(spec.order, spec.clusters, spec.weights)?,
            threshold: percent("threshold", spec.threshold, default.threshold)?,
            max_share: percent("maxShare", spec.max_share, default.max_share)?,
            min_clusters: match spec.min_clusters {
                Some(count) if usize::from(count) > MAX_NAMED => {
                    return Err(invalid(
                        "minClusters",
                        format!("{count} is more than {MAX_NAMED}"),
                    ));
                }
                count => count.unwrap_or(default.min_clusters),
            },
            allowed_regions,
            excluded_clusters: spec.excluded_clusters,
            ramp_up: RampUp {
                hold_ms: millis(
                    "return.afterSeconds",
                    ramp_up.after_seconds,
                    default.ramp_up.hold_ms,
                )?,
                ramp_ms: millis(
                    "return.overSeconds",
                    ramp_up.over_seconds,
                    default.ramp_up.ramp_ms,
                )?,
            },
        };

        Ok(Self { scopes, policy })
    }
}

fn order(
    name: Option<OrderName>,
    clusters: Option<Vec<ClusterId>>,
    weights: Option<BTreeMap<ClusterId, u32>>,
) -> Result<Order, Finding> {
    match (name, clusters, weights) {
        (None | Some(OrderName::Region), None, None) => Ok(Order::Region),
        (Some(OrderName::Latency), None, None) => Ok(Order::Latency),
        (None, Some(clusters), None) => {
            check_count("clusters", clusters.len())?;
            if clusters.iter().collect::<BTreeSet<_>>().len() < clusters.len() {
                return Err(invalid("clusters", "lists a cluster twice"));
            }
            Ok(Order::Clusters(clusters))
        }
        (None, None, Some(weights)) => {
            check_count("weights", weights.len())?;

            if let Some((cluster, weight)) =
                weights.iter().find(|(_, weight)| **weight > MAX_WEIGHT)
            {
                let message = format!("{cluster} has weight {weight}; use 0 to {MAX_WEIGHT}");
                return Err(invalid("weights", message));
            }

            if weights.values().all(|weight| *weight == 0) {
                return Err(invalid("weights", "needs a weight above 0"));
            }

            Ok(Order::Weights(weights))
        }
        _ => Err(invalid(
            "order",
            "set only one of order, clusters and weights",
        )),
    }
}

/// `field` is under `spec`.
fn invalid(field: &str, message: impl Into<String>) -> Finding {
    Finding::new(
        field
            .split('.')
            .fold(FieldPath::of(&["spec"]), FieldPath::key),
        message,
    )
}

fn check_count(field: &str, count: usize) -> Result<(), Finding> {
    match count {
        0 => Err(invalid(field, "is empty")),
        1..=MAX_NAMED => Ok(()),
        _ => Err(invalid(
            field,
            format!("has {count} entries, at most {MAX_NAMED} are allowed"),
        )),
    }
}

fn percent(field: &str, value: Option<u8>, default: u8) -> Result<u8, Finding> {
    match value.unwrap_or(default) {
        percent @ 1..=100 => Ok(percent),
        other => Err(invalid(
            field,
            format!("{other} is not a percentage from 1 to 100"),
        )),
    }
}

fn millis(field: &str, seconds: Option<u64>, default: u64) -> Result<u64, Finding> {
    match seconds {
        None => Ok(default),
        Some(seconds) if seconds <= MAX_SECONDS => Ok(seconds * 1_000),
        Some(seconds) => Err(invalid(
            field,
            format!("{seconds} is more than {MAX_SECONDS}"),
        )),
    }
}

#[cfg(test)]
mod tests {
    use serde_json::{Value, json};

    use super::*;

    fn read(namespace: &str, spec: Value) -> Result<FailoverPolicyResource, String> {
        let object = json!({"metadata": {"namespace": namespace, "name": "policy"}, "spec": spec});
        let document = Document::from_value(&object).unwrap();
        crate::decode(&document).map_err(|finding| finding.to_string())
    }

    #[test]
    fn policy_applies_to_named_services_its_namespace_or_all() {
        for (namespace, spec, scopes) in [
            ("shop", json!({}), vec!["shop/*"]),
            ("isthmus-system", json!({}), vec!["*"]),
            (
                "shop",
                json!({"services": ["cart", "catalog"]}),
                vec!["shop/cart", "shop/catalog"],
            ),
        ] {
            let found = read(namespace, spec).unwrap();
            assert_eq!(
                found
                    .scopes
                    .iter()
                    .map(ToString::to_string)
                    .collect::<Vec<_>>(),
                scopes
            );
            assert_eq!(found.policy, FailoverPolicy::default());
        }
    }

    #[test]
    fn every_field_is_read() {
        let spec = json!({
            "weights": {"west": 3, "south": 0}, "threshold": 50, "maxShare": 80, "minClusters": 2,
            "allowedRegions": ["eu"], "return": {"afterSeconds": 5},
        });

        let policy = read("shop", spec).unwrap().policy;
        assert_eq!(
            (policy.threshold, policy.max_share, policy.min_clusters),
            (50, 80, 2)
        );

        assert_eq!(
            policy.ramp_up,
            RampUp {
                hold_ms: 5_000,
                ramp_ms: 30_000
            }
        );
        assert!(matches!(policy.order, Order::Weights(weights) if weights.len() == 2));

        let nearest = read("shop", json!({"order": "Latency"})).unwrap();
        assert_eq!(nearest.policy.order, Order::Latency);
    }

    #[test]
    fn invalid_policy_is_rejected_with_field_and_reason() {
        for (spec, expected) in [
            (
                json!({"order": "Region", "clusters": ["west"]}),
                "spec.order: set only one of order, clusters and weights",
            ),
            (json!({"clusters": []}), "spec.clusters: is empty"),
            (
                json!({"clusters": ["a", "a"]}),
                "spec.clusters: lists a cluster twice",
            ),
            (
                json!({"weights": {"a": 0}}),
                "spec.weights: needs a weight above 0",
            ),
            (
                json!({"weights": {"a": 0, "b": 1_000_001}}),
                "spec.weights: b has weight 1000001; use 0 to 1000000",
            ),
            (
                json!({"minClusters": 65}),
                "spec.minClusters: 65 is more than 64",
            ),
            (
                json!({"threshold": 0}),
                "spec.threshold: 0 is not a percentage from 1 to 100",
            ),
            (
                json!({"return": {"overSeconds": 9999}}),
                "spec.return.overSeconds: 9999 is more than 3600",
            ),
            (
                json!({"services": []}),
                "spec.services: is empty; remove it to cover the whole namespace",
            ),
        ] {
            assert_eq!(read("shop", spec), Err(expected.to_owned()));
        }

        assert!(
            read("shop", json!({"treshold": 50}))
                .unwrap_err()
                .contains("unknown field")
        );
    }
}
