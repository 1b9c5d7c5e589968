//! `link`: shows and changes the network links of a running lab.

use std::path::PathBuf;
use std::process::ExitCode;
use std::time::Duration;

use multi_cluster_e2e_lab::control::{self, Request};
use multi_cluster_e2e_lab::network::quality::{Bandwidth, Loss, delay};
use multi_cluster_e2e_lab::wan::{FlowState, LinkChange, LinkState, LinkStatus, QualityChange};

use super::{LabDir, Output, print};

#[derive(Debug, clap::Args)]
pub(crate) struct Link {
    /// One end: a cluster, `servers` for the federation servers, or with real packets a server such
    /// as server-1. Without ends, all links are shown.
    #[arg(requires = "other")]
    one: Option<String>,
    /// The other end.
    other: Option<String>,
    /// Drop all traffic without closing connections (a black hole).
    #[arg(long, group = "whole", requires = "one")]
    down: bool,
    /// Drop only the traffic from the first end to the second.
    #[arg(long, group = "whole", requires = "one")]
    cut_one_way: bool,
    /// Drop SYNs, so that new connections wait while open ones work. Needs real packets.
    #[arg(long, group = "whole", requires = "one")]
    drop_syn: bool,
    /// List the open TCP connections with packets in the last minute, with a row for each
    /// direction. Needs real packets.
    #[arg(long, group = "whole", requires = "one")]
    connections: bool,
    /// Silently drop all further packets of the open connections with this port, and list the
    /// others. Needs real packets.
    #[arg(long, value_name = "PORT", group = "whole", requires = "one")]
    kill: Option<u16>,
    /// Reset open connections and refuse new ones.
    #[arg(long, group = "whole", requires = "one")]
    reset: bool,
    /// Restore the link as it was when the lab started.
    #[arg(long, group = "whole", requires = "one")]
    heal: bool,
    /// Set the round-trip time, such as 200ms.
    #[arg(long, value_name = "TIME", value_parser = delay, conflicts_with = "whole", requires = "one")]
    delay: Option<Duration>,
    /// Add a random delay of up to this time in each direction.
    #[arg(long, value_name = "TIME", value_parser = delay, conflicts_with = "whole", requires = "one")]
    jitter: Option<Duration>,
    /// Set the packet loss, such as 5%.
    #[arg(
        long,
        value_name = "PERCENT",
        conflicts_with = "whole",
        requires = "one"
    )]
    loss: Option<Loss>,
    /// Set the bandwidth, such as 20mbit: of the link with real packets, of each connection with
    /// proxies.
    #[arg(long, value_name = "RATE", conflicts_with = "whole", requires = "one")]
    bandwidth: Option<Bandwidth>,
    /// Output format.
    #[arg(short, long, value_enum, default_value_t = Output::Table)]
    output: Output,
    /// The socket of `node-links`, instead of a lab.
    #[arg(long, hide = true)]
    socket: Option<PathBuf>,
    #[command(flatten)]
    lab: LabDir,
}

impl Link {
    fn request(&self) -> Request {
        let (Some(one), Some(other)) = (&self.one, &self.other) else {
            return Request::Links;
        };

        let between = [one.clone(), other.clone()];
        match self.kill {
            Some(port) => Request::KillConnection { between, port },
            None if self.connections => Request::Connections { between },
            None => Request::Link {
                between,
                change: self.change(),
            },
        }
    }

    fn change(&self) -> LinkChange {
        match self {
            Self { down: true, .. } => LinkChange::Status(LinkStatus::Down),
            Self {
                cut_one_way: true, ..
            } => LinkChange::CutOneWay,
            Self { drop_syn: true, .. } => LinkChange::Status(LinkStatus::DropSyn),
            Self { reset: true, .. } => LinkChange::Status(LinkStatus::Reset),
            Self { heal: true, .. } => LinkChange::Heal,
            _ => LinkChange::Quality(QualityChange {
                delay: self.delay,
                jitter: self.jitter,
                loss: self.loss,
                bandwidth: self.bandwidth,
            }),
        }
    }
}

/// Runs the command.
pub(crate) async fn run(link: &Link) -> anyhow::Result<ExitCode> {
    let request = link.request();
    let json = match &link.socket {
        Some(socket) => control::send_to_socket(socket, &request).await?,
        None => control::send(&link.lab.dir, &request).await?,
    };

    let text = match (link.output, request) {
        (Output::Json, _) => json,
        (Output::Table, Request::Links | Request::Link { .. }) => {
            link_table(serde_json::from_str(&json)?)
        }
        (Output::Table, _) => connection_table(serde_json::from_str(&json)?),
    };

    print(text.trim_end())?;
    Ok(ExitCode::SUCCESS)
}

fn connection_table(flows: Vec<FlowState>) -> String {
    let mut out = format!(
        "{:<12}  {:<5}  {:<12}  {:<5}  {}\n",
        "FROM", "PORT", "TO", "PORT", "BYTES"
    );

    for FlowState {
        from,
        from_port,
        to,
        to_port,
        bytes,
    } in flows
    {
        out += &format!("{from:<12}  {from_port:<5}  {to:<12}  {to_port:<5}  {bytes}\n");
    }

    out
}

fn link_table(links: Vec<LinkState>) -> String {
    let mut out = format!(
        "{:<24}  {:<5}  {}\n",
        "LINK", "STATE", "ROUND TRIP, +JITTER, LOSS, BANDWIDTH"
    );

    for LinkState {
        between,
        status,
        quality,
        cut_from,
    } in links
    {
        let status = match status {
            LinkStatus::Up if !cut_from.is_empty() => "cut",
            LinkStatus::Up => "up",
            LinkStatus::Down => "down",
            LinkStatus::Reset => "reset",
            LinkStatus::DropSyn => "nosyn",
        };

        let cuts: String = cut_from
            .iter()
            .map(|end| format!(" (drops traffic from {end})"))
            .collect();
        out += &format!("{:<24}  {status:<5}  {quality}{cuts}\n", between.join(" "));
    }

    out
}
