//! `WorkloadGroup`: the template for the WorkloadEntries of virtual machines.
#![expect(dead_code, reason = "the agent only validates the fields")]

use std::collections::BTreeMap;

use agent_data_plane::machine::Probe;
use serde::{Deserialize, Serialize};

use super::resource;
use super::values::Port;
use crate::{Document, Finding, Kind, Resource};

/// A valid WorkloadGroup.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct WorkloadGroup {}

#[derive(Deserialize)]
struct Manifest {
    spec: Spec,
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct Spec {
    metadata: Option<Metadata>,
    template: Template,
    probe: Option<Probe>,
}

#[derive(Default, Deserialize)]
#[serde(default, deny_unknown_fields)]
struct Metadata {
    labels: BTreeMap<String, String>,
    annotations: BTreeMap<String, String>,
}

#[derive(Default, Deserialize)]
#[serde(default, rename_all = "camelCase", deny_unknown_fields)]
struct Template {
    ports: BTreeMap<String, Port>,
    labels: BTreeMap<String, String>,
    service_account: String,
    network: String,
    locality: String,
    weight: u32,
}

impl Kind for WorkloadGroup {
    const RESOURCE: Resource = resource("WorkloadGroup", "WorkloadGroups");

    fn decode(document: &Document<'_>) -> Result<Self, Finding> {
        document.parse().map(|_: Manifest| Self {})
    }
}
