//! Asks containerd for its CNI directories. If the chained plugin is not in one of them, containerd
//! starts no pod.
//!
//! CRI-O needs no such test: it ignores a configuration whose plugins it does not find.

use std::collections::HashMap;
use std::fs;
use std::os::unix::net::UnixStream;
use std::path::{Path, PathBuf};
use std::time::{Duration, Instant};

use federation_kit::grpc::connect_unix;
use federation_kit::netns;
use http::uri::PathAndQuery;
use serde::Deserialize;
use tokio::runtime::Handle;
use tonic::client::Grpc;
use tonic::{Code, Request, Status};
use tonic_prost::ProstCodec;

use super::{Cni, RETEST};

/// The node proxy takes no pod while it waits.
const TIMEOUT: Duration = Duration::from_secs(2);

/// The containerd that has started this process.
#[derive(Debug, Default)]
pub(crate) struct Containerd {
    /// `None` for another runtime.
    pub(super) socket: Option<PathBuf>,
    asked_at: Option<Instant>,
    /// The last answer, which outlasts a restart of containerd.
    pub(super) directories: Option<Directories>,
}

/// A part of `cniconfig` in the output of `crictl info`.
#[derive(Debug, Deserialize)]
pub(super) struct Directories {
    #[serde(rename = "PluginConfDir")]
    pub(super) conf_dir: PathBuf,
    #[serde(rename = "PluginDirs")]
    pub(super) bin_dirs: Vec<PathBuf>,
}

#[derive(prost::Message)]
struct StatusRequest {
    #[prost(bool, tag = "1")]
    verbose: bool,
}

#[derive(prost::Message)]
struct StatusResponse {
    #[prost(map = "string, string", tag = "2")]
    info: HashMap<String, String>,
}

impl Containerd {
    /// The parent of a container's first process is the shim, whose arguments name the socket.
    pub(crate) fn of_parent() -> Self {
        let parent = PathBuf::from(format!("/proc/{}", std::os::unix::process::parent_id()));
        let command = fs::read_to_string(parent.join("cmdline")).unwrap_or_default();
        let root = parent.join("root");

        let socket = socket_of_shim(&command).and_then(|path| {
            // containerd has just started this process, so only a security module rejects the
            // connection.
            let path = netns::in_root(&root, || {
                UnixStream::connect(path).and_then(|_| fs::canonicalize(path))
            });
            let path = path.inspect_err(
                |error| tracing::warn!(%error, "cannot ask containerd for its CNI directories"),
            );
            Some(root.join(path.ok()?.strip_prefix("/").ok()?))
        });

        Self {
            socket,
            ..Self::default()
        }
    }

    /// Whether its first answer is missing.
    pub(super) fn is_pending(&self) -> bool {
        self.socket.is_some() && self.directories.is_none()
    }

    /// Blocks the thread, which must belong to the tokio runtime.
    pub(super) fn refresh(&mut self) {
        let Some(socket) = &self.socket else { return };
        if self.asked_at.is_some_and(|at| at.elapsed() < RETEST) {
            return;
        }

        self.asked_at = Some(Instant::now());
        match Handle::current().block_on(async { tokio::time::timeout(TIMEOUT, ask(socket)).await })
        {
            Ok(Ok(Some(directories))) => self.directories = Some(directories),
            Ok(Ok(None)) => self.socket = None,
            // The containerd of Docker does not serve the kubelet.
            Ok(Err(status)) if status.code() == Code::Unimplemented => self.socket = None,
            failure => tracing::debug!(?failure, "containerd does not answer, retrying"),
        }
    }
}

impl Directories {
    /// Resolves symbolic links, so the thread must have the root directory of the node.
    pub(super) fn compare(&self, cni: &Cni) -> Result<(), String> {
        let resolved = |path: &Path| fs::canonicalize(path).unwrap_or_else(|_| path.to_owned());

        for (value, given, used) in [
            (
                "confDir",
                &cni.conf_dir,
                std::slice::from_ref(&self.conf_dir),
            ),
            ("binDir", &cni.bin_dir, self.bin_dirs.as_slice()),
        ] {
            if let Some(first) = used.first()
                && used.iter().all(|path| resolved(path) != resolved(given))
            {
                let given = given.display();
                let first = first.display();
                return Err(format!(
                    "containerd does not use {given}; set ambient.cni.{value}={first}"
                ));
            }
        }

        Ok(())
    }
}

fn socket_of_shim(command: &str) -> Option<&str> {
    let mut arguments = command.split('\0');
    arguments
        .next()
        .filter(|program| program.contains("containerd-shim"))?;
    arguments
        .skip_while(|argument| *argument != "-address")
        .nth(1)
}

async fn ask(socket: &Path) -> Result<Option<Directories>, Status> {
    let mut client = Grpc::new(connect_unix(socket));
    client
        .ready()
        .await
        .map_err(|error| Status::from_error(error.into()))?;

    let method = PathAndQuery::from_static("/runtime.v1.RuntimeService/Status");
    let codec = ProstCodec::<StatusRequest, StatusResponse>::default();
    let status = client
        .unary(Request::new(StatusRequest { verbose: true }), method, codec)
        .await?;

    Ok(status
        .get_ref()
        .info
        .get("cniconfig")
        .and_then(|config| serde_json::from_str(config).ok()))
}
