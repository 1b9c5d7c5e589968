//! Stops each component of a lab in turn. `isthmus status`, `isthmus explain`, the dashboard, the
//! metrics and the alerts show the same problem.

use std::fmt::Write;
use std::time::Instant;

use anyhow::{Context, bail};
use multi_cluster_e2e_lab::lab::Lab;
use multi_cluster_e2e_lab::plan::LabSpec;
use multi_cluster_e2e_lab::ports::PortChoice;
use multi_cluster_e2e_lab::wait::{Condition, wait_until};
use multi_cluster_e2e_lab::wan::LinkChange;
use multi_cluster_e2e_scenarios::{TIMEOUT, run_isthmus};
use serde_json::Value;

use super::files::{array, text};
use super::prometheus::Prometheus;

/// What is stopped.
enum Component {
    /// Processes, which are killed.
    Processes(&'static [&'static str]),
    /// Connections from the first cluster to the second. They are held, as if all packets were
    /// lost.
    Link([&'static str; 2]),
}

impl Component {
    async fn stop(&self, lab: &Lab) -> anyhow::Result<()> {
        match self {
            Self::Processes(names) => {
                for name in *names {
                    lab.stop(name, true).await?;
                }
                Ok(())
            }
            Self::Link([from, to]) => lab
                .wan()?
                .change([from, to], &LinkChange::CutOneWay)
                .map(drop),
        }
    }

    async fn start(&self, lab: &Lab) -> anyhow::Result<()> {
        match self {
            Self::Processes(names) => {
                for name in *names {
                    lab.start(name).await?;
                }
                Ok(())
            }
            Self::Link([from, to]) => lab.wan()?.change([from, to], &LinkChange::Heal).map(drop),
        }
    }
}

/// A fault and what all views show.
struct Fault {
    name: &'static str,
    stopped: Component,
    /// The problem, by its possible names in JSON and metrics.
    problems: &'static [&'static str],
    alert: &'static str,
    /// The calling cluster and service to explain, and the health of these calls.
    calls: (&'static str, &'static str, &'static str),
}

const FAULTS: [Fault; 7] = [
    Fault {
        name: "gateway of west",
        stopped: Component::Processes(&["west-gateway"]),
        problems: &["no_gateway"],
        alert: "IsthmusOutage",
        calls: ("east", "demo/echo", "down"),
    },
    Fault {
        name: "agent of west",
        stopped: Component::Processes(&["west-agent"]),
        problems: &["agent_disconnected"],
        alert: "IsthmusDegraded",
        calls: ("east", "demo/echo", "degraded"),
    },
    Fault {
        name: "endpoint in west",
        stopped: Component::Processes(&["west-echo-1"]),
        problems: &["connections_fail"],
        alert: "IsthmusOutage",
        calls: ("east", "demo/echo", "down"),
    },
    Fault {
        name: "link from east to west",
        stopped: Component::Link(["east", "west"]),
        problems: &["link_down"],
        alert: "IsthmusOutage",
        calls: ("east", "demo/echo", "down"),
    },
    Fault {
        name: "link from west to east",
        stopped: Component::Link(["west", "east"]),
        problems: &["link_down"],
        // East gets no responses either, and both directions are one problem.
        alert: "IsthmusOutage",
        calls: ("west", "demo/whoami", "degraded"),
    },
    Fault {
        name: "one of three servers",
        stopped: Component::Processes(&["server-3"]),
        problems: &["no_spare"],
        alert: "IsthmusQuorumAtRisk",
        calls: ("east", "demo/echo", "healthy"),
    },
    Fault {
        name: "quorum of the servers",
        stopped: Component::Processes(&["server-2", "server-3"]),
        // Depends on which server was the leader.
        problems: &["no_leader", "no_quorum"],
        alert: "IsthmusControlPlaneDown",
        calls: ("east", "demo/echo", "healthy"),
    },
];

/// A view of the health.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum View {
    Status,
    Explain,
    Dashboard,
    Metrics,
    Alerts,
}

const VIEWS: [View; 5] = [
    View::Status,
    View::Explain,
    View::Dashboard,
    View::Metrics,
    View::Alerts,
];

impl View {
    /// Whether the view shows the fault.
    async fn shows(
        self,
        fault: &Fault,
        lab: &Lab,
        prometheus: &Prometheus<'_>,
    ) -> anyhow::Result<bool> {
        let http = lab.topology().servers.first().context("no server")?.http;
        let has_problem = |problems: &[Value], field: &str| {
            let codes = problems
                .iter()
                .flat_map(|problem| [&problem[field], &problem["cause"]]);
            codes
                .filter_map(Value::as_str)
                .any(|code| fault.problems.contains(&code))
        };

        Ok(match self {
            Self::Status => {
                let status = run_isthmus(lab, &["status", "-o", "json"]).await?;
                has_problem(
                    array(&serde_json::from_str(&status.stdout)?, "/problems"),
                    "problem",
                )
            }
            Self::Explain => {
                let (from, service, health) = fault.calls;
                let args = ["explain", service, "--from", from, "-o", "json"];
                let explained: Value =
                    serde_json::from_str(&run_isthmus(lab, &args).await?.stdout)?;
                explained["health"] == health
            }
            Self::Dashboard => {
                let overview = lab
                    .observer()
                    .get(http, "/dashboard/api/v1/overview")
                    .await?;
                has_problem(
                    array(&serde_json::from_str(&overview)?, "/problems"),
                    "code",
                )
            }
            Self::Metrics => {
                let metrics = lab.observer().get(http, "/metrics").await?;
                let series = |problem: &&str| format!("isthmus_problems{{problem=\"{problem}\"");
                let mut expected = fault.problems.iter().map(series);
                expected.any(|series| metrics.lines().any(|line| line.starts_with(&series)))
            }
            Self::Alerts => {
                let alerts = prometheus.get("alerts", &[]).await?;
                array(&alerts, "/alerts").iter().any(|alert| {
                    let problem = text(alert, "/labels/problem");
                    let names_problem = problem.is_empty() || fault.problems.contains(&problem);
                    text(alert, "/labels/alertname") == fault.alert && names_problem
                })
            }
        })
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn all_views_show_the_same_problem() -> anyhow::Result<()> {
    let clusters = vec!["east".parse()?, "west".parse()?];
    let spec = LabSpec {
        servers: 3,
        clusters,
        wan: "east-west=1ms".parse()?,
        ports: PortChoice::Random,
        ..LabSpec::default()
    };

    let lab = Lab::temporary(spec).await?;
    let prometheus = Prometheus::start(&lab).await?;
    let mut table = String::from("seconds until each view showed the fault\n");

    for fault in &FAULTS {
        wait_healthy(&lab).await?;
        let alert_cleared = || async {
            let fires = View::Alerts.shows(fault, &lab, &prometheus).await?;
            Ok(if fires {
                Condition::NotMet(fault.alert.to_owned())
            } else {
                Condition::Met(())
            })
        };

        wait_until(
            "the alert of an earlier fault to clear",
            TIMEOUT,
            alert_cleared,
        )
        .await?;

        let started = Instant::now();
        fault.stopped.stop(&lab).await.with_context(|| fault.name)?;
        write!(table, "{:<24}", fault.name)?;

        let mut open = VIEWS.to_vec();

        let mut seconds = VIEWS.map(|_| 0.0);
        while !open.is_empty() {
            // Calls reveal a failed endpoint, and show that earlier failures are over.
            let _answered = lab
                .curl("east", "http://echo.demo.svc.clusterset.local:8080/")
                .await;

            for (view, seconds) in VIEWS.iter().zip(&mut seconds) {
                if open.contains(view) && view.shows(fault, &lab, &prometheus).await? {
                    open.retain(|other| other != view);
                    *seconds = started.elapsed().as_secs_f64();
                }
            }

            if started.elapsed() > TIMEOUT {
                let (from, service, _) = fault.calls;
                let explained = run_isthmus(&lab, &["explain", service, "--from", from]).await?;
                let check = run_isthmus(&lab, &["check"]).await?;
                bail!(
                    "{}: {open:?} do not show the fault\n{explained}\n{check}\n{table}",
                    fault.name
                );
            }
        }

        for (view, seconds) in VIEWS.iter().zip(seconds) {
            write!(table, "  {view:?} {seconds:.1}")?;
        }

        table.push('\n');
        fault
            .stopped
            .start(&lab)
            .await
            .with_context(|| fault.name)?;
    }

    println!("{table}");
    lab.down().await
}

/// Waits until `isthmus check` finds no problem.
async fn wait_healthy(lab: &Lab) -> anyhow::Result<()> {
    let check = || async {
        let _answered = lab
            .curl("east", "http://echo.demo.svc.clusterset.local:8080/")
            .await;
        let output = run_isthmus(lab, &["check"]).await?;
        Ok(if output.code == Some(0) {
            Condition::Met(())
        } else {
            Condition::NotMet(output.to_string())
        })
    };

    wait_until("isthmus check to find no problem", 3 * TIMEOUT, check)
        .await
        .map(drop)
}
