//! Renders `server.toml` for a server behind proxies.

use std::net::SocketAddr;
use std::path::PathBuf;

use federation_model::TrustDomain;
use serde::Serialize;

use super::ServerAddresses;

/// The values of the file.
pub(super) struct Options<'a> {
    pub(super) id: u64,
    pub(super) clusterset: &'a TrustDomain,
    pub(super) data: PathBuf,
    pub(super) ca: PathBuf,
    pub(super) addresses: ServerAddresses,
    /// The initial members, with the addresses of their proxies.
    pub(super) members: &'a [(u64, ServerAddresses)],
    pub(super) join: bool,
}

#[derive(Serialize)]
struct Config<'a> {
    id: u64,
    clusterset: &'a str,
    data_dir: PathBuf,
    api_listen: SocketAddr,
    raft_listen: SocketAddr,
    http_listen: SocketAddr,
    ca: Ca,
    members: Vec<Member>,
    /// Omitted if false, as in the file of an initial member.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    join: bool,
}

#[derive(Serialize)]
struct Ca {
    cert: PathBuf,
    key: PathBuf,
}

#[derive(Serialize)]
struct Member {
    id: u64,
    api: SocketAddr,
    raft: SocketAddr,
}

/// Renders the file.
pub(super) fn render(options: &Options<'_>) -> anyhow::Result<String> {
    let Options {
        id,
        clusterset,
        data,
        ca,
        addresses,
        members,
        join,
    } = options;

    let member = |(id, addresses): &(u64, ServerAddresses)| Member {
        id: *id,
        api: addresses.api.proxy,
        raft: addresses.raft.proxy,
    };

    Ok(toml::to_string(&Config {
        id: *id,
        clusterset: clusterset.as_str(),
        data_dir: data.clone(),
        api_listen: addresses.api.real,
        raft_listen: addresses.raft.real,
        http_listen: addresses.http,
        ca: Ca {
            cert: ca.join("cert.pem"),
            key: ca.join("key.pem"),
        },
        members: members.iter().map(member).collect(),
        join: *join,
    })?)
}
