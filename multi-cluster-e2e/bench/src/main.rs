//! `isthmus-bench`: runs benchmarks with real processes in a lab.

use std::net::SocketAddr;
use std::path::PathBuf;
use std::process::ExitCode;
use std::time::Duration;

use clap::{Parser, Subcommand, ValueEnum};
use multi_cluster_e2e_bench::bench_result::BenchResult;
use multi_cluster_e2e_bench::kubernetes::{self, Options};
use multi_cluster_e2e_bench::{
    bench_result, dns, envoy, failover, gateway, growth, idle, ingress, machine, measurements,
    node, plan, propagation, raft, scale, sidecars, trust, wan,
};

/// Many objects are allocated on one thread and freed on another, for which the allocator of glibc
/// takes locks.
#[global_allocator]
static ALLOCATOR: mimalloc::MiMalloc = mimalloc::MiMalloc;

/// Run benchmarks in a temporary lab. The exit code is 0 even if targets are missed.
#[derive(Debug, Parser)]
#[command(name = "isthmus-bench", version, after_help = EXAMPLES)]
struct Arguments {
    /// Print a table, or one JSON object per line.
    #[arg(short, long, value_enum, global = true, default_value_t = Output::Table)]
    output: Output,
    /// The benchmark to run.
    #[command(subcommand)]
    benchmark: Benchmark,
}

const EXAMPLES: &str = "\
Examples:
  isthmus-bench propagation -n 100      time until an export can be used in another cluster
  isthmus-bench propagation --kubernetes -n 200
                                        time from one API server to the Envoy of another cluster
  ISTIOD=/opt/istio isthmus-bench propagation --kubernetes
                                        the same, compared with /opt/istio/pilot-discovery
  isthmus-bench plan                    time to plan one change in a clusterset of 250 clusters
  isthmus-bench failover -n 50          failover time and failed requests
  isthmus-bench failover --geo          spill-over, evacuation and global DNS at a round trip of 80 ms
  isthmus-bench envoy --baseline DIR    CPU time of an Envoy per remote request, compared with the build in DIR
  isthmus-bench gateway --rounds 5      resource usage of a gateway, compared with HAProxy
  isthmus-bench wan --round-trip 200ms  throughput and latency on a long link, compared with direct TCP
  isthmus-bench wan --relays            the same through a relay and NAT, their recovery, and a relay with 200 clusters
  isthmus-bench node --ztunnel FILE     resource usage of node proxies, compared with ztunnel
  isthmus-bench dns --services 5000     queries per second of CPU time, compared with unbound and CoreDNS
  isthmus-bench raft --writers 16,256   writes to three servers, compared with etcd
  isthmus-bench scale --clusters 25 --services 20
                                        propagation time and resource usage with many clusters
  isthmus-bench sidecars --sidecars 100 time until all sidecars of a cluster have a change
  isthmus-bench growth --part ambient   CPU time for one change with 5,000 and 50,000 pods, and with 1,000 nodes
  isthmus-bench ingress --routes 1000   time until a new HTTPRoute responds
  isthmus-bench trust -n 10000          certificates and handshakes, compared with rcgen and rustls
  isthmus-bench measurements            time until figures and problems follow a change of a link
  isthmus-bench idle --seconds 20       CPU and memory usage of an idle lab

Use a release build: cargo build --release --workspace, then target/release/isthmus-bench.";

#[derive(Debug, Clone, Copy, PartialEq, Eq, ValueEnum)]
enum Output {
    Table,
    Json,
}

#[derive(Debug, Subcommand)]
enum Benchmark {
    /// Time from a saved YAML file in one cluster to the first response in another, through the
    /// gateway and Envoy.
    Propagation {
        /// Number of services, exported one by one.
        #[arg(short = 'n', long, default_value_t = 100)]
        samples: u32,
        /// Measure from one API server to the Envoy and the ServiceImports of another cluster
        /// instead.
        #[arg(long)]
        kubernetes: bool,
        /// Number of services that are exported before the measurement.
        #[arg(long, default_value_t = 300, requires = "kubernetes")]
        services: usize,
        /// Total number of their endpoints.
        #[arg(long, default_value_t = 4_000, requires = "kubernetes")]
        endpoints: usize,
        /// Number of exports that are created at the same time; 0 skips this case.
        #[arg(long, default_value_t = 1_000, requires = "kubernetes")]
        burst: usize,
    },
    /// Time to plan one change, compared with planning everything.
    Plan {
        /// Number of clusters.
        #[arg(long, default_value_t = 250)]
        clusters: usize,
        /// Number of services, each exported by four clusters.
        #[arg(long, default_value_t = 5_000)]
        services: usize,
        /// Number of changes.
        #[arg(short = 'n', long, default_value_t = 1_000)]
        samples: usize,
    },
    /// Failover time and failed requests when the target is killed, hangs or is drained under load.
    Failover {
        /// Number of trials for each fault.
        #[arg(short = 'n', long, default_value_t = 50)]
        trials: u32,
        /// Requests per second.
        #[arg(long, default_value_t = 500)]
        rate: u32,
        /// Only these faults.
        #[arg(long, value_enum, value_delimiter = ',')]
        fault: Vec<failover::Fault>,
        /// Measure spill-over, evacuation and global DNS at a round trip of 80 ms instead: all
        /// parts, or these. Needs Envoy.
        #[arg(long, value_enum, value_name = "PART", value_delimiter = ',', num_args = 0..=1, conflicts_with_all = ["trials", "rate", "fault"])]
        geo: Option<Vec<failover::geo::Part>>,
    },
    /// CPU time of a client's Envoy for each request to another cluster.
    Envoy {
        /// Number of measurements.
        #[arg(long, default_value_t = 9)]
        rounds: usize,
        /// Number of requests on each of eight connections in a measurement.
        #[arg(long, default_value_t = 2_000)]
        requests: u32,
        /// Compare with the binaries in this directory, for example those of the last release.
        #[arg(long, value_name = "DIR")]
        baseline: Option<PathBuf>,
    },
    /// Resource usage of a gateway that relays TLS connections, compared with HAProxy.
    Gateway {
        /// Number of measurements of each case.
        #[arg(long, default_value_t = 5)]
        rounds: usize,
        /// Duration of a measurement in seconds.
        #[arg(long, default_value_t = 3)]
        seconds: u64,
        /// Number of idle connections. Each needs two files in the gateway.
        #[arg(long, default_value_t = 4_000)]
        idle: usize,
    },
    /// Throughput and latency on a long link with CUBIC, compared with direct TCP. Needs root and
    /// ip. Only the gateway has to be a release build.
    Wan(wan::Options),
    /// CPU time of two node proxies, compared with ztunnel, and the memory of a full node. Needs
    /// root, ip, nft, nsenter and unshare.
    Node {
        /// Number of measurements of each case.
        #[arg(long, default_value_t = 5)]
        rounds: usize,
        /// A ztunnel that was built with the feature `testing`.
        #[arg(long, value_name = "FILE")]
        ztunnel: Option<PathBuf>,
    },
    /// Resource usage of the DNS server, compared with unbound and CoreDNS. Needs dnsperf.
    Dns {
        /// Number of measurements of each server.
        #[arg(long, default_value_t = 5)]
        rounds: usize,
        /// Duration of a measurement in seconds.
        #[arg(long, default_value_t = 3)]
        seconds: u64,
        /// Number of services.
        #[arg(long, default_value_t = 5_000)]
        services: usize,
    },
    /// The server that `dns` measures.
    #[command(hide = true)]
    DnsServer {
        address: SocketAddr,
        services: usize,
    },
    /// Replicated writes, compared with etcd on the same disk.
    Raft {
        /// Number of concurrent writers; each number is a case.
        #[arg(long, value_delimiter = ',', default_values_t = [1, 16, 256])]
        writers: Vec<usize>,
        /// Size of each value in bytes.
        #[arg(long, default_value_t = 512)]
        bytes: usize,
        /// Number of watchers for one writer; 0 skips this case.
        #[arg(long, default_value_t = 250)]
        watchers: usize,
        /// Duration of each case in seconds.
        #[arg(long, default_value_t = 20)]
        seconds: u64,
    },
    /// Propagation time and resource usage with many clusters.
    Scale {
        /// Number of clusters.
        #[arg(long, default_value_t = 250)]
        clusters: usize,
        /// Number of services that each cluster exports.
        #[arg(long, default_value_t = 100)]
        services: usize,
        /// Number of endpoints of each service.
        #[arg(long, default_value_t = 10)]
        endpoints: u32,
        /// Changes per second in all clusters together.
        #[arg(long, default_value_t = 325)]
        changes: u32,
        /// Duration in seconds.
        #[arg(long, default_value_t = 60)]
        seconds: u64,
        /// Number of other clusters that may import each service [default: all]
        #[arg(long)]
        scope: Option<usize>,
        /// Number of services that each cluster calls all the time, and reports.
        #[arg(long, default_value_t = 0)]
        calls: usize,
    },
    /// Memory, CPU and recovery time of two agent replicas, one of which is killed.
    Replicas {
        /// Number of sidecars.
        #[arg(long, default_value_t = 5_000)]
        sidecars: usize,
        /// Number of services.
        #[arg(long, default_value_t = 2_000)]
        services: usize,
    },
    /// Time until all sidecars of a cluster have a change, and resource usage of their agent.
    Sidecars {
        /// Number of sidecars.
        #[arg(long, default_value_t = 500)]
        sidecars: usize,
        /// Number of services.
        #[arg(long, default_value_t = 1_000)]
        services: usize,
        /// Number of endpoint changes, and of new services.
        #[arg(short = 'n', long, default_value_t = 200)]
        samples: usize,
    },
    /// The cost of changes, proxies and connections at one size, and at ten times that size.
    Growth(growth::Options),
    /// Time until new HTTPRoutes apply at an ingress gateway, and its memory with many routes.
    Ingress {
        /// Number of routes.
        #[arg(long, default_value_t = 5_000)]
        routes: usize,
        /// Number of routes that are added one by one, at each of two sizes.
        #[arg(short = 'n', long, default_value_t = 50)]
        samples: usize,
    },
    /// Issued certificates and TLS handshakes, compared with rcgen and rustls alone.
    Trust {
        /// Number of certificates and of handshakes.
        #[arg(short = 'n', long, default_value_t = 10_000)]
        samples: u32,
    },
    /// How fast and how exactly the figures and problems follow what links and clients do.
    Measurements(measurements::Options),
    /// CPU and memory usage of an idle lab.
    Idle {
        /// Duration in seconds.
        #[arg(long, default_value_t = 20)]
        seconds: u64,
    },
}

fn main() -> ExitCode {
    let arguments = Arguments::parse();
    match run(&arguments) {
        Ok(()) => ExitCode::SUCCESS,
        Err(error) => {
            eprintln!("error: {error:#}");
            ExitCode::from(1)
        }
    }
}

fn run(arguments: &Arguments) -> anyhow::Result<()> {
    if matches!(arguments.benchmark, Benchmark::Node { .. }) {
        node::isolate()?;
    }

    eprintln!("{}", machine::description());
    let runtime = tokio::runtime::Builder::new_multi_thread()
        .worker_threads(2)
        .enable_all()
        .build()?;

    let results: Vec<BenchResult> = runtime.block_on(async {
        match &arguments.benchmark {
            Benchmark::Propagation {
                samples,
                kubernetes: false,
                ..
            } => propagation::measure(*samples).await,
            &Benchmark::Propagation {
                samples,
                services,
                endpoints,
                burst,
                ..
            } => {
                let samples = usize::try_from(samples)?;
                let istiod = std::env::var_os("ISTIOD")
                    .map(|directory| PathBuf::from(directory).join("pilot-discovery"));
                kubernetes::measure(&Options {
                    services,
                    endpoints,
                    samples,
                    burst,
                    istiod,
                })
                .await
            }
            &Benchmark::Plan {
                clusters,
                services,
                samples,
            } => plan::measure(clusters, services, samples),
            Benchmark::Failover {
                geo: Some(parts), ..
            } => failover::geo::measure(parts).await,
            Benchmark::Failover {
                trials,
                rate,
                fault,
                geo: None,
            } => failover::measure(*trials, *rate, fault).await,
            Benchmark::Envoy {
                rounds,
                requests,
                baseline,
            } => envoy::measure(*rounds, *requests, baseline.clone()).await,
            &Benchmark::Gateway {
                rounds,
                seconds,
                idle,
            } => gateway::measure(rounds, seconds, idle).await,
            Benchmark::Wan(options) => wan::measure(options).await,
            Benchmark::Node { rounds, ztunnel } => node::measure(*rounds, ztunnel.as_deref()).await,
            &Benchmark::Dns {
                rounds,
                seconds,
                services,
            } => dns::measure(rounds, seconds, services).await,
            &Benchmark::DnsServer { address, services } => {
                dns::serve(address, services).await.map(|()| Vec::new())
            }
            Benchmark::Raft {
                writers,
                bytes,
                watchers,
                seconds,
            } => {
                let writers = writers.clone();
                let time = Duration::from_secs(*seconds);
                raft::measure(&raft::Options {
                    writers,
                    bytes: *bytes,
                    watchers: *watchers,
                    time,
                })
                .await
            }
            &Benchmark::Scale {
                clusters,
                services,
                endpoints,
                changes,
                seconds,
                scope,
                calls,
            } => {
                let options = scale::Options {
                    clusters,
                    services,
                    endpoints,
                    changes,
                    seconds,
                    scope,
                    calls,
                };

                scale::measure(&options).await
            }
            &Benchmark::Replicas { sidecars, services } => {
                sidecars::replicas::measure(sidecars, services).await
            }
            &Benchmark::Sidecars {
                sidecars,
                services,
                samples,
            } => sidecars::measure(sidecars, services, samples).await,
            Benchmark::Growth(options) => growth::measure(options).await,
            &Benchmark::Ingress { routes, samples } => ingress::measure(routes, samples).await,
            Benchmark::Trust { samples } => trust::measure(*samples),
            Benchmark::Measurements(options) => measurements::measure(options).await,
            Benchmark::Idle { seconds } => idle::measure(*seconds).await,
        }
    })?;

    match arguments.output {
        Output::Json => {
            for result in &results {
                println!("{}", serde_json::to_string(result)?);
            }
        }
        Output::Table => print!("{}", bench_result::table(&results)),
    }

    Ok(())
}
