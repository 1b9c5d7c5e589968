//! Drains of the local cluster, as its east-west gateways see them.

use std::collections::BTreeSet;
use std::net::IpAddr;

use federation_model::ServiceId;
use federation_model::drain::DrainScope;
use serde::{Deserialize, Serialize};

use crate::GatewayConfig;

/// A drain that has reached 0 %. The gateways report the connections that remain.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct CompletedDrain {
    /// When this becomes true, a gateway closes the connections that are open at that time. Later
    /// ones stay.
    pub closes: bool,
    /// For a zone, the addresses of its endpoints, ready or not. Empty for other scopes.
    pub endpoints: BTreeSet<IpAddr>,
}

impl GatewayConfig {
    /// The completed drains that cover a connection to a local export. `endpoint` is `None` while
    /// the connection has none.
    pub fn drains_covering<'a>(
        &'a self,
        service: &ServiceId,
        endpoint: Option<IpAddr>,
    ) -> impl Iterator<Item = &'a DrainScope> + use<'a> {
        let scopes = [DrainScope::Cluster, DrainScope::Service(service.clone())];
        let of_export = scopes
            .into_iter()
            .filter_map(|scope| self.drains.get_key_value(&scope));

        // Zones sort last, so hundreds of drained services cost nothing here.
        let zones = self
            .drains
            .iter()
            .rev()
            .take_while(|(scope, _)| matches!(scope, DrainScope::Zone(_)));

        let of_endpoint = zones
            .filter(move |(_, drain)| endpoint.is_some_and(|ip| drain.endpoints.contains(&ip)));
        of_export.chain(of_endpoint).map(|(scope, _)| scope)
    }
}

#[cfg(test)]
mod tests {
    use federation_model::testing::parse;

    use super::*;
    use crate::testing::gateway_config;

    #[test]
    fn drains_cover_their_service_or_the_endpoints_of_their_zone() {
        let zone = |address| CompletedDrain {
            closes: false,
            endpoints: [parse(address)].into(),
        };

        let mut config = gateway_config("east");
        config.drains.extend(
            ["*", "demo/echo", "zone/a"].map(|scope| (parse(scope), CompletedDrain::default())),
        );
        config.drains.extend([
            (parse("zone=a"), zone("10.0.0.1")),
            (parse("zone=b"), zone("10.0.0.2")),
        ]);

        for (service, endpoint, expected) in [
            (
                "demo/echo",
                Some("10.0.0.1"),
                &["*", "demo/echo", "zone=a"][..],
            ),
            ("demo/echo", None, &["*", "demo/echo"]),
            ("demo/web", Some("10.0.0.2"), &["*", "zone=b"]),
            ("demo/web", Some("10.0.0.3"), &["*"]),
        ] {
            let scopes = config.drains_covering(&parse(service), endpoint.map(parse));
            assert_eq!(
                scopes.map(ToString::to_string).collect::<Vec<_>>(),
                expected
            );
        }
    }
}
