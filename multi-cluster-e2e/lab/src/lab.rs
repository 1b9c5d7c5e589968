//! A running lab. Used by the `up` command, the checks, the scenarios and the benchmarks.

use std::collections::BTreeMap;
use std::path::PathBuf;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use anyhow::{Context, anyhow, bail};
use federation_client::AdminClient;
use federation_model::ClusterId;
use tokio::task::JoinSet;

use crate::binaries::Binaries;
use crate::client::dns::{self, DnsAnswer};
use crate::client::http::{self, HttpResponse};
use crate::layout::{Keep, Layout, remove_all};
use crate::loopback::LoopbackBlock;
use crate::observe::Observer;
use crate::plan::{LabSpec, plan};
use crate::process::reaper::Reaper;
use crate::process::{ProcessSpec, Status, Supervisor, log_tail};
use crate::render::manifests::{ServiceManifest, service_failover_yaml};
use crate::state::{LabState, ProcessState, write_atomically};
use crate::topology::{LabCluster, Topology};
use crate::wait::{Condition, wait_until};
use crate::wan::Wan;
use crate::{admin, launch};

/// How long a process may take to become ready.
const READY_TIMEOUT: Duration = Duration::from_secs(30);
/// Log lines that an error message includes.
const LOG_LINES: usize = 12;

/// Receives progress messages while a lab starts.
pub type Progress = dyn Fn(&str) + Send + Sync;

/// Discards progress messages.
pub fn ignore_progress(_: &str) {}

/// A running lab. Stop it with [`Lab::down`]. If it is dropped or its process is killed, the reaper
/// stops it.
#[derive(Debug)]
pub struct Lab {
    layout: Layout,
    topology: Topology,
    binaries: Binaries,
    // Dropped before the processes end, which may break their open connections.
    wan: Option<Wan>,
    supervisor: Arc<Supervisor>,
    observer: Observer,
    tasks: Mutex<JoinSet<()>>,
    _blocks: Vec<LoopbackBlock>,
}

impl Lab {
    /// Starts a lab in `layout`, and returns when every cluster can call every service that it may
    /// import. If it fails, nothing is left behind.
    pub async fn up(
        spec: &LabSpec,
        layout: Layout,
        progress: &Progress,
    ) -> anyhow::Result<Arc<Self>> {
        let lab = match Self::prepare(spec, layout.clone()) {
            Ok(lab) => Arc::new(lab),
            Err(error) => {
                remove(&layout);
                return Err(error);
            }
        };
        if let Err(error) = launch::start_all(&lab, spec, progress).await {
            lab.down().await?;
            return Err(error);
        }

        Ok(lab)
    }

    /// Starts a lab with random ports in a temporary directory, for tests and measurements.
    pub async fn temporary(spec: LabSpec) -> anyhow::Result<Arc<Self>> {
        Self::up(&spec, Layout::temporary()?, &ignore_progress).await
    }

    /// Plans a lab without starting its daemons.
    pub(crate) fn prepare(spec: &LabSpec, layout: Layout) -> anyhow::Result<Self> {
        let binaries = spec.binaries.clone().map_or_else(Binaries::locate, Ok)?;
        for program in ["isthmus-server", "isthmus-agent", "isthmus-gateway"] {
            binaries.program(program)?;
        }

        if spec.envoy {
            Binaries::envoy()?;
        }

        let previous = LabState::read(layout.root())
            .ok()
            .map(|state| state.topology);
        let (topology, blocks) = plan(spec, &layout, previous.as_ref())?;
        let supervisor = Arc::new(Supervisor::new(Reaper::start(
            &binaries.program("isthmus-lab")?,
        )?));

        for path in layout.removed_at_end() {
            supervisor.remove_on_death(path);
        }

        let open_links = || Wan::open(spec, &topology, &Arc::downgrade(&supervisor));
        let wan = spec.has_links().then(open_links).transpose()?;
        Ok(Self {
            layout,
            topology,
            binaries,
            wan,
            supervisor,
            observer: Observer::new()?,
            tasks: Mutex::default(),
            _blocks: blocks,
        })
    }

    /// Stops all processes and removes the lab's files, except a directory that is to be kept.
    pub async fn down(&self) -> anyhow::Result<()> {
        self.supervisor.stop_all().await;
        let mut tasks = std::mem::take(&mut *self.tasks());
        tasks.shutdown().await;

        let saved = if self.layout.keep() == Keep::Yes {
            self.save()
        } else {
            Ok(())
        };

        remove(&self.layout);
        self.supervisor.dismiss_reaper().await;
        saved
    }

    /// The addresses of all daemons.
    pub fn topology(&self) -> &Topology {
        &self.topology
    }

    /// The addresses of one cluster.
    pub fn cluster(&self, name: &str) -> anyhow::Result<&LabCluster> {
        self.topology.cluster(name)
    }

    /// The lab's files.
    pub fn layout(&self) -> &Layout {
        &self.layout
    }

    /// The programs that it starts.
    pub fn binaries(&self) -> &Binaries {
        &self.binaries
    }

    /// Reads the daemons' `/status` and `/metrics`.
    pub fn observer(&self) -> &Observer {
        &self.observer
    }

    /// A client of the federation's admin API.
    pub fn operator(&self) -> anyhow::Result<AdminClient> {
        admin::connect(&self.layout.admin(), &self.topology.api_addresses())
    }

    /// Starts an additional process, and returns its pid.
    pub fn launch(
        &self,
        name: &str,
        program: PathBuf,
        args: Vec<std::ffi::OsString>,
    ) -> anyhow::Result<u32> {
        let log = self.layout.log(name);
        let pid = self.supervisor.launch(ProcessSpec {
            name: name.to_owned(),
            program,
            args,
            log,
        })?;

        self.save()?;
        Ok(pid)
    }

    /// Runs a task until the lab ends.
    pub(crate) fn spawn(&self, task: impl Future<Output = ()> + Send + 'static) {
        self.tasks().spawn(task);
    }

    fn tasks(&self) -> MutexGuard<'_, JoinSet<()>> {
        self.tasks.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Stops one process: with SIGTERM, or with SIGKILL if `hard`.
    pub async fn stop(&self, name: &str, hard: bool) -> anyhow::Result<()> {
        self.supervisor.stop(name, hard).await?;
        self.save()
    }

    /// Starts a stopped process again, and returns its pid.
    pub async fn start(&self, name: &str) -> anyhow::Result<u32> {
        let pid = self.supervisor.start(name)?;
        self.save()?;
        Ok(pid)
    }

    /// Freezes a process (SIGSTOP). Its connections stay open without an answer.
    pub async fn pause(&self, name: &str) -> anyhow::Result<()> {
        self.supervisor.pause(name).await
    }

    /// Continues a frozen process (SIGCONT).
    pub async fn resume(&self, name: &str) -> anyhow::Result<()> {
        self.supervisor.resume(name).await
    }

    /// The simulated links between clusters. An error if the lab was started without any.
    pub fn wan(&self) -> anyhow::Result<&Wan> {
        self.wan.as_ref().context(
            "this lab simulates no links: start it with `isthmus-lab up --wan east-west=0ms` to be able to change them",
        )
    }

    /// The state of one process.
    pub fn process(&self, name: &str) -> anyhow::Result<Status> {
        self.supervisor.status(name)
    }

    /// The states of all processes, by name.
    pub fn processes(&self) -> BTreeMap<String, Status> {
        self.supervisor.statuses()
    }

    /// Waits until a daemon is ready, and returns how long that took. Fails at once if the daemon
    /// exits.
    pub async fn wait_ready(
        &self,
        name: &str,
        http: std::net::SocketAddr,
    ) -> anyhow::Result<Duration> {
        let poll = || async {
            self.expect_running(name)?;
            Ok(Condition::from_result(self.observer.ready(http).await))
        };
        let waited = wait_until(&format!("{name} to be ready"), READY_TIMEOUT, poll).await;
        waited
            .map(|((), took)| took)
            .map_err(|error| self.with_log(&error, name))
    }

    /// Fails if a process does not run.
    pub(crate) fn expect_running(&self, name: &str) -> anyhow::Result<()> {
        match self.supervisor.status(name)? {
            Status::Running { .. } => Ok(()),
            Status::Stopped => {
                bail!("{name} was stopped; start it with `isthmus-lab start {name}`")
            }
            Status::Exited { how } => bail!("{name} exited unexpectedly ({how})"),
        }
    }

    /// Adds the last log lines of a process to an error.
    pub(crate) fn with_log(&self, error: &anyhow::Error, name: &str) -> anyhow::Error {
        anyhow!(
            "{error:#}\nlast log lines of {name}:\n{}",
            self.log_tail(name)
        )
    }

    /// The last log lines of a process.
    pub fn log_tail(&self, name: &str) -> String {
        log_tail(&self.layout.log(name), LOG_LINES)
    }

    /// Queries a cluster's DNS server.
    pub async fn dig(&self, cluster: &str, name: &str, kind: &str) -> anyhow::Result<DnsAnswer> {
        dns::query(self.cluster(cluster)?.dns, name, kind).await
    }

    /// Sends a GET request as a pod of `cluster` without a proxy.
    pub async fn curl(&self, cluster: &str, url: &str) -> anyhow::Result<HttpResponse> {
        http::get(self.cluster(cluster)?, url).await
    }

    /// Writes a service's manifest to a cluster's YAML directory, atomically.
    pub fn save_manifest(&self, cluster: &str, service: &ServiceManifest) -> anyhow::Result<()> {
        self.save_manifest_text(cluster, &service.file_name(), &service.to_yaml())
    }

    /// Writes any file to a cluster's YAML directory, atomically.
    pub fn save_manifest_text(&self, cluster: &str, file: &str, text: &str) -> anyhow::Result<()> {
        write_atomically(
            &self.cluster(cluster)?.manifests.join(file),
            text.as_bytes(),
        )
    }

    /// Writes a FailoverPolicy for one service to a cluster. `settings` are fields of its `spec` in
    /// YAML's flow style.
    pub fn save_failover_policy(
        &self,
        cluster: &str,
        service: &str,
        settings: &str,
    ) -> anyhow::Result<()> {
        self.save_manifest_text(
            cluster,
            &format!("{service}-failover.yaml"),
            &service_failover_yaml(service, settings),
        )
    }

    /// The original manifest of a sample service.
    pub fn sample_manifest(&self, cluster: &str, service: &str) -> anyhow::Result<ServiceManifest> {
        let index = self
            .topology
            .clusters
            .iter()
            .position(|c| c.id.as_str() == cluster);

        let index = index.with_context(|| format!("this lab has no cluster {cluster:?}"))?;
        let samples = crate::samples::samples(index, &self.cluster_ids());
        let sample = samples.iter().find(|s| s.name == service);
        let sample = sample
            .with_context(|| format!("cluster {cluster} has no sample service {service:?}"))?;
        Ok(ServiceManifest::of_sample(self.cluster(cluster)?, sample))
    }

    /// The ids of all clusters, in order.
    pub fn cluster_ids(&self) -> Vec<ClusterId> {
        self.topology
            .clusters
            .iter()
            .map(|c| c.id.clone())
            .collect()
    }

    /// The present content of `lab.json`.
    pub fn state(&self) -> LabState {
        let with_log = |(name, status): (String, Status)| {
            let log = self.layout.log(&name);
            (name, ProcessState { status, log })
        };

        let processes = self
            .supervisor
            .statuses()
            .into_iter()
            .map(with_log)
            .collect();

        LabState::new(
            &self.layout,
            self.layout.keep() == Keep::No,
            &self.topology,
            processes,
        )
    }

    /// Writes `lab.json`.
    pub(crate) fn save(&self) -> anyhow::Result<()> {
        self.state().write(self.layout.root())
    }
}

/// Removes the lab's temporary files. Errors are logged, because the lab has already ended.
fn remove(layout: &Layout) {
    for path in layout.removed_at_end() {
        if let Err(error) = remove_all(&path) {
            tracing::warn!(%error, "cannot remove a file of the lab: delete it manually");
        }
    }
}
