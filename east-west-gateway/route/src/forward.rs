//! Decides by its ClientHello whether a connection is for this cluster, or is forwarded to another
//! one without terminating TLS.

use agent_data_plane::{ClusterTag, GatewayConfig, ReverseCluster};
use federation_model::{ClusterId, SpiffeId};

use crate::client_hello::ClientHello;
use crate::refusal::RefusalReason;

/// How a connection has reached the gateway.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Arrival {
    /// At the listener for other clusters.
    Public,
    /// At the internal listener, which only the local cluster reaches.
    Internal,
    /// Through a reverse session, so another gateway has forwarded it already.
    Callback,
}

/// Where a connection goes.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Destination<'a> {
    /// To this cluster.
    Local,
    /// To a cluster with a reverse session.
    Reverse(&'a ClusterId),
    /// Through the HTTP proxy, to the targets of an import in the cluster with this tag.
    Outbound(ClusterTag),
}

/// The destination of a connection.
///
/// # Errors
/// If the gateway does not forward connections of this arrival to the named cluster.
pub fn destination<'a>(
    config: &'a GatewayConfig,
    hello: &ClientHello,
    arrival: Arrival,
) -> Result<Destination<'a>, RefusalReason> {
    let tag = hello
        .server_name
        .as_deref()
        .and_then(ClusterTag::in_server_name);
    let Some(tag) = tag.filter(|tag| *tag != ClusterTag::of(&config.trust.cluster)) else {
        // The internal listener would bypass the load balancer's PROXY header and source ranges.
        return if arrival == Arrival::Internal {
            Err(RefusalReason::WrongCluster)
        } else {
            Ok(Destination::Local)
        };
    };

    match (arrival, config.paths.reverse_from.get(&tag)) {
        (
            Arrival::Public,
            Some(ReverseCluster {
                cluster,
                is_relayed: true,
            }),
        )
        | (Arrival::Internal, Some(ReverseCluster { cluster, .. })) => {
            Ok(Destination::Reverse(cluster))
        }
        (Arrival::Internal, None) if config.paths.uses_http_proxy => Ok(Destination::Outbound(tag)),
        _ => Err(RefusalReason::WrongCluster),
    }
}

/// Authorizes a reverse session, and returns the cluster that it leads to: the one in the client's
/// certificate. All errors are hidden reasons.
pub fn authorize_reverse_session<'a>(
    config: &'a GatewayConfig,
    client: &SpiffeId,
) -> Result<&'a ClusterId, RefusalReason> {
    let cluster = crate::authorize_session(config, client)?;
    if client.is_gateway() && config.paths.reverse_cluster(cluster).is_some() {
        Ok(cluster)
    } else {
        Err(RefusalReason::UnknownName)
    }
}

#[cfg(test)]
mod tests {
    use agent_data_plane::ServicePortId;
    use federation_model::testing::parse;

    use super::*;
    use crate::client_hello::TlsVersion;

    /// `south` relays for `west`, and only its own clients reach `shop`.
    fn config() -> GatewayConfig {
        let mut config = agent_data_plane::testing::gateway_config("south");
        config.paths.reverse_from = [("west", true), ("shop", false)]
            .map(|(id, is_relayed)| ReverseCluster::entry(parse(id), is_relayed))
            .into();
        config.trust.cluster_domains = ["east", "west"]
            .map(|id| (parse(&format!("{id}.lab")), parse(id)))
            .into();
        config
    }

    fn forwarded_to(config: &GatewayConfig, cluster: Option<&str>, arrival: Arrival) -> String {
        let subset = ClusterTag::prepend(cluster.map(|id| ClusterTag::of(&parse(id))), "v2");
        let name = parse::<ServicePortId>("demo/echo:80").subset_sni(&subset);
        let hello = ClientHello {
            server_name: Some(name.into()),
            alpn: Vec::new(),
            tls_version: TlsVersion::Unsupported,
        };

        match destination(config, &hello, arrival) {
            Ok(Destination::Local) => "local".to_owned(),
            Ok(Destination::Reverse(cluster)) => cluster.to_string(),
            Ok(Destination::Outbound(_)) => "outbound".to_owned(),
            Err(_) => "-".to_owned(),
        }
    }

    #[test]
    fn gateway_forwards_only_once_and_only_with_consent() {
        let mut config = config();
        let by_arrival = |config: &GatewayConfig, cluster| {
            [Arrival::Public, Arrival::Internal, Arrival::Callback]
                .map(|arrival| forwarded_to(config, cluster, arrival))
        };

        assert_eq!(by_arrival(&config, None), ["local", "-", "local"]);
        assert_eq!(by_arrival(&config, Some("south")), ["local", "-", "local"]);
        assert_eq!(by_arrival(&config, Some("west")), ["west", "west", "-"]);
        assert_eq!(by_arrival(&config, Some("shop")), ["-", "shop", "-"]);
        assert_eq!(by_arrival(&config, Some("east")), ["-", "-", "-"]);

        config.paths.uses_http_proxy = true;
        assert_eq!(by_arrival(&config, Some("east")), ["-", "outbound", "-"]);
    }

    #[test]
    fn only_gateways_of_expected_clusters_open_reverse_sessions() {
        let config = config();

        for (id, expected) in [
            ("spiffe://west.lab/isthmus/gateway", Some("west")),
            ("spiffe://west.lab/ns/demo/sa/echo", None),
            ("spiffe://east.lab/isthmus/gateway", None),
            ("spiffe://other.lab/isthmus/gateway", None),
        ] {
            assert_eq!(
                authorize_reverse_session(&config, &parse(id))
                    .ok()
                    .map(ClusterId::as_str),
                expected,
                "{id}"
            );
        }
    }
}
