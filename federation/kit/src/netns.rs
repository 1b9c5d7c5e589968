//! The network namespaces of pods.

mod connections;

use std::collections::{BTreeMap, BTreeSet};
use std::fs::{self, File};
use std::io::{self, Write};
use std::net::IpAddr;
use std::os::fd::OwnedFd;
use std::os::unix::fs::{MetadataExt, chroot};
use std::path::{Path, PathBuf};
use std::process::{Command, Output, Stdio};
use std::sync::OnceLock;
use std::thread;

use nix::ifaddrs::getifaddrs;
use nix::sched::{CloneFlags, setns, unshare};
use nix::sys::socket::{AddressFamily, SockFlag, SockProtocol, SockType, socket};

pub use self::connections::AcceptedConnection;

/// The number of a network namespace.
pub type NetworkId = u64;

/// An open network namespace.
#[derive(Debug)]
pub struct Network {
    /// Its number.
    pub id: NetworkId,
    file: File,
    path: PathBuf,
}

/// The namespace of this process.
static OWN: OnceLock<File> = OnceLock::new();

impl Network {
    /// Opens the namespace of the node. Its connections must never be redirected.
    ///
    /// # Errors
    /// If this process has no access to the processes of the node.
    pub fn of_node() -> io::Result<Self> {
        Self::open(Path::new("/proc/1"))
    }

    fn open(process: &Path) -> io::Result<Self> {
        Self::at(process.join("ns/net"))
    }

    /// Creates a namespace that has only loopback and these rules, for the self-test of a node. It
    /// ends when it is dropped.
    ///
    /// # Errors
    /// With the cause and the next step.
    pub fn with_rules(rules: &str) -> Result<Self, String> {
        let network = on_own_thread(CloneFlags::CLONE_NEWNET, || {
            enable_loopback()?;
            Self::open(Path::new("/proc/thread-self"))
        });

        let network = network.map_err(|error| {
            format!(
                "cannot create a network namespace: {error}; allow the capabilities SYS_ADMIN and NET_ADMIN"
            )
        })?;

        network.nft(rules).map_err(|error| {
            // The first error, and the rule that it is about.
            let first: Vec<_> = error.lines().take(2).map(str::trim).collect();
            format!(
                "the kernel rejects the rules ({}); use a node image with nftables for the family inet, including \
                 its modules ct, nat, redir and reject",
                first.join(": ")
            )
        })?;

        Ok(network)
    }

    /// Opens the namespace at a path in `/proc`, or at one to which a container runtime has bound
    /// it.
    ///
    /// # Errors
    /// If its process has ended.
    pub fn at(path: PathBuf) -> io::Result<Self> {
        let file = File::open(&path)?;
        Ok(Self {
            id: file.metadata()?.ino(),
            file,
            path,
        })
    }

    /// Takes a namespace that another process has opened. It is never [in use](Self::is_in_use).
    ///
    /// # Errors
    /// If the descriptor is invalid.
    pub fn from_descriptor(descriptor: OwnedFd) -> io::Result<Self> {
        let file = File::from(descriptor);
        Ok(Self {
            id: file.metadata()?.ino(),
            file,
            path: PathBuf::new(),
        })
    }

    /// Opens the same namespace again.
    ///
    /// # Errors
    /// If the process has too many open files.
    pub fn descriptor(&self) -> io::Result<OwnedFd> {
        self.file.try_clone().map(Into::into)
    }

    /// Whether the process by which it was found still runs in it.
    pub fn is_in_use(&self) -> bool {
        fs::metadata(&self.path).is_ok_and(|now| now.ino() == self.id)
    }

    /// Runs `work` on this thread in the namespace. Sockets and child processes that it creates
    /// stay there.
    ///
    /// # Errors
    /// Those of `work`, or without the capability `SYS_ADMIN`.
    pub fn enter<T>(&self, work: impl FnOnce() -> io::Result<T>) -> io::Result<T> {
        let own = match OWN.get() {
            Some(own) => own,
            None => File::open("/proc/thread-self/ns/net").map(|file| OWN.get_or_init(|| file))?,
        };
        setns(&self.file, CloneFlags::CLONE_NEWNET)?;
        let _restore = Restore(own);
        work()
    }

    /// The addresses of all its interfaces.
    ///
    /// # Errors
    /// Without the capability `SYS_ADMIN`.
    pub fn addresses(&self) -> io::Result<BTreeSet<IpAddr>> {
        let interfaces = self.enter(|| Ok(getifaddrs()?))?;

        let mut addresses = BTreeSet::new();
        for address in interfaces.filter_map(|interface| interface.address) {
            addresses.extend(address.as_sockaddr_in().map(|it| IpAddr::from(it.ip())));
            addresses.extend(address.as_sockaddr_in6().map(|it| IpAddr::from(it.ip())));
        }
        Ok(addresses)
    }

    /// Runs `nft` in this namespace.
    ///
    /// # Errors
    /// With its output if it fails.
    pub fn nft(&self, rules: &str) -> Result<(), String> {
        match self.enter(|| run_nft(rules)) {
            Ok(output) if output.status.success() => Ok(()),
            Ok(output) => Err(format!(
                "nft: {}",
                String::from_utf8_lossy(&output.stderr).trim()
            )),
            Err(error) => Err(format!("cannot run nft in the network namespace: {error}")),
        }
    }
}

/// Runs `work` with another root directory, such as `/proc/1/root`. Absolute links and child
/// processes then behave as on the node.
///
/// # Errors
/// Those of `work`, or without the capability `SYS_CHROOT`.
pub fn in_root<T: Send>(root: &Path, work: impl FnOnce() -> io::Result<T> + Send) -> io::Result<T> {
    on_own_thread(CloneFlags::CLONE_FS, || {
        chroot(root)?;
        std::env::set_current_dir("/")?;
        work()
    })
}

/// Runs `work` on a thread that does not share `unshared` with the process.
fn on_own_thread<T: Send>(
    unshared: CloneFlags,
    work: impl FnOnce() -> io::Result<T> + Send,
) -> io::Result<T> {
    thread::scope(|scope| {
        let worker = thread::Builder::new().spawn_scoped(scope, || {
            unshare(unshared)?;
            work()
        })?;
        worker
            .join()
            .unwrap_or_else(|panic| std::panic::resume_unwind(panic))
    })
}

/// Does `ip link set lo up`. The kernel handles the request before the write returns.
fn enable_loopback() -> io::Result<()> {
    let length = 32_u32;
    let set_link = 19_u16;
    let is_request = 1_u16;
    let index = 1_u32;
    let up = 1_u32.to_ne_bytes();

    let header: [&[u8]; 4] = [
        &length.to_ne_bytes(),
        &set_link.to_ne_bytes(),
        &is_request.to_ne_bytes(),
        &[0; 8],
    ];

    let link: [&[u8]; 4] = [&[0; 4], &index.to_ne_bytes(), &up, &up];
    let kernel = socket(
        AddressFamily::Netlink,
        SockType::Raw,
        SockFlag::SOCK_CLOEXEC,
        SockProtocol::NetlinkRoute,
    )?;
    File::from(kernel).write_all(&[header.concat(), link.concat()].concat())
}

/// Passes the rules on standard input, because Linux limits an argument to 128 KiB.
fn run_nft(rules: &str) -> io::Result<Output> {
    let mut nft = Command::new("nft")
        .args(["-f", "-"])
        .stdin(Stdio::piped())
        .stdout(Stdio::null())
        .stderr(Stdio::piped())
        .spawn()?;

    let input = nft.stdin.take();
    thread::scope(|scope| {
        // The errors of nft can fill their pipe before it has read all rules. If it ends early, its
        // output has the cause.
        scope.spawn(|| input.map(|mut input| writeln!(input, "{rules}")));
        nft.wait_with_output()
    })
}

/// Returns the thread to a namespace, also after a panic.
struct Restore(&'static File);

impl Drop for Restore {
    fn drop(&mut self) {
        // Otherwise, the thread would open the connections of the process in a pod.
        if setns(self.0, CloneFlags::CLONE_NEWNET).is_err() {
            std::process::abort();
        }
    }
}

/// Finds the network namespaces of pods by the control groups of their processes. The oldest
/// process decides: the pause process, if the runtime has one. Without it, a pod is found only
/// while one of its containers runs.
pub fn find<'a>(
    uids: impl Iterator<Item = &'a String>,
    node: NetworkId,
) -> BTreeMap<String, Network> {
    // The names of control groups have `-` or `_`, depending on the kubelet's cgroup driver.
    let wanted: Vec<_> = uids
        .map(|uid| {
            (
                uid,
                [format!("pod{uid}"), format!("pod{}", uid.replace('-', "_"))],
            )
        })
        .collect();

    if wanted.is_empty() {
        return BTreeMap::new();
    }

    let mut found = BTreeMap::<String, (u64, Network)>::new();

    let processes = fs::read_dir("/proc").into_iter().flatten().flatten();
    for process in processes.map(|entry| entry.path()) {
        let Ok(groups) = fs::read_to_string(process.join("cgroup")) else {
            continue;
        };

        let Some((uid, _)) = wanted
            .iter()
            .find(|(_, names)| names.iter().any(|name| groups.contains(name)))
        else {
            continue;
        };

        // Process ids wrap around, so they do not tell which one is the first.
        let started = start_time(&process)
            .filter(|time| found.get(*uid).is_none_or(|(first, _)| time < first));

        // If the process has ended, its number may belong to another one.
        let network = Network::open(&process)
            .ok()
            .filter(|network| network.id != node);

        if let Some(first) = started.zip(network)
            && fs::read_to_string(process.join("cgroup")).is_ok_and(|now| now == groups)
        {
            found.insert((*uid).clone(), first);
        }
    }

    found
        .into_iter()
        .map(|(uid, (_, network))| (uid, network))
        .collect()
}

/// Field 22 of `stat`, in clock ticks since the boot.
fn start_time(process: &Path) -> Option<u64> {
    fs::read_to_string(process.join("stat"))
        .ok()?
        .rsplit_once(')')?
        .1
        .split_whitespace()
        .nth(19)?
        .parse()
        .ok()
}
