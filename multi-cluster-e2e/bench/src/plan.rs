//! Time to plan one change, compared with planning everything.

use std::sync::Arc;
use std::time::Instant;

use agent_exports::LocalView;
use agent_imports::{FailoverContext, ImportPlanner, PlanConfig, VipView};
use anyhow::{Context, ensure};
use federation_model::export::{ExportScope, Locality};
use federation_model::{Cluster, ClusterId, Export, FederationView, ServiceId, VipRanges, testing};

use crate::bench_result::BenchResult;
use crate::samples::{Samples, millis};
use crate::scale::member::export;

/// Target for the p50 after one change, in milliseconds.
const TARGET: f64 = 1.0;
/// Number of clusters that export each service.
const EXPORTERS: usize = 4;

/// Plans `changes` changes in a clusterset with this number of clusters and services.
///
/// # Errors
/// If a number is too small.
pub fn measure(
    clusters: usize,
    services: usize,
    changes: usize,
) -> anyhow::Result<Vec<BenchResult>> {
    ensure!(
        clusters >= EXPORTERS && services > 0 && changes > 0,
        "--clusters must be at least {EXPORTERS}, --services and -n at least 1"
    );
    let ids: Vec<ClusterId> = (0..clusters)
        .map(|n| format!("c{n}").parse())
        .collect::<Result<_, _>>()?;
    let mut view = FederationView::default();
    for id in &ids {
        view.clusters.insert(id.clone(), cluster(id));
    }
    for number in 0..services {
        let service: ServiceId = format!("bench/s{number}").parse()?;
        for id in ids.iter().cycle().skip(number).take(EXPORTERS) {
            put(&mut view, export(id, &service, ExportScope::All, 10)?);
        }

        let vip = u32::try_from(number)
            .ok()
            .and_then(|number| VipRanges::DEFAULT.nth(number));
        view.vips
            .insert(service, vip.context("too many services for the VIP range")?);
    }
    // The planning cluster exports nothing, because this would add the work for its own exports.
    let cluster: ClusterId = "local".parse()?;
    let trust_domain = format!("{cluster}.bench").parse()?;
    let vip_view = VipView::unmapped();
    let config = PlanConfig {
        cluster,
        trust_domain,
        bundle: None,
        vip_view,
        listen_ports: None,
        namespaces: None,
        pod_access: Default::default(),
        paths: agent_imports::LocalPaths::default(),
    };
    let local = LocalView::default();
    let conditions = FailoverContext::default();

    let mut planner = ImportPlanner::default();
    let start = Instant::now();
    let mut last = planner.plan(&view, &local, &config, &conditions);
    let full_plan = start.elapsed();
    let mut durations = Samples::default();
    for change in 0..changes {
        let service: ServiceId = format!("bench/s{}", change * 7 % services).parse()?;
        let exporters = view.exports.get(&service).context("no such service")?;
        let mut changed = exporters
            .values()
            .next()
            .context("the service has no exporter")?
            .as_ref()
            .clone();

        // The number of ready endpoints changes, and so does the traffic split.
        let ready = u32::try_from(1 + change % 9)?;

        changed.localities = vec![Locality {
            zone: None,
            ready,
            total: 10,
        }];

        put(&mut view, changed);
        let start = Instant::now();
        let next = planner.plan(&view, &local, &config, &conditions);
        durations.add(start.elapsed());
        ensure!(next != last, "the change did not affect the plan");
        last = next;
    }
    let case = format!("{clusters}x{services}");
    let result = |metric, percent| {
        BenchResult::lower_is_better(
            "plan",
            case.clone(),
            metric,
            "ms",
            durations.percentile_ms(percent),
            durations.count(),
        )
    };
    Ok(vec![
        result("p50", 50)
            .compared_with("planning everything", millis(full_plan))
            .with_target(TARGET),
        result("p99", 99).compared_with("planning everything", millis(full_plan)),
    ])
}

fn put(view: &mut FederationView, export: Export) {
    let exporters = view
        .exports
        .get_or_insert_with(&export.service, Arc::default);
    Arc::make_mut(exporters).insert(export.cluster.clone(), Arc::new(export));
}

fn cluster(id: &ClusterId) -> Cluster {
    Cluster {
        region: Some(testing::parse(id.as_str())),
        trust_domain: testing::parse(&format!("{id}.bench")),
        gateways: vec![testing::gateway("192.0.2.1:15443")],
        ..testing::cluster(id.as_str())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn changes_are_planned_and_measured() {
        let results = measure(5, 10, 20).unwrap();
        assert_eq!((results[0].samples, results[0].target), (20, Some(TARGET)));
        assert!(results[0].theirs.is_some_and(|full_plan| full_plan > 0.0));
        assert!(measure(1, 10, 1).is_err());
    }
}
