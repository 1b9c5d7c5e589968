//! Simulated proxies with seeded Poisson arrivals. The service has a capacity of 100 calls per
//! second.

use federation_model::testing::parse;
use proptest::prelude::Rng as _;
use proptest::test_runner::{RngAlgorithm, TestRng};

use super::proxy_rates::MAX_RATES;
use super::*;

/// Above this demand, traffic spills over.
const SPILL: f64 = 85.0;
/// The number of proxies, and the samples between two reports of each: a gateway, node proxies, a
/// standalone Envoy, sidecars.
const FLEETS: [(u32, u32); 5] = [(1, 4), (60, 4), (1, 8), (1, 20), (40, 20)];

struct Simulation {
    estimator: DemandEstimator,
    random: TestRng,
    now: Instant,
    sample: u32,
    period: u32,
    /// The calls of each proxy since its last report.
    calls: Vec<u32>,
}

impl Simulation {
    fn new((proxies, period): (u32, u32), seed: u8) -> Self {
        let estimator = estimator();
        let random = TestRng::from_seed(RngAlgorithm::ChaCha, &[seed; 32]);
        let calls = vec![0; proxies as usize];

        Self {
            estimator,
            random,
            now: Instant::now(),
            sample: seed.into(),
            period,
            calls,
        }
    }

    /// The demand after each sample.
    fn run(&mut self, rate: f64, seconds: u32) -> Vec<f64> {
        (0..seconds * 4).map(|_| self.step(rate)).collect()
    }

    fn step(&mut self, rate: f64) -> f64 {
        let mut left = rate * SAMPLE_INTERVAL.as_secs_f64();
        loop {
            left += (f64::from(self.random.next_u32().max(1)) / f64::from(u32::MAX)).ln();
            if left <= 0.0 {
                break;
            }
            let proxy = self.random.next_u32() as usize % self.calls.len();
            self.calls[proxy] += 1;
        }

        self.now += SAMPLE_INTERVAL;
        self.sample += 1;

        for (index, calls) in (self.sample..).zip(&mut self.calls) {
            // An idle proxy sends no report.
            if index % self.period == 0 && *calls > 0 {
                let name = (index - self.sample).to_string();
                let interval = SAMPLE_INTERVAL * self.period;
                let report = [(parse("demo/web"), std::mem::take(calls))].into();

                self.estimator.record(
                    Reporter {
                        namespace: "demo",
                        name: &name,
                        interval,
                    },
                    &report,
                    self.now,
                );
            }
        }

        self.estimator.sample(self.now)[&parse("demo/web")].as_f64()
    }
}

fn estimator() -> DemandEstimator {
    let mut estimator = DemandEstimator::default();
    estimator.set_services([&parse("demo/web")]);
    estimator
}

#[test]
fn overload_is_seen_after_two_reports() {
    for (fleet, before) in FLEETS
        .into_iter()
        .flat_map(|fleet| [(fleet, 0.0), (fleet, 60.0)])
    {
        for seed in 0..20 {
            let mut simulation = Simulation::new(fleet, seed);
            simulation.run(before, 35);

            let demand = simulation.run(150.0, 20);
            let after_two_reports = &demand[2 * fleet.1 as usize - 1..];
            assert!(
                after_two_reports.iter().all(|demand| *demand > 100.0),
                "{fleet:?} {seed}: {demand:?}"
            );

            assert!(
                (135.0..165.0).contains(demand.last().unwrap()),
                "{fleet:?} {seed}: {demand:?}"
            );
        }
    }
}

#[test]
fn second_report_of_a_sidecar_corrects_a_partial_first_report() {
    let sidecar = Reporter {
        namespace: "demo",
        name: "sidecar",
        interval: Duration::from_secs(5),
    };
    let web: ServiceId = parse("demo/web");

    // A load of 150/s starts between 1 s and 4 s before the first report.
    for first in [150, 300, 450, 500, 550, 590] {
        let mut estimator = estimator();
        let start = Instant::now();
        estimator.record(sidecar, &[(web.clone(), first)].into(), start);
        for sample in 0..20 {
            estimator.sample(start + SAMPLE_INTERVAL * sample);
        }

        let now = start + sidecar.interval;
        estimator.record(sidecar, &[(web.clone(), 750)].into(), now);
        assert_eq!(
            estimator.sample(now)[&web],
            Rate::per_second(150),
            "{first}"
        );
    }
}

#[test]
fn steady_load_below_the_target_does_not_spill_over() {
    for (seed, fleet) in (0..).zip(FLEETS) {
        let mut simulation = Simulation::new(fleet, seed);
        simulation.run(79.0, 60);

        let demand = simulation.run(79.0, 3_600);
        let spilling = demand.iter().filter(|demand| **demand > SPILL).count();
        assert!(
            spilling * 1_000 <= demand.len(),
            "{fleet:?}: {spilling} samples"
        );

        let changes = demand.windows(2).filter(|pair| pair[0] != pair[1]).count();
        assert!(changes <= 120, "{fleet:?}: {changes} changes in an hour");
    }
}

#[test]
fn demand_decays_to_zero_when_reports_stop() {
    for fleet in FLEETS {
        let mut simulation = Simulation::new(fleet, 1);
        simulation.run(150.0, 40);

        let demand = simulation.run(0.0, 45);
        assert!(
            demand[2 * fleet.1 as usize + 20] < 15.0,
            "{fleet:?}: {demand:?}"
        );
        assert_eq!(demand.last(), Some(&0.0));

        assert!(
            simulation
                .estimator
                .rates
                .current(simulation.now)
                .is_empty()
        );
    }
}

#[test]
fn rare_calls_of_many_proxies_are_not_overestimated() {
    let mut simulation = Simulation::new((100, 4), 1);
    simulation.run(20.0, 40);
    let mean = simulation.run(20.0, 100).iter().sum::<f64>() / 400.0;
    assert!((18.0..22.0).contains(&mean), "{mean}");
}

#[test]
fn delayed_reports_cause_no_peak() {
    let mut estimator = estimator();
    let start = Instant::now();

    let gateway = Reporter {
        namespace: "",
        name: "gateway",
        interval: PROXY_INTERVAL,
    };

    for sample in 0..400 {
        let now = start + SAMPLE_INTERVAL * sample;

        // Every tenth report arrives together with the next one.
        let reports = match sample % 40 {
            36 => 0,
            0 if sample > 0 => 2,
            other => u32::from(other % 4 == 0),
        };

        (0..reports)
            .for_each(|_| estimator.record(gateway, &[(parse("demo/web"), 800)].into(), now));
        assert_eq!(
            estimator.sample(now)[&parse("demo/web")],
            Rate::per_second(800),
            "{sample}"
        );
    }
}

#[test]
fn one_namespace_displaces_neither_the_services_nor_the_proxies_of_others() {
    let services: Vec<ServiceId> = (0..2 * MAX_DEMANDS)
        .map(|number| parse(&format!("a/s{number}")))
        .collect();
    let mut estimator = estimator();
    let now = Instant::now();
    let web = parse("demo/web");
    estimator.set_services(services.iter().chain([&web]));

    let calls = services.iter().map(|id| (id.clone(), 1)).collect();
    let reporter = |namespace, name| Reporter {
        namespace,
        name,
        interval: PROXY_INTERVAL,
    };

    let names: Vec<String> = (0..2 * MAX_RATES / MAX_DEMANDS)
        .map(|number| number.to_string())
        .collect();
    names
        .iter()
        .for_each(|name| estimator.record(reporter("a", name), &calls, now));

    let stored: Rate = estimator
        .rates
        .current(now)
        .into_values()
        .map(|sample| sample.rate)
        .sum();
    assert_eq!(stored.millis(), MAX_RATES as u64 * 1_000);

    estimator.record(reporter("demo", "0"), &[(web.clone(), 150)].into(), now);
    let demand = estimator.sample(now);
    assert_eq!(
        (demand.len(), demand[&web]),
        (MAX_DEMANDS, Rate::per_second(150))
    );
}
