//! Sends an HTTP connection of a pod to its waypoint. The node proxy of the server does this, so no
//! client can avoid the waypoint.

use std::io;
use std::net::SocketAddr;
use std::time::Duration;

use agent_ambient::{Inbound, PodWaypoint, Record};
use east_west_gateway_data_path::dial::DialError;
use federation_kit::exit::chain;
use federation_model::SpiffeId;
use federation_trust::verify::VerifiedPeer;
use ppp::v2::{Builder, Command, Protocol, Version};
use tokio::io::AsyncWriteExt;
use tokio::time::{Instant, sleep};

use crate::connection::{Connection, PodProxy};
use crate::outbound::Dialer;
use crate::stream::Server;

/// How long failed handshakes are repeated. The waypoint can learn of a pod later than the node
/// proxy.
const RETRY_TIME: Duration = Duration::from_secs(3);
const RETRY_DELAY: Duration = Duration::from_millis(200);

/// Fails with the text for the access log.
pub(crate) async fn connect(
    proxy: &PodProxy,
    connection: &Connection<'_>,
    inbound: &Inbound,
    source_port: u16,
) -> Result<Server, String> {
    let access = proxy.pod.access.borrow().clone();
    let started = Instant::now();

    let PodWaypoint { name, route, .. } = access
        .member
        .waypoint
        .as_ref()
        .ok_or("the pod has left its waypoint")?;

    let mut server = loop {
        match (Dialer {
            proxy,
            route,
            is_http: true,
            key: None,
        })
        .connect(0)
        .await
        {
            Ok((server, _)) => break server,
            Err(Some(DialError::Handshake(_))) if started.elapsed() < RETRY_TIME => {
                sleep(RETRY_DELAY).await
            }
            Err(Some(error)) => return Err(format!("waypoint {name}: {}", chain(&error))),
            Err(None) => return Err(format!("the waypoint {name} has no ready pod")),
        }
    };

    let send = async {
        let workload = access
            .member
            .workload
            .description(&access.federation.trust.cluster);
        let peer = connection.peer.as_ref();
        let host = connection.service.as_ref().map(|(_, host)| &**host);
        let is_http = access.member.is_http(inbound.destination.port()) == Some(true);

        server
            .write_all(&header(
                &access.member.id,
                is_http,
                &workload,
                peer,
                host,
                inbound,
                source_port,
            )?)
            .await?;

        server.flush().await
    };

    send.await
        .map_err(|error| format!("waypoint {name}: {error}"))?;
    Ok(server)
}

/// The PROXY header that describes the client. `is_http` says whether the port accepts only HTTP.
/// `workload` is the description of the `pod`, and `host` the name of its first Service.
fn header(
    pod: &SpiffeId,
    is_http: bool,
    workload: &str,
    peer: Option<&VerifiedPeer>,
    host: Option<&str>,
    inbound: &Inbound,
    source_port: u16,
) -> io::Result<Vec<u8>> {
    let client = inbound.client.as_ref();

    // Where the client chooses the protocol, it could send `x-forwarded-client-cert` past the
    // waypoint. So the application must not come to trust that header there.
    let mut certificate = None;
    if is_http {
        certificate = client.map(|client| format!("By={pod};URI={client}"));
    }

    // After routing, the peer is the waypoint.
    let description = peer
        .filter(|peer| Some(&peer.id) == client)
        .and_then(|peer| peer.description.as_deref());

    let workloads = format!(
        "description={workload}|{pod}|description={}",
        description.unwrap_or_default()
    );
    let named = inbound
        .service
        .as_ref()
        .and_then(|_| inbound.server_name.rsplit("_.").next());

    let records = [
        (Record::Identity, client.map(ToString::to_string)),
        (Record::Certificate, certificate),
        (
            Record::ServerName,
            client.map(|_| inbound.server_name.clone()),
        ),
        (Record::Service, named.or(host).map(str::to_ascii_lowercase)),
        (Record::Workloads, Some(workloads)),
    ];

    let addresses = (
        SocketAddr::new(inbound.source, source_port),
        inbound.destination,
    );
    let start = Builder::with_addresses(Version::Two | Command::Proxy, Protocol::Stream, addresses);
    let mut present = records
        .into_iter()
        .filter_map(|(record, value)| Some((record as u8, value?)));

    present
        .try_fold(start, |header, (record, value)| {
            header.write_tlv(record, value.as_bytes())
        })?
        .build()
}

#[cfg(test)]
mod tests {
    use agent_ambient::Hop;
    use federation_model::testing::parse;
    use federation_testkit::fixtures;

    use super::*;

    #[test]
    fn proxy_header_is_that_of_the_previous_release() {
        let inbound = Inbound {
            client: Some(parse("spiffe://west.lab/ns/demo/sa/client")),
            routed_for: None,
            source: parse("10.0.0.7"),
            destination: parse("10.0.0.1:8080"),
            server_name: "outbound_.80_._.web.demo.svc.clusterset.local".to_owned(),
            service: Some(parse("demo/web:80")),
            hop: Hop::ToWaypoint,
        };

        let pod = parse("spiffe://east.lab/ns/demo/sa/web");
        let header = header(
            &pod,
            true,
            "web:demo:::web:latest:east:",
            None,
            None,
            &inbound,
            4_711,
        );

        fixtures::assert_unchanged("waypoint-proxy-header.bin", header.unwrap());
    }
}
