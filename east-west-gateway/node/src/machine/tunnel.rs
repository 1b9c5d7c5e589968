//! Reaches the endpoints of the local cluster through its east-west gateways. The mTLS to the
//! endpoint runs inside the tunnel.

use std::io;
use std::net::SocketAddr;
use std::sync::OnceLock;

use agent_data_plane::ExpectedPeer;
use agent_data_plane::machine::TUNNEL_NAME;
use agent_inject::ambient::rules::TO_PEER;
use east_west_gateway_data_path::dial::race::{DialOutcome, race};
use east_west_gateway_data_path::dial::{DialError, FirstData, MtlsTarget, handshake};
use east_west_gateway_data_path::link::PeerPath;
use east_west_gateway_data_path::machine_tunnel::TunnelRequest;
use east_west_gateway_data_path::preamble;
use federation_trust::infra::gateway_id;
use rand::seq::SliceRandom;
use tokio::net::lookup_host;
use tokio::time::{Instant, timeout};
use tokio_util::either::Either;

use super::{CREDENTIAL, MachineConfig};
use crate::connection::PodProxy;
use crate::outbound::STEP_TIMEOUT;
use crate::stream::{Transport, socket};

pub(crate) struct Tunnels {
    gateways: Vec<String>,
    key: String,
    /// Measured by the TCP handshakes.
    path: PeerPath,
}

impl Tunnels {
    pub(crate) fn new(config: &MachineConfig) -> Result<Self, String> {
        let credential = std::fs::read_to_string(CREDENTIAL)
            .map_err(|error| format!("{CREDENTIAL}: {error}"))?;
        let key = credential
            .rsplit_once('/')
            .map_or(&*credential, |(_, key)| key)
            .to_owned();

        Ok(Self {
            gateways: config.gateways.clone(),
            key,
            path: PeerPath::default(),
        })
    }

    /// Whether the gateways are so far away that connections should not share the congestion window
    /// of a session.
    pub(crate) fn is_distant(&self) -> bool {
        self.path.timing().is_long()
    }

    pub(crate) async fn open(
        &self,
        proxy: &PodProxy,
        endpoint: SocketAddr,
        is_tls: bool,
    ) -> Result<Transport, DialError> {
        let mut gateways = Vec::new();
        for name in &self.gateways {
            gateways.extend(lookup_host(name).await.into_iter().flatten());
        }
        gateways.shuffle(&mut rand::rng());
        let trust_domain = &proxy
            .pod
            .access
            .borrow()
            .federation
            .trust
            .trust_domain
            .clone();
        let expect = &ExpectedPeer::OneOf([gateway_id(trust_domain)].into());
        let first_error = OnceLock::new();
        let dial = |address| {
            let stream = async move {
                let started = Instant::now();
                let stream = proxy
                    .connect(address, TO_PEER, FirstData::Ours, STEP_TIMEOUT)
                    .await?;
                self.path.record_round_trip(started.elapsed());
                Ok(socket(stream))
            };

            handshake(
                stream,
                MtlsTarget {
                    address,
                    sni: TUNNEL_NAME,
                    trust_domain,
                    expect,
                },
                proxy.credentials(),
                STEP_TIMEOUT,
                &[],
            )
        };
        let record = |_, outcome| {
            if let DialOutcome::Failed(error) = outcome {
                drop(first_error.set(error));
            }
        };
        let next = || Some((gateways.pop()?, self.path.timing().attempt_delay()));
        let connected = race(
            next,
            |address| self.path.hedge(move || dial(address)),
            record,
        )
        .await;
        let failed = |message| DialError::Connect(io::Error::other(message));
        let (_, (mut tunnel, _)) = connected.ok_or_else(|| {
            first_error
                .into_inner()
                .unwrap_or_else(|| failed("no east-west gateway has an address"))
        })?;

        let request = TunnelRequest {
            key: self.key.clone(),
            endpoint,
            is_tls,
        };
        let exchange = async {
            request.send(&mut tunnel).await?;
            if is_tls {
                Ok(true)
            } else {
                preamble::read_reply(&mut tunnel).await
            }
        };
        match timeout(STEP_TIMEOUT, exchange).await {
            Ok(Ok(true)) => Ok(Either::Right(tunnel.into())),
            _ => Err(failed(
                "the east-west gateway has not connected to the endpoint",
            )),
        }
    }
}

impl std::fmt::Debug for Tunnels {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Tunnels")
            .field("gateways", &self.gateways)
            .finish_non_exhaustive()
    }
}
