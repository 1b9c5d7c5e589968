//! `RateLimitPolicy` of `isthmus.dev/v1alpha1`: how many requests workloads accept.

use std::num::NonZeroU32;
use std::time::Duration;

use agent_policy::{Glob, LimitScope, RateLimitPolicy, RequestLimit};
use serde::Deserialize;

use crate::istio::{PathText, Selector, TargetRef, selection};
use crate::list::List;
use crate::{Document, FieldPath, Finding, Kind, Resource};

/// Maximum number of limits of a resource.
const MAX: usize = 100;
/// Longest interval, in seconds.
const MAX_SECONDS: u32 = 86_400;

#[derive(Deserialize)]
#[serde(rename_all = "camelCase", deny_unknown_fields)]
struct Spec {
    selector: Option<Selector>,
    #[serde(default)]
    target_refs: Vec<TargetRef>,
    limits: List<Limit, MAX>,
}

#[derive(Deserialize)]
#[serde(rename_all = "camelCase", deny_unknown_fields)]
struct Limit {
    requests: NonZeroU32,
    seconds: Option<NonZeroU32>,
    #[serde(default)]
    per_client: bool,
    #[serde(default)]
    scope: LimitScope,
    #[serde(default)]
    on_failure: OnFailure,
    #[serde(default)]
    methods: Vec<Glob>,
    #[serde(default)]
    paths: Vec<PathText>,
}

/// What happens with requests while it is not known how many others there were.
#[derive(Default, PartialEq, Deserialize)]
enum OnFailure {
    #[default]
    Allow,
    Refuse,
}

impl Kind for RateLimitPolicy {
    const RESOURCE: Resource = Resource::namespaced(
        "isthmus.dev",
        &["v1alpha1"],
        "RateLimitPolicy",
        "RateLimitPolicies",
    );

    fn decode(document: &Document<'_>) -> Result<Self, Finding> {
        let Spec {
            selector,
            target_refs,
            limits,
        } = document.spec()?;

        let limit = |(index, limit): (usize, Limit)| {
            let seconds = limit.seconds.map_or(1, NonZeroU32::get);
            if seconds > MAX_SECONDS {
                let field = FieldPath::of(&["spec", "limits"])
                    .index(index)
                    .key("seconds");
                return Err(Finding::new(
                    field,
                    format!("is more than {MAX_SECONDS}, which is a day"),
                ));
            }

            Ok(RequestLimit {
                requests: limit.requests,
                interval: Duration::from_secs(seconds.into()),
                is_per_client: limit.per_client,
                scope: limit.scope,
                is_strict: limit.on_failure == OnFailure::Refuse,
                methods: limit.methods,
                paths: limit.paths.into_iter().map(|path| path.0).collect(),
            })
        };

        let limits = limits
            .0
            .into_iter()
            .enumerate()
            .map(limit)
            .collect::<Result<_, _>>()?;

        Ok(Self {
            selection: selection(selector, None, target_refs)?,
            limits,
        })
    }
}
