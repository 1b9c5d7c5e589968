//! Ingress: exported services, for other clusters.

use std::collections::BTreeSet;
use std::net::SocketAddr;
use std::num::NonZeroU32;
use std::sync::Arc;

use agent_data_plane::client_rules::ClientRules;
use agent_data_plane::endpoint_selector::{EndpointTraits, Tag};
use agent_data_plane::{ExportedPort, ServicePortId};
use federation_model::endpoint_list::EndpointId;
use federation_model::export::{ExportScope, MAX_NAMES};

use super::{ConvertError, Problem, clients, field, service_port};
use crate::gateway as wire;

impl TryFrom<wire::IngressRoute> for (ServicePortId, ExportedPort) {
    type Error = ConvertError;
    fn try_from(from: wire::IngressRoute) -> Result<Self, ConvertError> {
        let id = service_port(&from.namespace, &from.service, from.port)?;

        let scope = match (from.all_clusters, from.clusters) {
            (true, clusters) if clusters.is_empty() => ExportScope::All,
            (true, _) => {
                let problem = Problem::Contradiction("must be empty if all_clusters is set");
                return Err(ConvertError::new("clusters", problem));
            }
            (false, clusters) => {
                ExportScope::Clusters(field::texts("clusters", clusters, MAX_NAMES)?)
            }
        };

        let endpoints: BTreeSet<_> =
            field::list("endpoints", from.endpoints, usize::MAX, |text| {
                field::socket_address("", &text)
            })?;

        let subset = |subset: wire::Subset| {
            let endpoints: BTreeSet<_> =
                field::list("endpoints", subset.endpoints, usize::MAX, |text| {
                    field::socket_address("", &text)
                })?;
            Ok((subset.name, endpoints))
        };

        let subsets = field::list("subsets", from.subsets, usize::MAX, subset)?;
        let end_to_end = from.end_to_end;
        let sticky = from.sticky;
        let allow =
            |allow: wire::ClientRules| field::list("allow", allow.rules, usize::MAX, clients::rule);
        let clients = ClientRules {
            deny: field::list("deny", from.deny, usize::MAX, clients::rule)?,
            allow: field::list("allow", from.allow, usize::MAX, allow)?,
            deny_policies: from.deny_policies,
            allow_policies: from.allow_policies,
        };

        let endpoints = Arc::new(endpoints);
        let proxy_protocol = from.proxy_protocol;
        let traits = Arc::new(field::map("traits", from.traits, usize::MAX, traits)?);

        Ok((
            id,
            ExportedPort {
                scope,
                end_to_end,
                endpoints,
                traits,
                sticky,
                affinity_seconds: NonZeroU32::new(from.affinity_seconds),
                subsets,
                clients,
                proxy_protocol,
            },
        ))
    }
}

fn traits(from: wire::EndpointTraits) -> Result<(SocketAddr, EndpointTraits), ConvertError> {
    let wire::EndpointTraits {
        address,
        id,
        end_to_end,
        identity,
        labels,
    } = from;

    let labels = labels.into_iter().map(Tag).collect();
    let traits = EndpointTraits {
        id: EndpointId(id),
        end_to_end,
        identity: Tag(identity),
        labels,
    };
    Ok((field::socket_address("address", &address)?, traits))
}

impl From<(&ServicePortId, &ExportedPort)> for wire::IngressRoute {
    fn from((id, route): (&ServicePortId, &ExportedPort)) -> Self {
        let (all_clusters, clusters) = match &route.scope {
            ExportScope::All => (true, Vec::new()),
            ExportScope::Clusters(clusters) => {
                (false, clusters.iter().map(ToString::to_string).collect())
            }
        };

        let subset = |(name, endpoints): (&String, &BTreeSet<SocketAddr>)| wire::Subset {
            name: name.clone(),
            endpoints: endpoints.iter().map(ToString::to_string).collect(),
        };

        let traits = route
            .traits
            .iter()
            .map(|(address, traits)| wire::EndpointTraits {
                address: address.to_string(),
                id: traits.id.0,
                end_to_end: traits.end_to_end,
                identity: traits.identity.0,
                labels: traits.labels.iter().map(|tag| tag.0).collect(),
            });

        Self {
            namespace: id.service.namespace.to_string(),
            service: id.service.name.to_string(),
            port: id.port.get().into(),
            all_clusters,
            clusters,
            end_to_end: route.end_to_end,
            endpoints: route.endpoints.iter().map(ToString::to_string).collect(),
            traits: traits.collect(),
            sticky: route.sticky,
            affinity_seconds: route.affinity_seconds.map_or(0, NonZeroU32::get),
            proxy_protocol: route.proxy_protocol,
            subsets: route.subsets.iter().map(subset).collect(),
            deny_policies: route.clients.deny_policies.clone(),
            allow_policies: route.clients.allow_policies.clone(),
            deny: clients::rules(&route.clients.deny),
            allow: route
                .clients
                .allow
                .iter()
                .map(|rules| wire::ClientRules {
                    rules: clients::rules(rules),
                })
                .collect(),
        }
    }
}
