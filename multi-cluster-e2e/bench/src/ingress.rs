//! An ingress gateway with many HTTPRoutes, in the shapes of the public gateway-api-bench: an API
//! server, an agent and a real Envoy.
//!
//! - `attached`: a fifth of the routes is created at once. The time ends when the status of the
//!   Gateway counts them all.
//! - `new route`: a route is created, among a fiftieth of the routes and among all. The time ends
//!   with its first response.
//! - `all routes`: the memory with all routes, and the requests to the first route that have failed
//!   meanwhile.
//!
//! Each route has its own host and Service. An API server allows no endpoint on loopback, so the
//! requests match a second rule, which redirects.

mod envoy;
mod resources;

use std::net::{Ipv4Addr, SocketAddr};
use std::ops::Range;
use std::time::{Duration, Instant};

use anyhow::{Context, ensure};
use futures::{StreamExt, TryStreamExt, stream};
use reqwest::{Client, StatusCode, redirect};
use serde_json::Value;
use tokio::time::{sleep, timeout};

use self::resources::{GATEWAY, GATEWAY_NAME};
use crate::bench_result::BenchResult;
use crate::kubernetes::CONCURRENCY;
use crate::kubernetes::services::{NAMESPACE, Service, services};
use crate::lab::{interruptible, wait_idle};
use crate::program::unused_address;
use crate::samples::{Samples, millis};
use crate::sidecars::cluster::MeshCluster;

/// Maximum time of a measurement.
const TIMEOUT: Duration = Duration::from_secs(300);
/// Target for the time of a new route among all routes, compared with that among few.
const TARGET_GROWTH: f64 = 3.0;
/// The pause between two requests.
const POLL: Duration = Duration::from_millis(2);

struct Run<'a> {
    cluster: &'a MeshCluster,
    /// The listener of the gateway.
    address: SocketAddr,
    client: Client,
    /// The backend of each route.
    services: Vec<Service>,
}

/// Measures with this number of routes.
///
/// # Errors
/// If a binary is missing, or the setup fails.
pub async fn measure(routes: usize, samples: usize) -> anyhow::Result<Vec<BenchResult>> {
    ensure!(
        samples > 0 && routes >= 5 * samples,
        "-n must be at least 1, and at most a fifth of --routes"
    );

    let cluster = MeshCluster::start_with(
        "[sidecars.ingress]\nservice_type = 'ClusterIP'\n",
        resources::crds(),
    )
    .await?;
    let run = Run {
        cluster: &cluster,
        address: (Ipv4Addr::LOCALHOST, unused_address().await?.port()).into(),
        client: Client::builder()
            .no_proxy()
            .redirect(redirect::Policy::none())
            .timeout(Duration::from_secs(10))
            .build()?,
        services: services(routes, routes),
    };

    let measured = interruptible(run.measure(samples)).await;
    let measured = measured.map_err(|error| cluster.with_log(&error));
    cluster.stop().await?;
    measured
}

impl Run<'_> {
    async fn measure(&self, samples: usize) -> anyhow::Result<Vec<BenchResult>> {
        let routes = self.services.len();
        let few = routes.div_ceil(50);
        let batch = routes / 5;

        eprintln!("writing {routes} Services");
        self.cluster.create_services(&self.services).await?;
        for object in resources::gateway(self.address.port()) {
            self.cluster.objects.apply(object).await?;
        }
        envoy::start(self.cluster).await?;
        self.cluster.wait_idle().await?;

        self.attach(0..few).await?;
        self.wait_for_response(0).await?;

        let grow = async {
            let among_few = self.add_one_by_one(few..few + samples).await?;
            let next = few + samples;
            let attached = self.attach(next..next + batch).await?;
            self.attach(next + batch..routes - samples).await?;
            let among_all = self.add_one_by_one(routes - samples..routes).await?;
            anyhow::Ok((among_few, attached, among_all))
        };

        let mut failures = 0.0;
        let (among_few, attached, among_all) = tokio::select! {
            times = grow => times?,
            never = self.count_failures(&mut failures) => match never {},
        };

        let result = |case: String, metric, unit, value| {
            BenchResult::lower_is_better("ingress", case, metric, unit, value, 1)
        };
        let mut results = vec![result(
            format!("attached {batch}"),
            "time",
            "ms",
            millis(attached),
        )];
        for (metric, percent) in [("p50", 50), ("p99", 99)] {
            let time = BenchResult {
                samples: among_all.count(),
                ..result(
                    format!("new route at {routes}"),
                    metric,
                    "ms",
                    among_all.percentile_ms(percent),
                )
            };
            let time = time.compared_with(format!("at {few}"), among_few.percentile_ms(percent));
            results.push(time.with_target_ratio(TARGET_GROWTH));
        }

        let all = |metric, unit, value| result(format!("all {routes} routes"), metric, unit, value);
        results.extend([
            all(
                "agent-rss",
                "MB",
                self.cluster.megabytes(&self.cluster.agent.agent_name())?,
            ),
            all("envoy-rss", "MB", self.cluster.megabytes(envoy::NAME)?),
            all("failures", "", failures).with_target(0.0),
        ]);
        Ok(results)
    }

    /// Creates the next routes at once. Returns the time until the Gateway counts them.
    async fn attach(&self, routes: Range<usize>) -> anyhow::Result<Duration> {
        eprintln!("growing to {} routes", routes.end);
        let start = Instant::now();
        let create = routes.clone().map(|route| self.create_route(route));
        stream::iter(create)
            .buffer_unordered(CONCURRENCY)
            .try_collect::<()>()
            .await?;

        let has_all = |gateway: Option<&Value>| {
            let attached = gateway?.pointer("/status/listeners/0/attachedRoutes")?;
            (*attached == routes.end).then(|| start.elapsed())
        };
        self.cluster
            .objects
            .wait_until(GATEWAY, (NAMESPACE, GATEWAY_NAME), TIMEOUT, has_all)
            .await
    }

    async fn add_one_by_one(&self, routes: Range<usize>) -> anyhow::Result<Samples> {
        self.cluster.wait_idle().await?;
        wait_idle(&self.cluster.lab, envoy::NAME).await?;

        let mut times = Samples::default();
        for route in routes {
            let start = Instant::now();
            self.create_route(route).await?;
            self.wait_for_response(route).await?;
            times.add(start.elapsed());
        }
        Ok(times)
    }

    async fn create_route(&self, route: usize) -> anyhow::Result<()> {
        let service = self
            .services
            .get(route)
            .context("there is no such Service")?;
        self.cluster
            .objects
            .apply(resources::route(route, &service.name))
            .await
            .map(drop)
    }

    async fn count_failures(&self, failures: &mut f64) -> std::convert::Infallible {
        loop {
            if !self.responds(0).await {
                *failures += 1.0;
            }
            sleep(10 * POLL).await;
        }
    }

    async fn wait_for_response(&self, route: usize) -> anyhow::Result<()> {
        let poll = async {
            while !self.responds(route).await {
                sleep(POLL).await;
            }
        };
        timeout(TIMEOUT, poll)
            .await
            .with_context(|| format!("route {route} does not respond"))
    }

    async fn responds(&self, route: usize) -> bool {
        let request = self.client.get(format!(
            "http://{}{}",
            self.address,
            resources::REDIRECT_PATH
        ));
        let response = request.header("host", resources::host(route)).send().await;
        response.is_ok_and(|response| response.status() == StatusCode::FOUND)
    }
}
