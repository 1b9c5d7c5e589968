//! Memory limit of the server. Above it the server accepts nothing new and keeps serving what it
//! has.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use prometheus_client::metrics::gauge::Gauge;

use super::{LimitExceeded, Quota};

/// Interval between two measurements.
const INTERVAL: Duration = Duration::from_secs(1);
const PROC_STATUS: &str = "/proc/self/status";

/// Memory use of this process at the last measurement. Clones share it.
#[derive(Debug, Clone)]
pub struct MemoryLimit {
    limit: Option<u64>,
    /// Resident memory in bytes.
    resident: Gauge<u64, AtomicU64>,
    pressure: Gauge,
    measured: Arc<AtomicU64>,
}

impl MemoryLimit {
    /// A limit of `limit` bytes. `resident` shows the present use; `pressure` is 1 while it exceeds
    /// the limit.
    #[must_use]
    pub fn new(limit: Option<u64>, resident: Gauge<u64, AtomicU64>, pressure: Gauge) -> Self {
        Self {
            limit,
            resident,
            pressure,
            measured: Arc::default(),
        }
    }

    /// Admits new work.
    ///
    /// # Errors
    /// If memory use is above the limit.
    pub fn admit(&self) -> Result<(), LimitExceeded> {
        let present = self.measured.load(Ordering::Relaxed);
        match self.limit {
            Some(limit) if present > limit => Err(LimitExceeded {
                quota: Quota::Memory,
                limit,
                present,
            }),
            _ => Ok(()),
        }
    }

    /// Records a measurement.
    pub fn record(&self, resident: u64) {
        let was_admitted = self.admit().is_ok();
        self.measured.store(resident, Ordering::Relaxed);
        self.resident.set(resident);
        let now = self.admit();
        self.pressure.set(i64::from(now.is_err()));

        match now {
            Err(LimitExceeded { limit, present, .. }) if was_admitted => {
                tracing::warn!(
                    limit,
                    present,
                    "memory use is over the limit; new streams and exports are rejected"
                );
            }
            Ok(()) if !was_admitted => {
                tracing::info!(resident, "memory use is under the limit again")
            }
            _ => {}
        }
    }

    /// Measures memory use every second, forever.
    pub async fn watch(self) {
        loop {
            match tokio::fs::read_to_string(PROC_STATUS)
                .await
                .ok()
                .as_deref()
                .and_then(resident)
            {
                Some(bytes) => self.record(bytes),
                None => tracing::debug!(path = PROC_STATUS, "memory use cannot be read"),
            }

            tokio::time::sleep(INTERVAL).await;
        }
    }
}

/// `VmRSS` of proc_pid_status(5), in bytes.
fn resident(status: &str) -> Option<u64> {
    let line = status
        .lines()
        .find_map(|line| line.strip_prefix("VmRSS:"))?;
    let kibibytes: u64 = line.trim().strip_suffix("kB")?.trim().parse().ok()?;
    kibibytes.checked_mul(1_024)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn resident_memory_is_parsed() {
        let cases = [
            (
                "Name:\tx\nVmRSS:\t   12345 kB\nRssAnon: 1 kB\n",
                Some(12_345 * 1_024),
            ),
            ("Name:\tx\n", None),
            ("VmRSS: kB", None),
            ("VmRSS: 18446744073709551615 kB", None),
        ];

        for (status, expected) in cases {
            assert_eq!(resident(status), expected, "{status}");
        }

        assert!(
            resident(&std::fs::read_to_string(PROC_STATUS).unwrap()).is_some_and(|bytes| bytes > 0)
        );
    }

    #[test]
    fn new_work_is_refused_above_the_limit() {
        let memory = MemoryLimit::new(Some(100), Gauge::default(), Gauge::default());
        assert_eq!(memory.admit(), Ok(()));

        memory.record(101);
        assert_eq!(
            memory.admit(),
            Err(LimitExceeded {
                quota: Quota::Memory,
                limit: 100,
                present: 101
            })
        );
        assert_eq!(memory.pressure.get(), 1);

        memory.record(100);
        assert_eq!((memory.admit(), memory.pressure.get()), (Ok(()), 0));

        let unlimited = MemoryLimit::new(None, Gauge::default(), Gauge::default());
        unlimited.record(u64::MAX);
        assert_eq!(unlimited.admit(), Ok(()));
    }
}
