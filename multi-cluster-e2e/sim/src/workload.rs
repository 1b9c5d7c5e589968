//! The load of a run: clusters change their exports, and an operator creates join tokens, drains
//! clusters and grants hosts.

use std::collections::BTreeSet;
use std::convert::Infallible;
use std::sync::Arc;
use std::time::Duration;

use federation_model::global_host::HostGrant;
use federation_model::{
    ClusterId, Command, DrainOptions, DrainScope, ExportScope, Operator, ServiceId, State,
    TokenHash, Traffic, UnixMillis,
};

use crate::agent;
use crate::random::Random;
use crate::simulation::Simulation;

/// The services that clusters export. All clusters use the same names, so that they share VIPs.
const SERVICES: [&str; 4] = ["demo/a", "demo/b", "demo/c", "demo/d"];

/// Changes exports of random clusters until the run ends. `pace` is the shortest and longest pause
/// in milliseconds.
pub async fn change_exports(simulation: &Simulation, pace: (u64, u64)) -> Infallible {
    let clusters = simulation.clusters();

    let mut version = 0;
    loop {
        let (low, high) = pace;
        tokio::time::sleep(simulation.random.millis(low, high)).await;

        let cluster = usize::try_from(simulation.random.number(0, clusters.len() as u64 - 1))
            .unwrap_or_default();

        let Some(service) = simulation
            .random
            .pick(&SERVICES)
            .and_then(|name| name.parse::<ServiceId>().ok())
        else {
            continue;
        };

        version += 1;

        let removed = simulation.random.permille(200);

        let scope = random_scope(simulation, &clusters);
        simulation.change_desired(cluster, |cluster, desired| {
            if removed {
                desired.exports.remove(&service);
            } else {
                let key = (service.clone(), cluster.clone(), version);
                simulation
                    .oracle
                    .history()
                    .scopes
                    .insert(key, scope.clone());
                let export = agent::export(cluster, &service, version, scope);
                desired.exports.insert(service, Arc::new(export));
            }
        });
    }
}

fn random_scope(simulation: &Simulation, clusters: &[ClusterId]) -> ExportScope {
    if simulation.random.permille(500) {
        return ExportScope::All;
    }

    let mut named = BTreeSet::new();
    for cluster in clusters {
        if simulation.random.permille(400) {
            named.insert(cluster.clone());
        }
    }

    ExportScope::Clusters(named)
}

/// Creates join tokens at random servers until the run ends.
pub async fn create_tokens(simulation: &Simulation) -> Infallible {
    let mut number = 0_u64;
    loop {
        tokio::time::sleep(simulation.random.millis(50, 1_500)).await;
        let nodes: Vec<_> = simulation.nodes().values().cloned().collect();
        let (Some(node), Some(cluster)) = (
            simulation.random.pick(&nodes),
            simulation.clusters().first().cloned(),
        ) else {
            continue;
        };

        number += 1;
        let mut hash = TokenHash([0; 32]);
        for (byte, digit) in hash.0.iter_mut().zip(number.to_be_bytes()) {
            *byte = digit;
        }

        let expires = UnixMillis(u64::MAX);
        let proposed = node.propose(vec![Command::CreateToken {
            hash,
            cluster,
            expires,
            by: None,
        }]);

        if let Ok(Ok(committed)) = tokio::time::timeout(Duration::from_secs(5), proposed).await {
            simulation
                .oracle
                .token_acknowledged(hash, committed.revision);
        }
    }
}

/// Drains, aborts drains and grants a host at random servers until the run ends.
pub async fn steer_traffic(simulation: &Simulation) -> Infallible {
    loop {
        tokio::time::sleep(simulation.random.millis(200, 3_000)).await;
        let nodes: Vec<_> = simulation.nodes().values().cloned().collect();
        let Some(node) = simulation.random.pick(&nodes) else {
            continue;
        };
        if let Some(command) = node.read(|state, _| random_steering(&simulation.random, state)) {
            let _ = tokio::time::timeout(Duration::from_secs(5), node.propose(vec![command])).await;
        }
    }
}

/// Drains neither expire nor take time, because a run ends when the catalog stops changing.
fn random_steering(random: &Random, state: &State) -> Option<Command> {
    let cluster = random.pick(&Vec::from_iter(state.clusters()))?.id.clone();

    let by = Operator::from_certificate("sim");
    Some(match random.number(0, 3) {
        0 => {
            let grants = [(cluster, HostGrant::default())].into();
            Command::GrantHost {
                host: "www.example.com".parse().ok()?,
                grants,
                by,
            }
        }
        1 => {
            let (cluster, scope, drain) = random.pick(&Vec::from_iter(state.all_drains()))?;
            let cluster = cluster.clone();
            let scope = scope.clone();
            let service = random.pick(&SERVICES)?.parse().ok()?;

            Command::AbortDrain {
                cluster,
                scope,
                started_at: drain.at,
                service,
                failed_share: 500,
            }
        }
        _ => Command::StartDrain {
            cluster,
            scope: random
                .pick(&["*", "demo/a", "zone=a"])?
                .parse::<DrainScope>()
                .ok()?,
            to: random.pick(&[Traffic::NONE, Traffic::percent(50), Traffic::ALL])?,
            duration_ms: 0,
            options: DrainOptions {
                close_after_ms: Some(0),
                ..DrainOptions::default()
            },
            checked_at: Some(state.drain_sequence()),
            by,
        },
    })
}
