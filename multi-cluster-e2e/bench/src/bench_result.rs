//! Results of benchmarks, as a table or as JSON lines.

use std::fmt::Write;

use serde::Serialize;

/// One result. Programs read the JSON form, so field names and values must not change.
#[derive(Debug, Clone, PartialEq, Serialize)]
pub struct BenchResult {
    /// Name of the benchmark.
    pub bench: &'static str,
    /// Part of the benchmark.
    pub case: String,
    /// What was measured.
    pub metric: &'static str,
    /// Unit of the values.
    pub unit: &'static str,
    /// Whether lower or higher values are better.
    pub better: Better,
    /// Value of Isthmus.
    pub ours: f64,
    /// Name of the program compared with, if any.
    pub peer: Option<String>,
    /// Value of that program.
    pub theirs: Option<f64>,
    /// `ours` divided by `theirs`.
    pub ratio: Option<f64>,
    /// Number of measurements.
    pub samples: u64,
    /// Target for `ours`, or for `ratio`.
    pub target: Option<f64>,
    /// Whether the target was met.
    pub met: Option<bool>,
}

/// Direction of better values.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize)]
#[serde(rename_all = "lowercase")]
pub enum Better {
    /// Lower values are better.
    Lower,
    /// Higher values are better.
    Higher,
}

impl Better {
    fn is_met(self, value: f64, target: f64) -> bool {
        match self {
            Self::Lower => value <= target,
            Self::Higher => value >= target,
        }
    }
}

impl BenchResult {
    /// A result for which lower values are better.
    pub fn lower_is_better(
        bench: &'static str,
        case: impl Into<String>,
        metric: &'static str,
        unit: &'static str,
        ours: f64,
        samples: u64,
    ) -> Self {
        let case = case.into();
        let better = Better::Lower;
        let peer = None;
        let theirs = None;
        let ratio = None;
        let target = None;
        let met = None;

        Self {
            bench,
            case,
            metric,
            unit,
            better,
            ours,
            peer,
            theirs,
            ratio,
            samples,
            target,
            met,
        }
    }

    /// A result for which higher values are better.
    pub fn higher_is_better(
        bench: &'static str,
        case: impl Into<String>,
        metric: &'static str,
        unit: &'static str,
        ours: f64,
        samples: u64,
    ) -> Self {
        Self {
            better: Better::Higher,
            ..Self::lower_is_better(bench, case, metric, unit, ours, samples)
        }
    }

    /// Adds the value of another program from the same run.
    #[must_use]
    pub fn compared_with(mut self, peer: impl Into<String>, theirs: f64) -> Self {
        self.ratio = Some(self.ours / theirs);
        self.peer = Some(peer.into());
        self.theirs = Some(theirs);
        self
    }

    /// Adds a target for the value.
    #[must_use]
    pub fn with_target(mut self, target: f64) -> Self {
        self.target = Some(target);
        self.met = Some(self.better.is_met(self.ours, target));
        self
    }

    /// Adds a target for the ratio.
    #[must_use]
    pub fn with_target_ratio(mut self, target: f64) -> Self {
        self.target = Some(target);
        self.met = self.ratio.map(|ratio| self.better.is_met(ratio, target));
        self
    }
}

/// Formats results as a table.
pub fn table(results: &[BenchResult]) -> String {
    let mut out = format!(
        "{:<22} {:<24} {:<10} {:>12} {:<6} {:>8}  {:<16} {}\n",
        "BENCHMARK", "CASE", "METRIC", "VALUE", "UNIT", "SAMPLES", "TARGET", "COMPARISON"
    );

    for result in results {
        let target = match (result.target, result.met) {
            (Some(target), Some(true)) => format!("{target}: met"),
            (Some(target), _) => format!("{target}: MISSED"),
            (None, _) => "-".to_owned(),
        };

        let comparison = match (&result.peer, result.theirs, result.ratio) {
            (Some(peer), Some(theirs), Some(ratio)) => format!("{ratio:.2} x {peer} ({theirs:.3})"),
            _ => "-".to_owned(),
        };

        // Writing to a `String` cannot fail.
        let _ = writeln!(
            out,
            "{:<22} {:<24} {:<10} {:>12.3} {:<6} {:>8}  {target:<16} {comparison}",
            result.bench, result.case, result.metric, result.ours, result.unit, result.samples
        );
    }

    out
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn json_format_is_stable() {
        let result = BenchResult::lower_is_better("propagation", "gateway", "p99", "ms", 12.5, 100)
            .with_target(100.0);
        let json = serde_json::to_string(&result).unwrap();
        assert_eq!(
            json,
            r#"{"bench":"propagation","case":"gateway","metric":"p99","unit":"ms","better":"lower","ours":12.5,"peer":null,"theirs":null,"ratio":null,"samples":100,"target":100.0,"met":true}"#
        );
    }

    #[test]
    fn table_shows_ratio_to_other_program() {
        let result = BenchResult::lower_is_better("propagation", "endpoint", "p50", "ms", 5.0, 1)
            .compared_with("other", 10.0);
        assert_eq!(result.ratio, Some(0.5));
        assert!(table(&[result]).contains("0.50 x other (10.000)"));
    }

    #[test]
    fn table_shows_missed_target() {
        let result =
            BenchResult::lower_is_better("idle", "all", "cpu", "%", 7.0, 1).with_target(3.0);
        assert_eq!(result.met, Some(false));
        assert!(table(&[result]).contains("3: MISSED"));
    }
}
