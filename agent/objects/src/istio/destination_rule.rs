//! `DestinationRule`: how clients use a service.

use std::collections::BTreeMap;

use agent_policy::{DestinationRule, Hostname, RuleHost};
use serde::Deserialize;

use super::host::{ExportTo, Host, SubsetName};
use super::selection::Selector;
use super::traffic_policy::Policies;
use super::{Manifest, resource};
use crate::list::List;
use crate::sharing::shared_spec;
use crate::{Document, FieldPath, Finding, Kind, Resource};

#[derive(Deserialize)]
#[serde(rename_all = "camelCase", deny_unknown_fields)]
struct Spec {
    host: String,
    #[serde(default)]
    traffic_policy: Policies,
    #[serde(default)]
    subsets: Subsets,
    #[serde(default)]
    export_to: ExportTo,
    #[serde(default)]
    workload_selector: Option<Selector>,
}

#[derive(Deserialize)]
#[serde(rename_all = "camelCase", deny_unknown_fields)]
struct Subset {
    name: SubsetName,
    #[serde(default)]
    labels: BTreeMap<String, String>,
    #[serde(default)]
    traffic_policy: Policies,
}

#[derive(Default, Deserialize)]
#[serde(try_from = "List<Subset, 100>")]
struct Subsets(BTreeMap<String, agent_policy::Subset>);

impl TryFrom<List<Subset, 100>> for Subsets {
    type Error = String;

    fn try_from(List(entries): List<Subset, 100>) -> Result<Self, String> {
        let mut subsets = BTreeMap::new();
        for Subset {
            name: SubsetName(name),
            labels,
            traffic_policy: Policies { policy, ports },
        } in entries
        {
            if subsets
                .insert(
                    name.clone(),
                    agent_policy::Subset {
                        labels,
                        policy,
                        ports,
                    },
                )
                .is_some()
            {
                return Err(format!("has {name:?} twice"));
            }
        }

        Ok(Self(subsets))
    }
}

impl Kind for DestinationRule {
    const RESOURCE: Resource = resource("DestinationRule", "DestinationRules");

    fn decode(document: &Document<'_>) -> Result<Self, Finding> {
        let Manifest::<Spec> { metadata, spec } = document.parse()?;
        let namespace = document.namespace()?;
        let host = match (
            Host::parse(&spec.host, document.cluster_domain()),
            Hostname::try_from(spec.host),
        ) {
            (Ok(host), _) => RuleHost::Service(host.into_service(&namespace)),
            (_, Ok(host)) if host.as_str().starts_with('*') => RuleHost::Wildcard(host),
            (Err(message), _) => {
                return Err(Finding::new(FieldPath::of(&["spec", "host"]), message));
            }
        };

        Ok(Self {
            host,
            selector: spec.workload_selector.unwrap_or_default().match_labels,
            clients: spec.export_to.into_clients(&namespace),
            policy: spec.traffic_policy.policy,
            ports: spec.traffic_policy.ports,
            subsets: spec.subsets.0,
            created: metadata.creation_timestamp.unwrap_or_default(),
            shared: shared_spec(document)?,
        })
    }
}
