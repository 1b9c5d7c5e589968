//! `gather`: one archive for a bug report. What cannot be read is listed in it, and stops nothing.

mod kept;
mod redact;
mod text;

use std::fs::OpenOptions;
use std::os::unix::fs::OpenOptionsExt;
use std::path::{Path, PathBuf};
use std::rc::Rc;
use std::time::{Duration, SystemTime};

use flate2::Compression;
use flate2::write::GzEncoder;
use futures::future::{LocalBoxFuture, join_all};
use futures::{FutureExt, StreamExt, TryFutureExt, stream};
use serde::Serialize;
use serde_json::json;

use super::{audit, clusters, services, status, version};
use crate::arguments::{ConnectionArgs, GatherArgs};
use crate::client::Client;
use crate::failure::{Failure, Kind};
use crate::home::Home;
use crate::kubectl::{Cluster, Pages};
use crate::kubernetes::Pod;
use crate::output::Report;
use crate::setup::helm::crd_names;
use crate::setup::{Progress, facts};

/// Concurrent `kubectl` processes for each cluster.
const CONCURRENCY: usize = 4;
const FILE_TIMEOUT: Duration = Duration::from_secs(60);
const OWN: &str = "--selector=app.kubernetes.io/part-of=isthmus";
/// File names, and what `kubectl get` reads for them. None includes Secrets.
const OBJECTS: [(&str, &[&str]); 8] = [
    ("nodes", &["nodes"]),
    (
        "system",
        &[
            "deployments,statefulsets,daemonsets,pods,services,configmaps,poddisruptionbudgets",
            "--all-namespaces",
            OWN,
        ],
    ),
    (
        "namespace",
        &["events,endpointslices,leases,persistentvolumeclaims,networkpolicies"],
    ),
    (
        "coredns",
        &[
            "--namespace=kube-system",
            "configmap/coredns",
            "configmap/coredns-custom",
        ],
    ),
    (
        "imports",
        &[
            "services,endpointslices",
            "--all-namespaces",
            "--selector=app.kubernetes.io/managed-by=isthmus",
        ],
    ),
    (
        "gateways",
        &["gateways.gateway.networking.k8s.io", "--all-namespaces"],
    ),
    (
        "httproutes",
        &["httproutes.gateway.networking.k8s.io", "--all-namespaces"],
    ),
    (
        "grpcroutes",
        &["grpcroutes.gateway.networking.k8s.io", "--all-namespaces"],
    ),
];

/// A written archive.
#[derive(Debug, Serialize)]
pub(super) struct Gathered {
    file: PathBuf,
    files: usize,
    /// What could not be read, and why.
    errors: Vec<String>,
}

/// A path in the archive, and its redacted content.
type Entry = (String, Result<String, Failure>);

pub(super) async fn run(
    connection: &ConnectionArgs,
    arguments: &GatherArgs,
) -> Result<Gathered, Failure> {
    let progress = Progress::new(0);
    let selected = Home::new(connection)
        .load()?
        .select(
            &arguments.clusters.contexts,
            arguments.clusters.system_namespace.as_deref(),
        )
        .await;

    progress.step("reading the federation servers");

    let mut entries = of_servers(connection).await;
    match selected {
        Ok(clusters) => entries.extend(
            join_all(
                clusters
                    .iter()
                    .map(|cluster| of_cluster(cluster, &progress)),
            )
            .await
            .into_iter()
            .flatten(),
        ),
        // Clustersets without Kubernetes have no context.
        Err(failure) => entries.push(("clusters".to_owned(), Err(failure))),
    }

    let mut files = Vec::new();

    let mut errors = Vec::new();
    for (path, content) in entries {
        match content {
            Ok(content) => files.push((path, content)),
            Err(failure) => errors.push(text::without_credentials(&format!(
                "{path}: {}",
                failure.cause()
            ))),
        }
    }

    files.push((
        "errors.txt".to_owned(),
        errors.iter().map(|error| format!("{error}\n")).collect(),
    ));

    let seconds = SystemTime::UNIX_EPOCH
        .elapsed()
        .unwrap_or_default()
        .as_secs();
    let file = arguments
        .file
        .clone()
        .unwrap_or_else(|| format!("isthmus-{seconds}.tar.gz").into());

    write(&file, &files, seconds).map_err(|error| {
        Failure::new(
            Kind::Usage,
            format!("cannot write {}: {error}", file.display()),
        )
        .hint("choose another path with --file")
    })?;

    Ok(Gathered {
        file,
        files: files.len(),
        errors,
    })
}

async fn of_servers(connection: &ConnectionArgs) -> Vec<Entry> {
    fn entry(name: &str, report: Result<impl Serialize, Failure>) -> Entry {
        (
            format!("{name}.json"),
            report.map(|report| redact::page(json!(report))),
        )
    }

    let mut entries = vec![entry("version", Ok(version::fetch(connection).await))];
    match Client::connect(connection).await {
        Ok(client) => entries.extend([
            entry("status", status::fetch(&client).await),
            entry("clusters", clusters::fetch(&client).await),
            entry("services", services::fetch(&client, true).await),
            entry("audit", audit::fetch(&client, 0, 1_000).await),
        ]),
        Err(failure) => entries.push(("status.json".to_owned(), Err(failure))),
    }

    entries
}

async fn of_cluster(cluster: &Cluster, progress: &Progress) -> Vec<Entry> {
    progress.step(format_args!("reading {}", cluster.context));
    let directory = cluster
        .context
        .replace(|c: char| !c.is_ascii_alphanumeric() && c != '-', "_");

    let pods = match async {
        facts::uid(cluster)
            .await
            .and(cluster.list::<Pod>(&["pods", OWN]).await)
    }
    .await
    {
        Ok(pods) => pods,
        Err(failure) => return vec![(directory, Err(failure))],
    };

    let list = async |arguments: &[&str]| cluster.get(arguments).await.map(redact::objects);
    let crds = crd_names();
    let mut reads: Vec<(String, LocalBoxFuture<'_, Result<String, Failure>>)> = Vec::new();
    reads.extend(
        OBJECTS.map(|(name, arguments)| (format!("{name}.json"), list(arguments).boxed_local())),
    );

    reads.extend(crds.iter().map(|crd| {
        (
            format!("{crd}.json"),
            async { list(&[crd, "--all-namespaces"]).await }.boxed_local(),
        )
    }));

    reads.extend(pods.iter().flat_map(|pod| of_pod(cluster, pod)));
    let entries = stream::iter(reads).map(async |(name, read)| {
        let content = tokio::time::timeout(FILE_TIMEOUT, read).await;
        (
            format!("{directory}/{name}"),
            content.unwrap_or_else(|_| Err(Failure::new(Kind::Unreachable, "timed out"))),
        )
    });
    entries.buffered(CONCURRENCY).collect().await
}

fn of_pod<'a>(
    cluster: &'a Cluster,
    pod: &'a Pod,
) -> Vec<(String, LocalBoxFuture<'a, Result<String, Failure>>)> {
    let name = pod.name();
    let log = move |previous| {
        async move {
            cluster
                .run(&["logs", name, "--tail=5000", previous])
                .await
                .map(|log| text::log(&log))
        }
        .boxed_local()
    };

    let mut reads = vec![(format!("{name}/log.txt"), log("--previous=false"))];
    if pod.container_status().restart_count > 0 {
        reads.push((format!("{name}/previous-log.txt"), log("--previous")));
    }

    let admin = pod
        .container()
        .ports
        .into_iter()
        .filter(|port| port.name == "http");

    for port in admin.filter_map(|port| u16::try_from(port.container_port).ok()) {
        // The port closes when both pages are read.
        let pages = Pages::open(name, cluster.forward(name, port))
            .map_ok(Rc::new)
            .boxed_local()
            .shared();

        let get = |path| {
            pages
                .clone()
                .and_then(move |pages| async move { pages.get(path).await })
        };

        let status = get("status").map(|page| {
            let page = serde_json::from_str(&page?)
                .map_err(|_| Failure::new(Kind::Refused, "the page is not JSON"))?;
            Ok(redact::page(page))
        });

        reads.push((format!("{name}/status.json"), status.boxed_local()));
        reads.push((
            format!("{name}/metrics.txt"),
            get("metrics")
                .map_ok(|page| text::metrics(&page))
                .boxed_local(),
        ));
    }

    reads
}

fn write(file: &Path, files: &[(String, String)], unix_seconds: u64) -> std::io::Result<()> {
    let output = OpenOptions::new()
        .write(true)
        .create_new(true)
        .mode(0o600)
        .open(file)?;

    let mut archive = tar::Builder::new(GzEncoder::new(output, Compression::default()));
    for (path, content) in files {
        let mut header = tar::Header::new_gnu();
        header.set_size(content.len() as u64);
        header.set_mode(0o600);
        header.set_mtime(unix_seconds);
        archive.append_data(&mut header, format!("isthmus/{path}"), content.as_bytes())?;
    }

    archive.into_inner()?.finish().map(drop)
}

impl Report for Gathered {
    fn to_text(&self) -> String {
        let mut text = format!("Wrote {} files to {}\n", self.files, self.file.display());
        if !self.errors.is_empty() {
            text.push_str(&format!(
                "{} could not be read; see errors.txt in the archive\n",
                self.errors.len()
            ));
        }
        text + "It has the names and addresses of your clusters and services. Review it before you publish it\n"
    }
}
