//! The files of the history, in the server's data directory.
//!
//! `incidents.json` is replaced when an incident starts or ends. The traffic is appended to one
//! file per hour, a line of JSON for each period. Damaged lines and files are ignored: the history
//! is only informational.

use std::fs::{self, OpenOptions};
use std::io::Write;
use std::path::PathBuf;

use federation_kit::exit::chain;
use federation_kit::files::{create_private_dir, read_bounded, write_atomic};
use federation_model::UnixMillis;
use serde::{Deserialize, Serialize};

use super::incidents::{Incident, Incidents};
use super::traffic::Period;

/// The version that is written. All versions up to it can be read.
const VERSION: u32 = 1;
/// Maximum size of a file that is read, in bytes.
const MAX_BYTES: u64 = 64 * 1024 * 1024;
const HOUR_MILLIS: u64 = 3_600_000;
/// How many hours of traffic by minute, and by quarter of an hour, are kept.
const HOURS: [(&str, u64); 2] = [("minutes", 2), ("quarters", 25)];

#[derive(Debug, Clone)]
pub(super) struct HistoryFiles {
    directory: PathBuf,
}

/// The content of `incidents.json`.
#[derive(Debug, Serialize, Deserialize)]
struct StoredIncidents {
    version: u32,
    incidents: Vec<Incident>,
}

impl HistoryFiles {
    pub(super) fn new(directory: PathBuf) -> Self {
        if let Err(error) = create_private_dir(&directory) {
            tracing::warn!(error = %chain(&error), "the history is not kept on disk");
        }
        Self { directory }
    }

    fn incidents(&self) -> PathBuf {
        self.directory.join("incidents.json")
    }

    pub(super) fn load_incidents(&self) -> Incidents {
        let Ok(bytes) = read_bounded(&self.incidents(), MAX_BYTES) else {
            return Incidents::default();
        };

        match serde_json::from_slice::<StoredIncidents>(&bytes) {
            Ok(StoredIncidents { version, incidents }) if version <= VERSION => {
                Incidents::restore(incidents)
            }
            Ok(_) | Err(_) => {
                tracing::warn!(file = %self.incidents().display(), "ignoring a damaged or newer history of incidents");
                Incidents::default()
            }
        }
    }

    pub(super) fn save_incidents(&self, incidents: &[Incident]) {
        let stored = StoredIncidents {
            version: VERSION,
            incidents: incidents.to_vec(),
        };

        let written =
            serde_json::to_vec(&stored).map(|bytes| write_atomic(&self.incidents(), &bytes, 0o600));
        if let Ok(Err(error)) = written {
            tracing::debug!(error = %chain(&error), "incidents not saved");
        }
    }

    fn traffic(&self, kind: &str, hour: u64) -> PathBuf {
        self.directory.join(format!("traffic-{kind}-{hour}.jsonl"))
    }

    /// The periods that are still part of the history, oldest first.
    pub(super) fn load_traffic(&self, now: UnixMillis) -> Vec<Period> {
        let hour = now.0 / HOUR_MILLIS;
        let files = HOURS.into_iter().flat_map(|(kind, hours)| {
            (hour.saturating_sub(hours)..=hour).map(move |hour| self.traffic(kind, hour))
        });
        let mut periods = Vec::new();

        for path in files {
            let Ok(bytes) = read_bounded(&path, MAX_BYTES) else {
                continue;
            };
            // A crash may have left an incomplete last line.
            let lines = bytes.split(|byte| *byte == b'\n');
            periods.extend(lines.filter_map(|line| serde_json::from_slice::<Period>(line).ok()));
        }

        periods.retain(|period| period.is_current(now));
        periods
    }

    pub(super) fn append_traffic(&self, periods: &[Period], now: UnixMillis) {
        let hour = now.0 / HOUR_MILLIS;

        for period in periods {
            let kind = if period.is_minute() {
                "minutes"
            } else {
                "quarters"
            };

            let append = || {
                let mut line = serde_json::to_vec(period)?;
                line.push(b'\n');
                OpenOptions::new()
                    .create(true)
                    .append(true)
                    .open(self.traffic(kind, hour))?
                    .write_all(&line)
            };

            if let Err(error) = append() {
                tracing::debug!(%error, "traffic history not saved");
            }
        }

        for (kind, hours) in HOURS {
            self.remove_distant_files(kind, hour, hours + 1);
        }
    }

    /// Keeps the `kept` files that are nearest to `hour`. A rule by age would let a wrong clock
    /// delete all of them.
    fn remove_distant_files(&self, kind: &str, hour: u64, kept: u64) {
        let prefix = format!("traffic-{kind}-");
        let hour_of = |entry: fs::DirEntry| -> Option<u64> {
            let name = entry.file_name().into_string().ok()?;
            name.strip_prefix(&prefix)?
                .strip_suffix(".jsonl")?
                .parse()
                .ok()
        };

        let entries = fs::read_dir(&self.directory)
            .into_iter()
            .flatten()
            .flatten();
        let mut stored: Vec<u64> = entries.filter_map(hour_of).collect();
        stored.sort_by_key(|other| other.abs_diff(hour));

        for distant in stored
            .into_iter()
            .skip(usize::try_from(kept).unwrap_or(usize::MAX))
        {
            // The next minute repeats it.
            let _ = fs::remove_file(self.traffic(kind, distant));
        }
    }
}

#[cfg(test)]
mod tests {
    use federation_health::Problem;
    use federation_model::testing;
    use federation_model::traffic::TrafficStats;

    use super::super::traffic::{RecentCalls, TrafficHistory};
    use super::*;

    #[test]
    fn history_survives_a_restart_and_damaged_files() {
        let root = tempfile::tempdir().unwrap();
        let files = HistoryFiles::new(root.path().join("history"));
        let now = UnixMillis(100 * HOUR_MILLIS);
        assert_eq!(files.load_incidents(), Incidents::default());
        let mut incidents = Incidents::default();
        incidents.update(&[Problem::DiskFull { server: 1 }], now);
        files.save_incidents(&incidents.take_changed().unwrap());
        assert_eq!(files.load_incidents(), incidents);
        fs::write(files.incidents(), "{").unwrap();
        assert_eq!(files.load_incidents(), Incidents::default());

        let mut recent = RecentCalls::default();
        let stats = TrafficStats {
            connections: 3,
            ..TrafficStats::default()
        };
        let calls = [((testing::parse("demo/a"), None), stats)];
        recent.add(
            &testing::parse("east"),
            &testing::measured_imports(calls).into(),
        );
        let periods = TrafficHistory::default().close_minute(recent, now);
        files.append_traffic(&periods, now);
        let mut file = OpenOptions::new()
            .append(true)
            .open(files.traffic("minutes", 100))
            .unwrap();
        file.write_all(b"{\"minute\":6").unwrap();
        assert_eq!(files.load_traffic(now), periods);
    }

    #[test]
    fn files_from_before_outages_are_removed_but_not_by_a_wrong_clock() {
        let root = tempfile::tempdir().unwrap();
        let files = HistoryFiles::new(root.path().to_owned());
        for hour in [10, 11, 50, 98, 99, 100] {
            fs::write(files.traffic("minutes", hour), "").unwrap();
        }

        for now_hour in [100, 9_000] {
            files.append_traffic(&[], UnixMillis(now_hour * HOUR_MILLIS));
            let kept: Vec<u64> = (0..200)
                .filter(|hour| files.traffic("minutes", *hour).exists())
                .collect();
            assert_eq!(kept, [98, 99, 100]);
        }
    }
}
