//! The times at which imports were unavailable: their health was `down` for a cluster that uses
//! them. Clients then get refusals or no address, which no proxy can count as failed calls.

use std::collections::{BTreeMap, VecDeque};

use federation_health::Cause;
use federation_model::UnixMillis;
use serde::{Deserialize, Serialize};

use super::usage::{ClientImport, Usage};
use super::{MINUTE_MILLIS, WEEK_MILLIS};

/// Maximum number of ended outages. The oldest ones are dropped.
const MAX_ENDED: usize = 10_000;
/// Shorter outages are not listed, in milliseconds.
const MIN_MILLIS: u64 = 1_000;
/// A cause that began at most this long ago is the start of an outage. An older one was not the last
/// to fail.
pub(super) const MAX_DETECTION_MILLIS: u64 = 20_000;
/// An outage continues after a restart of the server if it was last recorded within this time.
const RESUME_MILLIS: u64 = 90_000;

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Outage {
    #[serde(flatten)]
    pub(crate) import: ClientImport,
    /// The code of its last cause.
    pub(crate) cause: String,
    pub(crate) from: UnixMillis,
    /// Absent while it lasts.
    pub(crate) to: Option<UnixMillis>,
}

/// An import that is unavailable now.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Unavailable {
    pub(crate) cause: Cause,
    /// When the cause began, if that is known.
    pub(crate) since: Option<UnixMillis>,
}

/// The outages of one import within the last minute.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize)]
pub(crate) struct RecentOutage {
    pub(crate) millis: u64,
    pub(crate) cause: String,
    pub(crate) is_ongoing: bool,
}

#[derive(Debug, Default)]
pub(crate) struct Outages {
    /// Oldest first.
    ended: VecDeque<Outage>,
    ongoing: BTreeMap<ClientImport, Outage>,
    /// Those that lasted when the server stopped. They end then, unless they continue.
    interrupted: BTreeMap<ClientImport, Outage>,
    /// The unavailable time of each import since the start of the server.
    totals_ms: BTreeMap<ClientImport, u64>,
    updated_at: UnixMillis,
    has_changed: bool,
}

/// The start of a cause according to the health, if it is reliable. Failed connections are reported
/// at once, and their time can be that of an earlier failure, with successes in between.
pub(crate) fn start_of_cause(cause: Cause, since: Option<UnixMillis>) -> Option<UnixMillis> {
    match cause {
        Cause::ConnectionsFail | Cause::PolicyDenied | Cause::GatewayFull => None,
        _ => since,
    }
}

impl Outage {
    /// The part of it between two times.
    pub(crate) fn millis_between(&self, since: UnixMillis, until: UnixMillis) -> u64 {
        let end = self.to.map_or(until, |to| to.min(until));
        end.since(self.from.max(since))
    }
}

impl Outages {
    pub(super) fn restore(stored: Vec<Outage>, stopped_at: UnixMillis) -> Self {
        let mut outages = Self::default();
        for mut outage in stored {
            if outage.to.is_some() {
                outages.ended.push_back(outage);
            } else {
                outage.to = Some(stopped_at.max(outage.from));
                outages.interrupted.insert(outage.import.clone(), outage);
                outages.has_changed = true;
            }
        }
        outages
    }

    /// Records which imports are unavailable now.
    pub(crate) fn update(&mut self, present: BTreeMap<ClientImport, Unavailable>, now: UnixMillis) {
        let elapsed = now.since(std::mem::replace(&mut self.updated_at, now));
        for import in self.ongoing.keys() {
            *self.totals_ms.entry(import.clone()).or_default() += elapsed;
        }

        let over = self
            .ongoing
            .extract_if(.., |import, _| !present.contains_key(import));
        for (_, mut outage) in Vec::from_iter(over) {
            outage.to = Some(now);
            self.push_ended(outage);
        }

        for (import, Unavailable { cause, since }) in present {
            let mut outage = match self.ongoing.remove(&import) {
                Some(outage) => outage,
                None => self.begin(&import, since, now),
            };

            if let Some(since) = since.filter(|it| now.since(*it) <= MAX_DETECTION_MILLIS) {
                self.extend_back(&mut outage, since);
            }
            cause.code().clone_into(&mut outage.cause);
            self.ongoing.insert(import, outage);
        }
    }

    /// All outages. The ongoing ones come last.
    pub(crate) fn iter(&self) -> impl Iterator<Item = &Outage> {
        let open = self.interrupted.values().chain(self.ongoing.values());
        self.ended.iter().chain(open)
    }

    pub(crate) fn ongoing(&self, import: &ClientImport) -> Option<&Outage> {
        self.ongoing.get(import)
    }

    /// The imports that were unavailable within the last minute.
    pub(crate) fn last_minute(&self, now: UnixMillis) -> BTreeMap<ClientImport, RecentOutage> {
        let since = UnixMillis(now.0.saturating_sub(MINUTE_MILLIS));
        let mut recent: BTreeMap<ClientImport, RecentOutage> = BTreeMap::new();

        for outage in self.iter().filter(|it| it.to.is_none_or(|to| to > since)) {
            let sum = recent.entry(outage.import.clone()).or_default();
            sum.millis += outage.millis_between(since, now);
            sum.cause.clone_from(&outage.cause);
            sum.is_ongoing = outage.to.is_none();
        }
        recent
    }

    /// The unavailable time since the start of the server.
    pub(crate) fn total_ms(&self, import: &ClientImport) -> u64 {
        self.totals_ms.get(import).copied().unwrap_or(0)
    }

    /// All outages, if one began or ended since the last call.
    pub(super) fn take_changed(&mut self) -> Option<Vec<Outage>> {
        if std::mem::take(&mut self.has_changed) {
            Some(self.iter().cloned().collect())
        } else {
            None
        }
    }

    pub(super) fn expire(&mut self, usage: &Usage, now: UnixMillis) {
        let is_recent = |outage: &Outage| outage.to.is_none_or(|to| now.since(to) < WEEK_MILLIS);
        self.ended.retain(is_recent);
        self.interrupted.retain(|_, outage| is_recent(outage));
        self.totals_ms.retain(|import, _| usage.contains(import));
    }

    pub(super) fn drop_future(&mut self, now: UnixMillis) {
        self.ended.retain(|outage| outage.to <= Some(now));
        self.ongoing.retain(|_, outage| outage.from <= now);
    }

    /// `since` is the start of the cause. The cause is not set yet.
    fn begin(
        &mut self,
        import: &ClientImport,
        since: Option<UnixMillis>,
        now: UnixMillis,
    ) -> Outage {
        let mut from = now;
        if let Some(before) = self.interrupted.remove(import) {
            let stopped_at = before.to.unwrap_or(now);
            if now.since(stopped_at) <= RESUME_MILLIS || since.is_some_and(|it| it <= stopped_at) {
                from = before.from;
            } else {
                self.push_ended(before);
            }
        }

        self.has_changed = true;
        Outage {
            import: import.clone(),
            cause: String::new(),
            from,
            to: None,
        }
    }

    /// Lets an outage begin with its cause, which can become known after its first symptoms. It then
    /// includes the outages of its import since that time.
    fn extend_back(&mut self, outage: &mut Outage, since: UnixMillis) {
        if since >= outage.from {
            return;
        }

        let mut from = since;
        let mut counted_ms = 0;
        self.ended.retain(|earlier| {
            let is_included = earlier.to >= Some(since) && earlier.import == outage.import;
            if is_included {
                from = from.min(earlier.from);
                counted_ms += earlier.millis_between(earlier.from, outage.from);
            }
            !is_included
        });

        let added_ms = outage.from.since(from).saturating_sub(counted_ms);
        *self.totals_ms.entry(outage.import.clone()).or_default() += added_ms;
        outage.from = from;
        self.has_changed = true;
    }

    fn push_ended(&mut self, outage: Outage) {
        self.has_changed = true;
        if outage.to < Some(outage.from.plus(MIN_MILLIS)) {
            return;
        }

        if self.ended.len() >= MAX_ENDED {
            self.ended.pop_front();
        }
        self.ended.push_back(outage);
    }
}

#[cfg(test)]
mod tests {
    use federation_model::testing::parse;

    use super::*;

    fn at(seconds: u64) -> UnixMillis {
        UnixMillis(seconds * 1_000)
    }

    fn import() -> ClientImport {
        ClientImport {
            service: parse("demo/echo"),
            client: parse("east"),
        }
    }

    fn down(since_seconds: Option<u64>) -> BTreeMap<ClientImport, Unavailable> {
        let unavailable = Unavailable {
            cause: Cause::LinkDown,
            since: since_seconds.map(at),
        };
        [(import(), unavailable)].into()
    }

    fn spans(outages: &Outages) -> Vec<(u64, Option<u64>)> {
        let seconds = |time: UnixMillis| time.0 / 1_000;
        let all = outages.iter();
        all.map(|it| (seconds(it.from), it.to.map(seconds)))
            .collect()
    }

    #[test]
    fn outage_begins_with_its_cause_unless_that_is_old() {
        let mut outages = Outages::default();
        outages.update(down(Some(100)), at(104));
        outages.update(BTreeMap::new(), at(110));
        outages.update(down(Some(100)), at(112));
        outages.update(BTreeMap::new(), at(115));
        outages.update(down(Some(100)), at(200));

        assert_eq!(spans(&outages), [(100, Some(115)), (200, None)]);
        assert_eq!(outages.total_ms(&import()), 15_000);
    }

    #[test]
    fn outage_begins_earlier_when_its_cause_becomes_known() {
        let mut outages = Outages::default();
        outages.update(down(None), at(103));
        outages.update(down(Some(100)), at(108));
        outages.update(BTreeMap::new(), at(120));

        assert_eq!(spans(&outages), [(100, Some(120))]);
        assert_eq!(outages.total_ms(&import()), 20_000);
    }

    #[test]
    fn outage_continues_after_a_restart_only_with_evidence() {
        let mut before = Outages::default();
        before.update(down(None), at(100));
        let stored = before.take_changed().unwrap();

        for (present, seconds, expected) in [
            (down(None), 130, &[(100, None)][..]),
            (down(Some(99)), 9_000, &[(100, None)]),
            (down(None), 9_000, &[(100, Some(120)), (9_000, None)]),
            (BTreeMap::new(), 9_000, &[(100, Some(120))]),
        ] {
            let mut outages = Outages::restore(stored.clone(), at(120));
            outages.update(present, at(seconds));
            assert_eq!(spans(&outages), expected);
        }
    }
}
