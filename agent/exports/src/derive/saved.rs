//! The last valid settings of exports, so that an invalid annotation has the same effect before
//! and after a restart.

use std::collections::BTreeMap;

use agent_objects::{ObjectKey, ServiceExport};
use federation_model::ExportScope;
use serde::{Deserialize, Serialize};

use super::annotations::{self, Context, ExportOptions};

/// The settings of all exports, as the agent stores them.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct SavedSettings {
    pub(super) exports: BTreeMap<ObjectKey, ExportOptions>,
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
