//! Writes and watches with Isthmus: clusters that publish one export repeatedly, and clusters that
//! watch.

use std::collections::HashMap;
use std::sync::Arc;
use std::time::Duration;

use anyhow::{Context, bail};
use federation_api::federation as wire;
use federation_api::federation::export::{Mtls, Scope};
use federation_api::federation::federation_client::FederationClient;
use federation_api::federation::publish_request::Message as PublishMessage;
use federation_api::federation::publish_response::Message as PublishResult;
use federation_api::federation::watch_response::Message as WatchMessage;
use multi_cluster_e2e_lab::lab::Lab;
use prost::Message;
use tokio::sync::mpsc;
use tokio_stream::wrappers::ReceiverStream;
use tonic::Streaming;

use super::cluster::Cluster;
use super::fanout::{self, FanOut, Watch};
use super::load::{self, Write};
use super::{FollowerKilled, Measured, Options};
use crate::lab::{interruptible, start_servers};

/// Maximum number of writers while a follower is killed.
const FOLLOWER_KILLED_WRITERS: usize = 16;
/// Name prefix of the watched service.
const WATCHED: &str = "watched";

/// Measures each case on the same three servers.
pub(super) async fn measure(options: &Options) -> anyhow::Result<Measured> {
    let lab = start_servers().await?;
    let measured = interruptible(run(&lab, options)).await;
    lab.down().await?;
    measured
}

async fn run(lab: &Arc<Lab>, options: &Options) -> anyhow::Result<Measured> {
    let max_writers = options.writers.iter().max().copied().unwrap_or_default();
    eprintln!("joining {} clusters", max_writers + options.watchers);

    let mut writers = Vec::new();
    for number in 0..max_writers {
        let cluster = Cluster::join(lab, format!("w{number}"), number).await?;
        let scope = Scope::Clusters(wire::ClusterList {
            clusters: vec!["other".to_owned()],
        });
        writers.push(Writer::open(cluster, "own", scope, options.bytes).await?);
    }

    let mut loads = Vec::new();
    for count in &options.writers {
        eprintln!("measuring {count} writers");
        let mut active: Vec<Writer> = writers.drain(..*count).collect();
        loads.push(load::measure(&mut active, options.time).await?);
        writers.extend(active);
    }

    let fan_out = fan_out(lab, options).await?;
    let follower_killed = match options.writers.iter().max() {
        Some(_) => Some(kill_follower(lab, &mut writers, options.time).await?),
        None => None,
    };

    Ok(Measured {
        loads,
        fan_out,
        follower_killed,
    })
}

/// Kills a follower during writes to the other servers.
async fn kill_follower(
    lab: &Lab,
    writers: &mut Vec<Writer>,
    time: Duration,
) -> anyhow::Result<FollowerKilled> {
    let leader = lab.operator()?.status().await?.leader_id;
    let servers = &lab.topology().servers;
    let index = servers
        .iter()
        .position(|server| Some(server.id) != leader)
        .context("there is no follower")?;

    let follower = servers.get(index).context("there is no follower")?.name();
    writers.retain(|writer| writer.number % servers.len() != index);
    writers.truncate(FOLLOWER_KILLED_WRITERS);
    eprintln!(
        "measuring {} writers while {follower} is killed",
        writers.len()
    );

    let before = load::measure(writers, time).await?.samples;
    lab.stop(&follower, true).await?;

    let after = load::run(writers, time).await?.samples;
    Ok(FollowerKilled {
        writers: writers.len(),
        before,
        after,
    })
}

async fn fan_out(lab: &Lab, options: &Options) -> anyhow::Result<Option<FanOut>> {
    if options.watchers == 0 {
        return Ok(None);
    }

    let cluster = Cluster::join(lab, "watched".to_owned(), 0).await?;
    let mut writer = Writer::open(
        cluster,
        WATCHED,
        Scope::All(wire::AllClusters {}),
        options.bytes,
    )
    .await?;

    let mut watchers = Vec::new();
    for number in 0..options.watchers {
        watchers
            .push(Watcher::open(&Cluster::join(lab, format!("v{number}"), number).await?).await?);
    }

    eprintln!("measuring {} watchers", options.watchers);
    fanout::measure(&mut writer, watchers, options.time)
        .await
        .map(Some)
}

/// A cluster that publishes.
struct Writer {
    number: usize,
    requests: mpsc::Sender<wire::PublishRequest>,
    responses: Streaming<wire::PublishResponse>,
    export: wire::Export,
}

impl Writer {
    async fn open(
        cluster: Cluster,
        service: &str,
        scope: Scope,
        bytes: usize,
    ) -> anyhow::Result<Self> {
        let Cluster {
            name,
            number,
            clusterset,
            channel,
        } = cluster;

        let (requests, receiver) = mpsc::channel(1);
        let registration = wire::Registration {
            instance: format!("{number:032x}"),
            network: "n".to_owned(),
            trust_domain: format!("{name}.{clusterset}"),
            version: env!("CARGO_PKG_VERSION").to_owned(),
            ..wire::Registration::default()
        };

        requests
            .send(wire::PublishRequest {
                message: Some(PublishMessage::Hello(registration)),
            })
            .await?;

        let responses = FederationClient::new(channel)
            .publish(ReceiverStream::new(receiver))
            .await?
            .into_inner();

        let mut writer = Self {
            number,
            requests,
            responses,
            export: export(&format!("{service}-{name}"), scope, bytes),
        };

        writer.committed().await?;
        Ok(writer)
    }

    /// Waits until the last message is committed.
    async fn committed(&mut self) -> anyhow::Result<()> {
        let response = self
            .responses
            .message()
            .await?
            .and_then(|response| response.message);

        match response.context("the stream ended")? {
            PublishResult::Committed(_) => Ok(()),
            PublishResult::Compared(_) => bail!("unexpected response: compared"),
            PublishResult::Refused(refused) => {
                bail!("refused ({}): {}", refused.reason, refused.message)
            }
        }
    }
}

impl Write for Writer {
    async fn write(&mut self) -> anyhow::Result<()> {
        self.export.generation += 1;

        // Watchers receive only exports that have changed.
        let ready = u32::try_from(self.export.generation % 1_000)?;
        self.export.localities = vec![wire::Locality {
            zone: String::new(),
            ready,
            total: 1_000,
        }];

        self.requests
            .send(wire::PublishRequest {
                message: Some(PublishMessage::Put(self.export.clone())),
            })
            .await?;
        self.committed().await
    }
}

/// A cluster that watches.
struct Watcher {
    responses: Streaming<wire::WatchResponse>,
}

impl Watcher {
    /// Opens a watch and skips the snapshot.
    async fn open(cluster: &Cluster) -> anyhow::Result<Self> {
        let mut client = FederationClient::new(cluster.channel.clone());
        let request = wire::WatchRequest {
            position: Some(wire::HistoryPosition::default()),
            ..wire::WatchRequest::default()
        };
        let responses = client.watch(request).await?.into_inner();
        let mut watcher = Self { responses };
        while !matches!(watcher.message().await?, WatchMessage::SnapshotEnd(_)) {}
        Ok(watcher)
    }

    async fn message(&mut self) -> anyhow::Result<WatchMessage> {
        let response = self.responses.message().await?.context("the watch ended")?;
        response.message.context("an empty message")
    }
}

impl Watch for Watcher {
    async fn next(&mut self) -> anyhow::Result<()> {
        loop {
            let WatchMessage::Upsert(item) = self.message().await? else {
                continue;
            };

            let item = wire::Item::decode(item.as_ref())?.item;

            let of = |export: &wire::Export| {
                export
                    .service
                    .as_ref()
                    .map(|service| service.name.starts_with(WATCHED))
            };
            if matches!(&item, Some(wire::item::Item::Export(export)) if of(export) == Some(true)) {
                return Ok(());
            }
        }
    }
}

/// An export with an encoded size of about `bytes`.
fn export(name: &str, scope: Scope, bytes: usize) -> wire::Export {
    let service = wire::ServiceId {
        namespace: "bench".to_owned(),
        name: name.to_owned(),
    };

    let port = wire::ServicePort {
        name: "http".to_owned(),
        protocol: wire::Protocol::Tcp.into(),
        port: 80,
        ..wire::ServicePort::default()
    };

    let mut export = wire::Export {
        service: Some(service),
        kind: wire::ExportKind::ClusterSetIp.into(),
        ports: vec![port],
        scope: Some(scope),
        mtls: Some(Mtls::Gateway(wire::GatewayMtls {})),
        localities: vec![wire::Locality {
            zone: String::new(),
            ready: 1,
            total: 1_000,
        }],
        ..wire::Export::default()
    };

    let filler = bytes.saturating_sub(export.encoded_len());
    export.annotations = HashMap::from([("filler".to_owned(), "x".repeat(filler))])
        .into_iter()
        .collect();
    export
}
