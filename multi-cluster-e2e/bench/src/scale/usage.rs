//! Recorded resource usage of one server.

/// Readings of one server.
#[derive(Debug, Default)]
pub(super) struct Usage {
    /// Readings of the resident memory in KiB.
    resident_kib: Vec<u64>,
    /// Maximum disk usage of its log and snapshot.
    pub(super) max_disk_bytes: f64,
}

impl Usage {
    /// Adds a reading.
    pub(super) fn add(&mut self, kib: u64, disk_bytes: Option<f64>) {
        self.resident_kib.push(kib);
        self.max_disk_bytes = self.max_disk_bytes.max(disk_bytes.unwrap_or_default());
    }

    /// Maximum resident memory.
    pub(super) fn max_resident_kib(&self) -> u64 {
        self.resident_kib.iter().max().copied().unwrap_or_default()
    }

    /// Mean memory usage in the last quarter of the time, divided by that in the second one. The
    /// first quarter includes the initial growth.
    pub(super) fn growth(&self) -> f64 {
        let quarter = self.resident_kib.len() / 4;
        let mean = |from: usize, to: usize| {
            let readings = self.resident_kib.get(from..to).unwrap_or_default();
            readings.iter().sum::<u64>() as f64 / readings.len() as f64
        };
        mean(3 * quarter, self.resident_kib.len()) / mean(quarter, 2 * quarter)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn growth_compares_the_second_and_the_last_quarter() {
        let mut usage = Usage::default();
        for kib in [1, 1, 10, 10, 99, 99, 15, 15] {
            usage.add(kib, None);
        }

        usage.add(15, Some(7.0));
        usage.add(15, Some(6.0));
        assert_eq!((usage.max_resident_kib(), usage.max_disk_bytes), (99, 7.0));
        assert!((usage.growth() - 1.5).abs() < 1e-9, "{}", usage.growth());
        assert!(Usage::default().growth().is_nan());
    }
}
