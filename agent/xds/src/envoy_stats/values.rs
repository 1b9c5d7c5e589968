//! Converts the numbers in Envoy's statistics.

use agent_envoy_api::io::prometheus::client::Summary;
use federation_model::traffic::Latencies;

/// The nearest integer; zero for NaN.
#[expect(clippy::cast_possible_truncation, reason = "`as` saturates")]
pub(super) fn to_u64(value: f64) -> u64 {
    value as u64
}

pub(super) fn to_u32(value: f64) -> u32 {
    u32::try_from(to_u64(value)).unwrap_or(u32::MAX)
}

/// Distributes `count` requests over the quantiles, which are in whole milliseconds.
pub(super) fn latencies(time: &Summary, count: u32) -> Latencies {
    let mut latencies = Latencies::default();
    let mut recorded = 0;

    // Without a response, there is no sample.
    for quantile in time
        .quantile
        .iter()
        .filter(|quantile| !quantile.value().is_nan())
    {
        let part = quantile.quantile.unwrap_or_default();
        let millis = quantile.value.unwrap_or_default();
        let until = (part * f64::from(count)).round();
        let until = to_u32(until);

        // Zero stands for less than one millisecond.
        latencies.record(
            to_u32(millis.max(0.5) * 1_000.0),
            until.saturating_sub(recorded),
        );
        recorded = until.max(recorded);
    }

    latencies
}
