//! A histogram of latencies that can be merged.

/// Buckets per doubling of the latency, as a power of two. A percentile is then exact to 6 %.
const STEP_BITS: u32 = 3;
const STEPS: u32 = 1 << STEP_BITS;

/// Counts by latency. Only buckets with a count are stored, sorted by latency.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Latencies(Vec<(u8, u32)>);

impl Latencies {
    /// Creates a histogram from its buckets, in any order.
    pub fn from_buckets(buckets: impl IntoIterator<Item = (u8, u32)>) -> Self {
        let mut latencies = Self::default();
        buckets
            .into_iter()
            .for_each(|(bucket, count)| latencies.add_bucket(bucket, count));
        latencies
    }

    /// The buckets with a count, the lowest latency first.
    pub fn buckets(&self) -> impl Iterator<Item = (u8, u32)> {
        self.0.iter().copied()
    }

    /// Records `count` calls that took `micros` microseconds.
    pub fn record(&mut self, micros: u32, count: u32) {
        self.add_bucket(bucket(micros), count);
    }

    /// Adds all counts of another histogram.
    pub fn add(&mut self, other: &Self) {
        other
            .buckets()
            .for_each(|(bucket, count)| self.add_bucket(bucket, count));
    }

    /// The latency in microseconds that `percent` of the calls do not exceed; `None` without calls.
    pub fn percentile(&self, percent: u32) -> Option<u32> {
        let total: u64 = self.buckets().map(|(_, count)| u64::from(count)).sum();
        let wanted = (total * u64::from(percent)).div_ceil(100).max(1);
        let mut passed = 0;
        let reaches = |(_, count): &(u8, u32)| {
            passed += u64::from(*count);
            passed >= wanted
        };

        self.buckets()
            .find(reaches)
            .map(|(bucket, _)| middle(bucket))
    }

    /// The 50th, 95th and 99th percentile.
    pub fn percentiles(&self) -> Option<[u32; 3]> {
        Some([
            self.percentile(50)?,
            self.percentile(95)?,
            self.percentile(99)?,
        ])
    }

    fn add_bucket(&mut self, bucket: u8, count: u32) {
        match self.0.binary_search_by_key(&bucket, |(bucket, _)| *bucket) {
            _ if count == 0 => {}
            Ok(at) => self
                .0
                .iter_mut()
                .skip(at)
                .take(1)
                .for_each(|(_, sum)| *sum = sum.saturating_add(count)),
            Err(at) => self.0.insert(at, (bucket, count)),
        }
    }
}

impl Latencies {
    /// The bucket of a latency. Other sizes can use the same buckets.
    pub fn bucket(micros: u32) -> u8 {
        bucket(micros)
    }

    /// The middle of a bucket.
    pub fn middle(bucket: u8) -> u32 {
        middle(bucket)
    }
}

/// Latencies below [`STEPS`] microseconds have a bucket each. Above, the bucket consists of the
/// power of two and the next [`STEP_BITS`] bits.
fn bucket(micros: u32) -> u8 {
    if micros < STEPS {
        return u8::try_from(micros).unwrap_or(u8::MAX);
    }
    let shift = micros.ilog2() - STEP_BITS;
    let bucket = (shift + 1) * STEPS + ((micros >> shift) & (STEPS - 1));
    u8::try_from(bucket).unwrap_or(u8::MAX)
}

/// The middle of a bucket in microseconds.
fn middle(bucket: u8) -> u32 {
    let power = u32::from(bucket) / STEPS;
    let step = u32::from(bucket) % STEPS;

    match power.checked_sub(1) {
        None => step,
        Some(shift) => {
            let middle = (u64::from(STEPS + step) << shift) + (1_u64 << shift) / 2;
            u32::try_from(middle).unwrap_or(u32::MAX)
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn percentiles_are_exact_to_seven_percent() {
        for micros in (0..1_000)
            .chain((1_000..10_000_000).step_by(997))
            .chain([u32::MAX])
        {
            let mut latencies = Latencies::default();
            latencies.record(micros, 1);
            let found = latencies.percentile(50).unwrap();
            assert!(
                found.abs_diff(micros) <= micros / 15 + 1,
                "{micros}: {found}"
            );
        }
    }

    #[test]
    fn merged_histograms_have_the_percentiles_of_all_calls() {
        let mut fast = Latencies::default();
        let mut slow = Latencies::default();
        assert_eq!(fast.percentile(99), None);

        fast.record(1_000, 98);
        slow.record(80_000, 2);
        fast.add(&slow);

        let near = |found: Option<u32>, micros: u32| {
            found.is_some_and(|found| found.abs_diff(micros) < micros / 10)
        };
        assert!(near(fast.percentile(50), 1_000) && near(fast.percentile(98), 1_000));
        assert!(near(fast.percentile(99), 80_000));
        assert_eq!(Latencies::from_buckets(fast.buckets()), fast);
    }
}
