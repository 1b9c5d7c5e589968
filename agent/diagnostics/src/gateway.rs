//! `/gateways/NAMESPACE/NAME`: what the Envoys of a Gateway do with a request. The header `host` is
//! required.

use std::collections::BTreeMap;
use std::num::NonZeroU16;

use agent_ir::{IngressGateway, RouteProtocol};
use agent_policy::{
    ClusterDomain, Decrypted, Forward, Hostname, PortRoutes, Targets, TcpPort, TlsHost,
    WeightedDestination,
};
use serde_json::{Value, json};

use super::evaluation;
use super::request::ClientRequest;
use super::service::render_rule;

/// Each port, in the form of the page for services.
pub(super) fn render(
    ingress: &IngressGateway,
    host: &Hostname,
    request: &ClientRequest,
    cluster_domain: &ClusterDomain,
) -> Vec<Value> {
    let gateway = GatewayPage {
        ingress,
        host,
        request,
        cluster_domain,
    };

    let tcp = ingress
        .listeners
        .tcp
        .iter()
        .map(|(port, accepts)| gateway.tcp(*port, accepts));

    let udp = ingress
        .listeners
        .udp
        .iter()
        .map(|(port, to)| gateway.forwarded(*port, "UDP", RouteProtocol::Udp, to));
    tcp.chain(udp).collect()
}

struct GatewayPage<'a> {
    ingress: &'a IngressGateway,
    /// The name that the client requests.
    host: &'a Hostname,
    request: &'a ClientRequest,
    cluster_domain: &'a ClusterDomain,
}

impl GatewayPage<'_> {
    fn tcp(&self, port: NonZeroU16, accepts: &TcpPort) -> Value {
        match accepts {
            TcpPort::Http(hosts) => self.http(port, "HTTP", hosts),
            TcpPort::Tcp(to) => self.forwarded(port, "TCP", RouteProtocol::Tcp, to),
            TcpPort::Tls(names) => match self.find(names) {
                Some(TlsHost::Passthrough(to)) => {
                    self.forwarded(port, "TLS", RouteProtocol::Tls, to)
                }
                Some(
                    TlsHost::Terminate {
                        then: Decrypted::Tcp(to),
                        ..
                    }
                    | TlsHost::Mesh(Decrypted::Tcp(to)),
                ) => self.forwarded(port, "TLS", RouteProtocol::Tcp, to),
                Some(
                    TlsHost::Terminate {
                        then: Decrypted::Http(hosts),
                        ..
                    }
                    | TlsHost::Mesh(Decrypted::Http(hosts)),
                ) => self.http(port, "HTTPS", hosts),
                None => self.refused(
                    port,
                    "TLS",
                    "close the connection, because no listener has this name",
                ),
            },
        }
    }

    /// The entry of the most specific name that includes the host.
    fn find<'v, V>(&self, names: &'v BTreeMap<Hostname, V>) -> Option<&'v V> {
        self.host.covering().find_map(|name| names.get(&name))
    }

    fn http(
        &self,
        port: NonZeroU16,
        protocol: &str,
        hosts: &BTreeMap<Hostname, impl AsRef<PortRoutes>>,
    ) -> Value {
        let Some(rules) = self
            .find(hosts)
            .filter(|rules| !rules.as_ref().0.is_empty())
        else {
            return self.refused(
                port,
                protocol,
                "respond with status 404, because no route has this host",
            );
        };

        let request = self.request.to(self.host.as_str(), port);
        let rules = rules.as_ref();
        let result = evaluation::evaluate(
            rules,
            self.request.client(),
            &request,
            None,
            self.cluster_domain,
            |to, sent| self.ingress.backend(to, sent).map(AsRef::as_ref),
        );

        self.port(
            port,
            protocol,
            rules
                .0
                .iter()
                .map(|rule| render_rule(rule, self.cluster_domain))
                .collect(),
            result,
        )
    }

    fn forwarded(
        &self,
        port: NonZeroU16,
        protocol: &str,
        sent: RouteProtocol,
        to: &Targets,
    ) -> Value {
        let destination = |(to, weight): &(_, u32)| WeightedDestination {
            to: Option::clone(to),
            weight: *weight,
            ..WeightedDestination::default()
        };

        let forward = Forward {
            to: to.iter().map(destination).collect(),
            ..Forward::default()
        };

        let destinations = evaluation::destinations(&forward, self.cluster_domain, |to| {
            self.ingress.backend(to, sent).map(AsRef::as_ref)
        });
        let action = format!(
            "forward the connection to {}",
            forward.describe(self.cluster_domain)
        );
        let result =
            json!({ "rule": null, "skipped": [], "action": action, "destinations": destinations });
        self.port(port, protocol, Vec::new(), result)
    }

    fn refused(&self, port: NonZeroU16, protocol: &str, action: &str) -> Value {
        let result = json!({ "rule": null, "skipped": [], "action": action, "destinations": [] });
        self.port(port, protocol, Vec::new(), result)
    }

    fn port(&self, port: NonZeroU16, protocol: &str, rules: Vec<Value>, result: Value) -> Value {
        json!({
            "host": self.host,
            "port": port,
            "addresses": [],
            "protocol": protocol,
            "targets": [],
            "rules": rules,
            "request": result,
        })
    }
}
