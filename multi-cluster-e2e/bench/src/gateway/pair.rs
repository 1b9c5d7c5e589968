//! Two gateways, or two HAProxy, between which connections are encrypted with mTLS.

use std::net::SocketAddr;
use std::path::Path;
use std::sync::Arc;

use agent_data_plane::{
    DEFAULT_CONNECT_TIMEOUT, EgressListener, ExpectedPeer, ServicePortId, Target, TargetGroup, Via,
};
use federation_model::AppProtocol;
use federation_trust::infra;
use rcgen::CertifiedKey;
use tokio::process::Command;

use super::agent::{config, new_ca, route};
use super::relay::{Relay, start_gateway};
use crate::program::{Program, unused_address};

/// What clients send first. The server returns it.
const FIRST_MESSAGE: [u8; 16] = [7; 16];

/// Clients of `east` connect to a service of `west`.
pub(crate) async fn isthmus(directory: &Path, server: SocketAddr) -> anyhow::Result<Relay> {
    let east = new_ca("east")?;
    let west = new_ca("west")?;
    let near = unused_address().await?;
    let far = unused_address().await?;
    let client = unused_address().await?;
    let port: ServicePortId = format!("demo/echo:{}", client.port()).parse()?;
    let mut west_config = config(&[("west", &west), ("east", &east)])?;
    west_config
        .ingress
        .insert(port.clone(), route(server, false));

    let expect = ExpectedPeer::OneOf([infra::gateway_id(west.domain())].into());
    let via = Via::Mtls {
        sni: port.sni(),
        trust_domain: west.domain().clone(),
        expect,
    };

    let target = Target {
        address: far,
        weight: 1,
        cluster: "west".parse()?,
        via,
    };

    let mut east_config = config(&[("east", &east), ("west", &west)])?;

    let listener = EgressListener {
        vip: vec![client.ip()],
        listen_port: None,
        app: AppProtocol::Tcp,
        connect_timeout: DEFAULT_CONNECT_TIMEOUT,
        sticky: false,
        affinity_seconds: None,
        active_cluster: None,
        groups: Arc::new(vec![TargetGroup {
            targets: vec![target],
        }]),
    };

    east_config.egress.insert(port, listener);

    let (far, far_agent) = start_gateway(&directory.join("west"), far, west, &west_config).await?;
    let (near, near_agent) =
        start_gateway(&directory.join("east"), near, east, &east_config).await?;
    Relay::new(
        client,
        FIRST_MESSAGE.into(),
        vec![near, far],
        vec![near_agent, far_agent],
    )
    .await
}

/// The same with HAProxy. `None` if it is not installed.
pub(super) async fn haproxy(directory: &Path, server: SocketAddr) -> anyhow::Result<Option<Relay>> {
    let CertifiedKey { cert, signing_key } =
        rcgen::generate_simple_self_signed(["lab".to_owned()])?;
    let file = directory.join("haproxy.pem");
    let ca_file = directory.join("haproxy-ca.pem");
    std::fs::write(&file, cert.pem() + &signing_key.serialize_pem())?;
    std::fs::write(&ca_file, cert.pem())?;

    let tls = format!(
        "ssl crt {} ca-file {} verify required",
        file.display(),
        ca_file.display()
    );

    // The settings of a machine can prefer another key exchange, which costs a second round trip.
    let openssl = directory.join("openssl.cnf");
    std::fs::write(&openssl, "")?;

    let far = unused_address().await?;
    let client = unused_address().await?;

    let start = |name: &str, bind: String, server: String| {
        let config = format!(
            "global\n  maxconn 9000\ndefaults\n  mode tcp\n  timeout connect 60s\n  timeout client 1h\n  timeout server 1h\n\
             listen relay\n  bind {bind}\n  server server {server}\n"
        );
        let file = directory.join(name);
        std::fs::write(&file, config)?;
        Program::start_peer(
            Command::new("haproxy")
                .env("OPENSSL_CONF", &openssl)
                .arg("-db")
                .arg("-f")
                .arg(file),
        )
    };

    let near = start("near.cfg", client.to_string(), format!("{far} {tls}"))?;
    let far = start(
        "far.cfg",
        format!("{far} {tls} curves X25519:P-256"),
        server.to_string(),
    )?;
    let (Some(near), Some(far)) = (near, far) else {
        return Ok(None);
    };

    Relay::new(client, FIRST_MESSAGE.into(), vec![near, far], Vec::new())
        .await
        .map(Some)
}
