//! Restores the history at the start, and saves it while the server runs and when it stops.

use std::path::PathBuf;
use std::time::Duration;

use federation_model::UnixMillis;
use tokio::time::{MissedTickBehavior, interval};

use super::files::{HistoryFiles, Journal};
use super::incidents::Incidents;
use super::links::{COARSE_AFTER_HOURS, LinkHistory};
use super::outages::Outages;
use super::traffic::{Period, TrafficHistory};
use super::transfers::TransferHistory;
use super::usage::Usage;
use super::{HOUR_MILLIS, History, MINUTE_MILLIS};

/// Interval at which changed incidents and outages are written to disk.
const SAVE_INTERVAL: Duration = Duration::from_secs(2);

const INCIDENTS: &str = "incidents";
const OUTAGES: &str = "outages";

/// A history with its files.
#[derive(Debug, Clone)]
pub(crate) struct Storage {
    history: History,
    files: HistoryFiles,
}

/// Saves the incomplete minute when the server stops.
struct SaveOnDrop<'a, F: Fn() -> UnixMillis>(&'a Storage, &'a F);

impl<F: Fn() -> UnixMillis> Drop for SaveOnDrop<'_, F> {
    fn drop(&mut self) {
        self.0.save_lists();
        self.0.save_journals(self.1());
    }
}

impl History {
    /// Restores the history from `directory`. Without a readable directory, the history is lost with
    /// the process. `now` is the clusterset's time.
    pub(crate) async fn restore(&self, directory: PathBuf, now: UnixMillis) -> Storage {
        let storage = Storage {
            history: self.clone(),
            files: HistoryFiles::new(directory),
        };

        storage.blocking(move |storage| storage.restore(now)).await;
        storage
    }
}

impl Storage {
    /// Keeps the files current, forever.
    pub(crate) async fn keep(&self, now: impl Fn() -> UnixMillis) {
        let _last_save = SaveOnDrop(self, &now);
        let mut ticks = interval(SAVE_INTERVAL);
        ticks.set_missed_tick_behavior(MissedTickBehavior::Delay);

        let mut last = now();
        loop {
            ticks.tick().await;
            let before = std::mem::replace(&mut last, now());
            let time = last;

            self.blocking(move |storage| {
                storage.save_lists();
                if before.since(time) > MINUTE_MILLIS {
                    storage.drop_future(time);
                }
                if time.0 / MINUTE_MILLIS != before.0 / MINUTE_MILLIS {
                    storage.close_minute(time);
                }
                if time.0 / HOUR_MILLIS != before.0 / HOUR_MILLIS {
                    storage.compact(time);
                }
            })
            .await;
        }
    }

    fn restore(&self, now: UnixMillis) {
        let Self { history, files } = self;
        self.restore_journals(now);
        self.compact(now);

        // Without journals, the last release wrote the files.
        let stopped_at = history.transfers().last_saved().unwrap_or(now);
        *history.incidents() = Incidents::restore(files.load_list(INCIDENTS), stopped_at, now);
        *history.outages() = Outages::restore(files.load_list(OUTAGES), stopped_at);

        let mut usage = Usage::default();
        for (import, at) in history.traffic().last_calls() {
            usage.restore(import, at);
        }
        for outage in history
            .outages()
            .iter()
            .filter(|it| it.to >= Some(stopped_at))
        {
            usage.restore(outage.import.clone(), stopped_at);
        }
        *history.usage() = usage;
    }

    fn restore_journals(&self, now: UnixMillis) {
        let Self { history, files } = self;
        *history.links() = LinkHistory::restore(files.load(Journal::LINKS), now);
        *history.transfers() = TransferHistory::restore(files.load(Journal::TRANSFERS), now);

        let journals = [
            Journal::TRAFFIC_HOURS,
            Journal::TRAFFIC_QUARTERS,
            Journal::TRAFFIC_MINUTES,
        ];
        let mut traffic = TrafficHistory::default();
        let stored = journals.into_iter().flat_map(|journal| files.load(journal));

        let completed = traffic.restore(stored, now);
        self.append_traffic(&completed, now);
        *history.traffic() = traffic;
    }

    /// Drops what lies in the future after the clusterset's clock has stepped back.
    fn drop_future(&self, now: UnixMillis) {
        let history = &self.history;
        *history.usage() = Usage::default();
        *history.rates() = Default::default();
        *history.demand() = Default::default();
        *history.failovers() = Default::default();
        history.error_watches().clear();
        history.outages().drop_future(now);
        self.restore_journals(now);
    }

    fn save_lists(&self) {
        let incidents = self.history.incidents().take_changed();
        if let Some(incidents) = incidents {
            self.files.save_list(INCIDENTS, incidents);
        }

        let outages = self.history.outages().take_changed();
        if let Some(outages) = outages {
            self.files.save_list(OUTAGES, outages);
        }
    }

    fn save_journals(&self, now: UnixMillis) {
        let samples = self.history.links().take_unsaved();
        if !samples.is_empty() {
            self.files.append(Journal::LINKS, now, &samples);
        }

        let period = self.history.transfers().close(now);
        self.files.append(Journal::TRANSFERS, period.from, &period);
    }

    fn close_minute(&self, now: UnixMillis) {
        let history = &self.history;
        let calls = std::mem::take(&mut *history.recent_calls());
        let periods = history.traffic().close_minute(calls, now);
        self.append_traffic(&periods, now);
        self.save_journals(now);

        history.rates().expire(now);
        history.demand().expire(now);
        history.failovers().expire(now);

        let mut usage = history.usage();
        usage.expire(now);
        history.outages().expire(&usage, now);
    }

    fn append_traffic(&self, periods: &[Period], now: UnixMillis) {
        for period in periods {
            let journal = match period.length {
                1 => Journal::TRAFFIC_MINUTES,
                15 => Journal::TRAFFIC_QUARTERS,
                _ => Journal::TRAFFIC_HOURS,
            };
            self.files.append(journal, now, period);
        }
    }

    /// Gives old links and transfers their coarser step, in memory and on disk, and removes the
    /// oldest files.
    fn compact(&self, now: UnixMillis) {
        self.files.remove_distant_files(now);

        let compacted = self.history.transfers().compact(now);
        for (hour, periods) in compacted {
            self.files.replace(Journal::TRANSFERS, hour, &periods);
        }

        let hour = (now.0 / HOUR_MILLIS).saturating_sub(COARSE_AFTER_HOURS + 1);
        self.history.links().compact(now);
        let samples = self.history.links().of_hour(hour);
        self.files.replace(Journal::LINKS, hour, &[samples]);
    }

    async fn blocking(&self, work: impl FnOnce(&Self) + Send + 'static) {
        let storage = self.clone();
        // Fails only if the work panicked, which is logged.
        let _ = tokio::task::spawn_blocking(move || work(&storage)).await;
    }
}

#[cfg(test)]
mod tests;
