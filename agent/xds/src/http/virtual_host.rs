//! The virtual host of a service port with HTTP routes.

use std::sync::Arc;

use agent_envoy_api::envoy::config::route::v3 as rds;
use agent_ir::{BackendId, Routes};
use agent_policy::{Client, PortRoute, RouteBehavior};
use rds::route_action::ClusterSpecifier;

use super::rules::RouteContext;
use super::{route, rules};
use crate::outbound::capture::host_name;
use crate::resource::Resource;
use crate::{telemetry, upstream};

/// The routes to `cluster` or its destinations, from the rules that apply to a client. `name` gives
/// the cluster of a backend.
pub(crate) fn routes(
    id: &BackendId,
    routes: &Routes,
    cluster: &str,
    name: fn(&BackendId) -> String,
    client: Client<'_>,
) -> Vec<rds::Route> {
    let applies = routes.rules.applicable(client);
    let hash = routes.hash_key(id, client, None);
    let context = RouteContext {
        cluster: Some(cluster),
        port: id.port.port.get(),
        tls: false,
        hash: hash.as_ref(),
        resolve: &|to| routes.backend(to).map(name),
    };

    let convert = |rule: &PortRoute| {
        let hash = routes.hash_key(id, client, Some(rule));
        rules::routes(
            rule,
            &RouteContext {
                hash: hash.as_ref(),
                ..context
            },
        )
    };

    let of_aliases = routes
        .aliases
        .iter()
        .flat_map(|alias| alias.for_client(client));
    let mut converted: Vec<_> = of_aliases.flat_map(|rule| convert(&rule)).collect();

    let mut own = routes
        .rules
        .0
        .iter()
        .filter(|rule| applies(rule))
        .peekable();

    if own.peek().is_some() {
        converted.extend(own.flat_map(convert).chain([rules::not_found()]));
    } else {
        let to = ClusterSpecifier::Cluster(cluster.to_owned());
        converted.extend(route::forward_all(String::new(), to, context.hash).routes);
    }

    converted
}

/// A virtual host of sidecars (VHDS).
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct VirtualHost {
    pub(crate) id: BackendId,
    pub(crate) routes: Arc<Routes>,
    pub(crate) cluster: String,
    pub(crate) domains: Vec<String>,
    pub(crate) behavior: RouteBehavior,
}

impl VirtualHost {
    /// The same as [`Self::encode`], unless the client needs only the default virtual host.
    pub(crate) fn encode_for(&self, client: Client<'_>) -> Option<(String, Resource)> {
        if self.routes.are_for_others(&self.id, client) {
            return None;
        }

        Some(self.encode(client))
    }

    /// The resource for a client.
    pub(crate) fn encode(&self, client: Client<'_>) -> (String, Resource) {
        let host = rds::VirtualHost {
            name: host_name(&self.cluster),
            domains: self.domains.clone(),
            routes: routes(
                &self.id,
                &self.routes,
                &self.cluster,
                upstream::name,
                client,
            ),
            metadata: Some(telemetry::service_metadata(&self.id.host())),
            ..rds::VirtualHost::default()
        };

        (
            host.name.clone(),
            Resource::new(&route::with_defaults(host, self.behavior)),
        )
    }
}
