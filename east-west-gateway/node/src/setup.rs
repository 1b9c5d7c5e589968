//! All that needs the processes, the files or the container runtime of the node.
//!
//! In the chart, `isthmus-node setup` does this in a pod of its own, which has no token and no
//! network listener. The proxy sends it requests over a Unix socket, and is not trusted.

mod message;
pub(crate) mod process;

use std::collections::{BTreeMap, BTreeSet};
use std::net::IpAddr;
use std::os::fd::OwnedFd;
use std::os::unix::net::UnixStream;
use std::path::PathBuf;
use std::time::Duration;
use std::{fmt, io};

use agent_inject::ambient::rules::{self, ProbeSecret};
use federation_kit::exit::{Exit, Failure, OrExit};
use federation_kit::netns::{self, Network};
use serde::{Deserialize, Serialize};

use crate::cni::{Containerd, Plugin};
use crate::config::KubernetesConfig;

/// The environment variable with the socket of `isthmus-node setup`. Without it, the proxy does
/// that work itself.
const SOCKET_VARIABLE: &str = "ISTHMUS_SETUP_SOCKET";
/// Timeout of each read and write. A request can wait for containerd and for `nft`.
const TIMEOUT: Duration = Duration::from_secs(20);

/// Both processes can have different releases, so new fields need a default.
#[derive(Debug, Serialize, Deserialize)]
pub(crate) enum Request {
    Ping,
    /// Opens the network namespaces of these pods, if they have a process.
    Locate(BTreeSet<PodUid>),
    Prepare(Preparation),
}

/// What the node needs for its ambient pods.
#[derive(Debug, Serialize, Deserialize)]
pub(crate) struct Preparation {
    /// The pods that the CNI plugin holds after a reboot.
    pub(crate) held: BTreeSet<PodUid>,
    /// The secrets for the probes of the kubelet.
    pub(crate) probed: BTreeMap<IpAddr, ProbeSecret>,
    /// Whether another process may have written the rules of the node.
    pub(crate) is_takeover: bool,
}

#[derive(Debug, Default, Serialize, Deserialize)]
#[serde(default)]
pub(crate) struct Response {
    /// The pods whose namespaces are in `descriptors`, in the same order.
    pub(crate) located: Vec<PodUid>,
    #[serde(skip)]
    pub(crate) descriptors: Vec<OwnedFd>,
    pub(crate) plugin_failure: Option<String>,
    pub(crate) rules_failure: Option<String>,
}

/// The UID of a pod. It is safe as a file name.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(try_from = "String")]
pub(crate) struct PodUid(pub(crate) String);

impl TryFrom<String> for PodUid {
    type Error = &'static str;

    fn try_from(text: String) -> Result<Self, &'static str> {
        let is_allowed = |byte: u8| byte.is_ascii_alphanumeric() || byte == b'-';

        if (1..=64).contains(&text.len()) && text.bytes().all(is_allowed) {
            Ok(Self(text))
        } else {
            Err("invalid UID of a pod")
        }
    }
}

/// Where the requests of the proxy go.
#[derive(Debug)]
pub(crate) enum Setup {
    InProcess(Box<NodeSetup>),
    Socket(PathBuf),
}

impl Setup {
    pub(crate) fn new(settings: &KubernetesConfig) -> Result<Self, Failure> {
        match std::env::var_os(SOCKET_VARIABLE) {
            Some(path) => Ok(Self::Socket(path.into())),
            None => Ok(Self::InProcess(Box::new(NodeSetup::new(settings)?))),
        }
    }

    /// Blocks the thread, which must belong to the tokio runtime.
    pub(crate) fn call(&mut self, request: Request) -> Result<Response, String> {
        let path = match self {
            Self::InProcess(setup) => {
                return setup.handle(request).map_err(|error| error.to_string());
            }
            Self::Socket(path) => path,
        };

        let exchange = |stream: UnixStream| {
            message::send(&stream, &request, &[])?;
            let (response, descriptors) = message::receive(&stream)?;
            Ok(Response {
                descriptors,
                ..response
            })
        };
        UnixStream::connect(path)
            .and_then(exchange)
            .map_err(|error| {
                format!("the pod isthmus-node-setup of this node does not answer: {error}")
            })
    }
}

pub(crate) struct NodeSetup {
    host: Network,
    plugin: Option<Plugin>,
    /// By the UID of the pod.
    located: BTreeMap<String, Network>,
    /// What the rules of the node have.
    probed: Option<BTreeMap<IpAddr, ProbeSecret>>,
}

impl NodeSetup {
    fn new(settings: &KubernetesConfig) -> Result<Self, Failure> {
        let host = Network::of_node().map_err(|error| {
            format!("no access to the processes of the node; hostPID and SYS_PTRACE are required: {error}")
        });
        let plugin = |cni| Plugin::new(cni, "/proc/1/root".into(), Containerd::of_parent());

        Ok(Self {
            host: host.or_exit(Exit::Unavailable)?,
            plugin: settings.cni.clone().map(plugin),
            located: BTreeMap::new(),
            probed: None,
        })
    }

    fn handle(&mut self, request: Request) -> io::Result<Response> {
        match request {
            Request::Ping => Ok(Response::default()),
            Request::Locate(uids) => self.locate(&uids),
            Request::Prepare(preparation) => Ok(self.prepare(preparation)),
        }
    }

    fn locate(&mut self, uids: &BTreeSet<PodUid>) -> io::Result<Response> {
        self.located
            .retain(|uid, network| uids.contains(&PodUid(uid.clone())) && network.is_in_use());

        let missing = uids
            .iter()
            .map(|uid| &uid.0)
            .filter(|uid| !self.located.contains_key(*uid));
        let found = netns::find(missing, self.host.id);
        self.located.extend(found);

        Ok(Response {
            located: self.located.keys().cloned().map(PodUid).collect(),
            descriptors: self
                .located
                .values()
                .map(Network::descriptor)
                .collect::<io::Result<_>>()?,
            ..Response::default()
        })
    }

    fn prepare(&mut self, preparation: Preparation) -> Response {
        let mut response = Response::default();

        if let Some(plugin) = &mut self.plugin {
            let held = preparation.held.iter().map(|uid| uid.0.as_str()).collect();
            response.plugin_failure = plugin.hold(&held, &self.host).err();
        }

        if preparation.is_takeover || self.probed.as_ref() != Some(&preparation.probed) {
            response.rules_failure = self
                .host
                .nft(&rules::mark_probes(&preparation.probed))
                .err();
            self.probed = response
                .rules_failure
                .is_none()
                .then_some(preparation.probed);
        }

        response
    }
}

impl fmt::Debug for NodeSetup {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("NodeSetup").finish_non_exhaustive()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn request_cannot_name_a_path_as_a_pod() {
        for uid in ["../../etc/cron.d/x", "a/b", ".", "", &"a".repeat(65)] {
            let request =
                serde_json::json!({"Prepare": {"held": [uid], "probed": {}, "is_takeover": false}});
            assert!(serde_json::from_value::<Request>(request).is_err(), "{uid}");
        }
    }
}
