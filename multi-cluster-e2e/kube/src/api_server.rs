//! Starts and stops one API server with its etcd.

use std::ffi::OsString;
use std::net::SocketAddr;
use std::path::{Path, PathBuf};
use std::time::Duration;

use anyhow::{Context, anyhow, bail};
use kube::config::{KubeConfigOptions, Kubeconfig};
use multi_cluster_e2e_lab::binaries::Binaries as IsthmusBinaries;
use multi_cluster_e2e_lab::ca::write_secret;
use multi_cluster_e2e_lab::loopback::LoopbackBlock;
use multi_cluster_e2e_lab::ports::{PortChoice, Ports};
use multi_cluster_e2e_lab::process::reaper::Reaper;
use multi_cluster_e2e_lab::process::{ProcessSpec, Status, Supervisor, log_tail};
use multi_cluster_e2e_lab::wait::{Condition, wait_until};
use nix::sys::signal::{Signal, kill};
use nix::unistd::Pid;
use tempfile::TempDir;

use crate::audit::{self, AuditEvent, AuditMark};
use crate::binaries::Binaries;
use crate::objects::{Kind, Objects};
use crate::options::{ADMIN, Options, User};
use crate::{certificates, crds, kubeconfig};

/// How long an API server may take to become ready. It usually needs 5 s, and much longer on a
/// machine that also compiles.
const READY_TIMEOUT: Duration = Duration::from_secs(120);
/// Log lines that an error message includes.
const LOG_LINES: usize = 15;
const ETCD: &str = "etcd";
const API: &str = "kube-apiserver";
const CONTROLLERS: &str = "kube-controller-manager";
/// The controllers that work without nodes and pods.
const ENABLED_CONTROLLERS: &str = "namespace-controller,garbage-collector-controller,endpointslice-controller,\
                               serviceaccount-controller,service-lb-controller";
/// A documentation address (RFC 5737), because the API server refuses to advertise a loopback
/// address. It is not published.
const ADVERTISED_ADDRESS: &str = "192.0.2.1";
const AUDIT_POLICY: &str = "apiVersion: audit.k8s.io/v1\nkind: Policy\nomitStages: [RequestReceived]\nrules: [{level: Metadata}]\n";

/// A running API server. Stop it with [`ApiServer::stop`]. If it is dropped or the test is killed,
/// the reaper kills its processes and removes its directory.
#[derive(Debug)]
pub struct ApiServer {
    // Drop order: the processes, then their directory, then their address.
    supervisor: Supervisor,
    dir: TempDir,
    _block: LoopbackBlock,
    address: SocketAddr,
    ca: String,
}

impl ApiServer {
    /// Starts an API server and waits until it is ready.
    ///
    /// # Errors
    /// If a program is missing, or a process exits or is not ready in time. The error contains the
    /// end of its log.
    pub async fn start(options: Options) -> anyhow::Result<Self> {
        let binaries = Binaries::find()?;
        let reaper = Reaper::start(&IsthmusBinaries::locate()?.program("isthmus-lab")?)?;
        let block = LoopbackBlock::reserve_one()?;
        let ip = block.daemon_address();
        let dir = TempDir::with_prefix("isthmus-kube-")?;
        let supervisor = Supervisor::new(reaper);
        supervisor.remove_on_death(dir.path().to_owned());
        certificates::create(dir.path(), ip)?;

        let ca = std::fs::read_to_string(dir.path().join("ca.crt"))?;
        let mut ports = Ports::new(PortChoice::Random);
        let clients = ports.pick(ip, 0)?;
        let peers = ports.pick(ip, 0)?;
        let address = ports.pick(ip, 0)?;

        let this = Self {
            supervisor,
            dir,
            _block: block,
            address,
            ca,
        };

        this.write_users(&options)?;
        this.launch(&binaries, ETCD, &etcd_args(this.path(), clients, peers))?;

        this.launch(
            &binaries,
            API,
            &api_args(this.path(), clients, address, options.audit),
        )?;

        this.wait_ready().await?;
        if options.controller_manager {
            this.launch(
                &binaries,
                CONTROLLERS,
                &controller_args(&this.kubeconfig(ADMIN)?, this.path()),
            )?;
            this.wait_for_controllers().await?;
        }

        Ok(this)
    }

    /// Stops all processes and waits until they have ended.
    pub async fn stop(self) {
        // A frozen process does not handle SIGTERM.
        let _ = self.thaw();
        let _ = self.set_etcd_frozen(false);
        self.supervisor.stop_all().await;
        self.supervisor.dismiss_reaper().await;
    }

    /// The address on which it listens.
    pub fn address(&self) -> SocketAddr {
        self.address
    }

    /// The certificate of its CA, as PEM.
    pub fn ca(&self) -> &str {
        &self.ca
    }

    /// Writes a kubeconfig for `user`. The file exists as long as this value.
    ///
    /// # Errors
    /// If the file cannot be written.
    pub fn kubeconfig(&self, user: &str) -> anyhow::Result<PathBuf> {
        let path = self.path().join(format!("{user}.kubeconfig"));
        write_secret(&path, &self.kubeconfig_text(user, &self.ca))?;
        Ok(path)
    }

    /// Renders a kubeconfig for `user` that trusts `ca` (PEM), which may be a wrong CA.
    pub fn kubeconfig_text(&self, user: &str, ca: &str) -> String {
        kubeconfig::text(self.address, ca, user)
    }

    /// Creates a client for `user`.
    ///
    /// # Errors
    /// If the kubeconfig is invalid. The client does not connect yet.
    pub async fn client(&self, user: &str) -> anyhow::Result<kube::Client> {
        let file = Kubeconfig::from_yaml(&self.kubeconfig_text(user, &self.ca))?;
        let config =
            kube::Config::from_custom_kubeconfig(file, &KubeConfigOptions::default()).await?;
        Ok(kube::Client::try_from(config)?)
    }

    /// Access to its objects as [`ADMIN`].
    ///
    /// # Errors
    /// See [`Self::client`].
    pub async fn objects(&self) -> anyhow::Result<Objects> {
        Ok(Objects::new(self.client(ADMIN).await?))
    }

    /// Installs the CRDs in `files` (YAML), and waits until they are served.
    ///
    /// # Errors
    /// If a file cannot be read or the API server refuses it.
    pub async fn install_crds(&self, files: &[PathBuf]) -> anyhow::Result<()> {
        crds::install(&self.objects().await?, files).await
    }

    /// Kills the API server and leaves etcd running.
    ///
    /// # Errors
    /// If it was never started.
    pub async fn stop_api(&self) -> anyhow::Result<()> {
        self.supervisor.stop(API, true).await
    }

    /// Starts the API server again, with the same data on the same address, and waits until it is
    /// ready.
    ///
    /// # Errors
    /// If it already runs or does not become ready.
    pub async fn start_api(&self) -> anyhow::Result<()> {
        self.supervisor.start(API)?;
        self.wait_ready().await
    }

    /// Freezes the API server (SIGSTOP): connections stay open, but get no response.
    ///
    /// # Errors
    /// If it does not run.
    pub fn freeze(&self) -> anyhow::Result<()> {
        self.signal(API, Signal::SIGSTOP)
    }

    /// Continues a frozen API server.
    ///
    /// # Errors
    /// If it does not run.
    pub fn thaw(&self) -> anyhow::Result<()> {
        self.signal(API, Signal::SIGCONT)
    }

    /// Freezes or continues etcd. Meanwhile, the API server keeps its connections and watches open.
    ///
    /// # Errors
    /// If etcd does not run.
    pub fn set_etcd_frozen(&self, is_frozen: bool) -> anyhow::Result<()> {
        self.signal(
            ETCD,
            if is_frozen {
                Signal::SIGSTOP
            } else {
                Signal::SIGCONT
            },
        )
    }

    /// The states of its processes, by name.
    pub fn processes(&self) -> std::collections::BTreeMap<String, Status> {
        self.supervisor.statuses()
    }

    /// The present end of the audit log.
    ///
    /// # Errors
    /// If there is no audit log.
    pub fn audit_mark(&self) -> anyhow::Result<AuditMark> {
        audit::mark(&self.audit_log())
    }

    /// All requests answered since `since`.
    ///
    /// # Errors
    /// If there is no audit log, or it cannot be parsed.
    pub fn audit(&self, since: &AuditMark) -> anyhow::Result<Vec<AuditEvent>> {
        audit::since(&self.audit_log(), since)
    }

    /// All requests answered since `since` that change objects.
    ///
    /// # Errors
    /// See [`Self::audit`].
    pub fn audit_writes(&self, since: &AuditMark) -> anyhow::Result<Vec<AuditEvent>> {
        Ok(self
            .audit(since)?
            .into_iter()
            .filter(AuditEvent::is_write)
            .collect())
    }

    fn audit_log(&self) -> PathBuf {
        self.path().join("audit.log")
    }

    fn path(&self) -> &Path {
        self.dir.path()
    }

    fn log(&self, name: &str) -> PathBuf {
        self.path().join(format!("{name}.log"))
    }

    fn write_users(&self, options: &Options) -> anyhow::Result<()> {
        let admin = User {
            name: ADMIN.to_owned(),
            groups: vec!["system:masters".to_owned()],
        };

        let tokens: String = std::iter::once(&admin)
            .chain(&options.users)
            .map(User::csv)
            .collect();
        write_secret(&self.path().join("tokens.csv"), &tokens)?;
        write_secret(&self.path().join("audit-policy.yaml"), AUDIT_POLICY)
    }

    fn launch(&self, binaries: &Binaries, name: &str, args: &[String]) -> anyhow::Result<()> {
        let args = args.iter().map(OsString::from).collect();
        let program = binaries.program(name);
        self.supervisor
            .launch(ProcessSpec {
                name: name.to_owned(),
                program,
                args,
                log: self.log(name),
            })
            .map(drop)
    }

    async fn wait_ready(&self) -> anyhow::Result<()> {
        let client = self.client(ADMIN).await?;
        let poll = || async {
            for name in [ETCD, API] {
                if let Status::Exited { how } = self.supervisor.status(name)? {
                    bail!("{name} exited unexpectedly ({how})");
                }
            }

            let request = http::Request::get("/readyz").body(Vec::new())?;
            let response = client.request_text(request).await;
            Ok(Condition::from_result(
                response.map(drop).context("/readyz does not return 200"),
            ))
        };

        match wait_until("the API server to be ready", READY_TIMEOUT, poll).await {
            Ok(_) => Ok(()),
            Err(error) => Err(anyhow!(
                "{error:#}\n{}\n{}",
                self.log_tail(ETCD),
                self.log_tail(API)
            )),
        }
    }

    /// Waits until the controllers have created the default service account, without which no pod
    /// can be created.
    async fn wait_for_controllers(&self) -> anyhow::Result<()> {
        let objects = self.objects().await?;
        let poll = || async {
            let found = objects
                .get(Kind::SERVICE_ACCOUNT, "default", "default")
                .await?;
            Ok(found.map_or_else(
                || Condition::NotMet("no default service account".to_owned()),
                |_| Condition::Met(()),
            ))
        };

        let waited = wait_until(
            "the controllers to create the default service account",
            READY_TIMEOUT,
            poll,
        )
        .await;

        waited
            .map(drop)
            .map_err(|error| anyhow!("{error:#}\n{}", self.log_tail(CONTROLLERS)))
    }

    fn log_tail(&self, name: &str) -> String {
        format!(
            "last log lines of {name}:\n{}",
            log_tail(&self.log(name), LOG_LINES)
        )
    }

    fn signal(&self, name: &str, signal: Signal) -> anyhow::Result<()> {
        let pid = self
            .supervisor
            .status(name)?
            .pid()
            .with_context(|| format!("{name} does not run"))?;

        // The pid cannot be reused before the signal: this process reaps it, and no test stops and
        // freezes at the same time.
        kill(Pid::from_raw(pid.try_into()?), signal)
            .with_context(|| format!("cannot send {signal} to {name}"))
    }
}

fn etcd_args(dir: &Path, clients: SocketAddr, peers: SocketAddr) -> Vec<String> {
    vec![
        format!("--data-dir={}", dir.join("etcd").display()),
        format!("--listen-client-urls=http://{clients}"),
        format!("--advertise-client-urls=http://{clients}"),
        format!("--listen-peer-urls=http://{peers}"),
        format!("--initial-advertise-peer-urls=http://{peers}"),
        format!("--initial-cluster=default=http://{peers}"),
        // Test data need not survive a power failure.
        "--unsafe-no-fsync".to_owned(),
        "--log-level=warn".to_owned(),
    ]
}

fn api_args(dir: &Path, etcd: SocketAddr, address: SocketAddr, audit: bool) -> Vec<String> {
    let file = |name: &str| dir.join(name).display().to_string();
    let mut args = vec![
        format!("--etcd-servers=http://{etcd}"),
        format!("--bind-address={}", address.ip()),
        format!("--secure-port={}", address.port()),
        format!("--advertise-address={ADVERTISED_ADDRESS}"),
        "--endpoint-reconciler-type=none".to_owned(),
        format!("--tls-cert-file={}", file("tls.crt")),
        format!("--tls-private-key-file={}", file("tls.key")),
        "--service-cluster-ip-range=10.96.0.0/16".to_owned(),
        "--service-account-issuer=https://kubernetes.default.svc".to_owned(),
        format!("--service-account-key-file={}", file("sa.pub")),
        format!("--service-account-signing-key-file={}", file("sa.key")),
        "--authorization-mode=RBAC".to_owned(),
        format!("--token-auth-file={}", file("tokens.csv")),
        "--disable-admission-plugins=ServiceAccount".to_owned(),
        "--profiling=false".to_owned(),
    ];

    if audit {
        args.push(format!("--audit-policy-file={}", file("audit-policy.yaml")));
        args.push(format!("--audit-log-path={}", file("audit.log")));
    }

    args
}

fn controller_args(kubeconfig: &Path, dir: &Path) -> Vec<String> {
    vec![
        format!("--kubeconfig={}", kubeconfig.display()),
        format!(
            "--service-account-private-key-file={}",
            dir.join("sa.key").display()
        ),
        format!("--root-ca-file={}", dir.join("ca.crt").display()),
        format!("--controllers={ENABLED_CONTROLLERS}"),
        "--leader-elect=false".to_owned(),
        "--secure-port=0".to_owned(),
    ]
}
