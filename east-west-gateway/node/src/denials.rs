//! Applies the policies of a pod to the traffic that does not pass its listeners.

use std::io;
use std::num::NonZeroU16;

use agent_ambient::{ConnectionPolicy, Federation, Hop, Inbound, Member};
use agent_inject::ambient::denials::{DatagramSources, Denials};
use agent_inject::options::PodOptions;
use federation_kit::netns::{AcceptedConnection, Network};

/// `network` is the namespace of the pod.
pub(crate) fn find(
    member: &Member,
    federation: &Federation,
    options: &PodOptions,
    network: &Network,
) -> io::Result<Denials> {
    let mut denials = Denials::default();
    if member.policy.is_open() {
        return Ok(denials);
    }

    // The list also has the connections of the proxy to the application. They use loopback, which
    // the rules leave alone.
    for connection in network.accepted_connections()? {
        let port = connection.server.port();
        if options.inbound_ports.contains(port) && is_denied(member, federation, connection) {
            denials.connections.insert((connection.client, port));
        }
    }

    denials.datagram_sources = datagram_sources(&member.policy, federation);
    if let Some(forwarded) = &member.forwarded_exports {
        denials.gateways.clone_from(&forwarded.gateways);
    }
    Ok(denials)
}

pub(crate) fn datagram_sources(
    policy: &ConnectionPolicy,
    federation: &Federation,
) -> Vec<DatagramSources> {
    let mut all = Vec::new();
    for (port, addresses) in policy.datagram_sources(&federation.trust.trust_domain) {
        let port = port.map(NonZeroU16::get);
        all.push(DatagramSources { port, addresses });
    }
    all
}

/// Such a connection has no mTLS, and no waypoint reads its requests.
fn is_denied(member: &Member, federation: &Federation, connection: AcceptedConnection) -> bool {
    let inbound = Inbound {
        client: None,
        routed_for: None,
        source: connection.client.ip(),
        destination: connection.server,
        server_name: String::new(),
        service: None,
        hop: Hop::Direct,
    };
    member.authorize(federation, &inbound).is_err()
}
