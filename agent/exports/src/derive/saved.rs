//! What the agent stores about its exports, so that they are the same before and after a restart.

use std::collections::{BTreeMap, BTreeSet};
use std::net::IpAddr;

use agent_objects::{ObjectKey, ServiceExport};
use federation_model::{EndpointId, ExportScope, Recovery, ServiceId};
use serde::{Deserialize, Serialize};

use super::annotations::{self, Context, ExportOptions};
use super::pod_counts::Startup;
use crate::local::FailingEndpoints;

/// What the objects of the cluster do not say about its exports.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct SavedSettings {
    /// The last valid settings.
    pub(super) exports: BTreeMap<ObjectKey, ExportOptions>,
    /// Only for the exports with a rollout or a failure.
    #[serde(default)]
    pub(super) histories: BTreeMap<ServiceId, EndpointHistory>,
}

impl SavedSettings {
    /// The endpoints that have last failed their health checks.
    pub fn failing(&self) -> FailingEndpoints {
        let failing = self
            .histories
            .iter()
            .filter(|(_, it)| !it.failing.is_empty());
        failing
            .map(|(id, it)| (id.clone(), it.failing.clone()))
            .collect()
    }
}

/// What has happened to the endpoints of one export.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct EndpointHistory {
    pub(super) starting: Vec<(EndpointId, Startup)>,
    pub(super) failing: BTreeSet<IpAddr>,
    pub(super) recovery: Recovery,
}

/// What is known about the settings of one export before they became invalid.
#[derive(Debug, Clone, Copy)]
pub(super) struct LastValid<'a> {
    pub(super) options: Option<&'a ExportOptions>,
    /// Its scope in the catalog, at the start of the agent.
    pub(super) published_scope: Option<&'a ExportScope>,
}

impl LastValid<'_> {
    /// Release 0.3 saved no settings, and ignored some misspelled annotations. What it published
    /// stays, for the same clusters.
    pub(super) fn options(
        self,
        export: &ServiceExport,
        context: Context<'_>,
    ) -> Option<ExportOptions> {
        if let Some(options) = self.options {
            return Some(options.clone());
        }

        Some(ExportOptions {
            scope: self.published_scope?.clone(),
            ..annotations::parse_values(&export.annotations, context).ok()?
        })
    }
}
