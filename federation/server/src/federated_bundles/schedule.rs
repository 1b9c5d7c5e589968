//! When to fetch the bundle of each federated trust domain, and the results of the last fetches.

use std::collections::BTreeMap;
use std::time::Duration;

use federation_model::{Relationship, TrustDomain};
use tokio::time::Instant;

/// Refresh interval of a bundle without a hint, as recommended in section 4.1.
const DEFAULT_REFRESH: Duration = Duration::from_secs(300);
/// Minimum and maximum refresh interval. The maximum ensures that a withdrawn CA is noticed within
/// an hour.
const REFRESH_BOUNDS: [Duration; 2] = [Duration::from_secs(5), Duration::from_secs(3_600)];
/// Delay after a failed fetch, unless the refresh interval is shorter.
const RETRY_DELAY: Duration = Duration::from_secs(60);

/// The schedule of all federated trust domains.
#[derive(Debug, Default)]
pub struct Schedule(BTreeMap<TrustDomain, Entry>);

#[derive(Debug)]
struct Entry {
    relationship: Relationship,
    due: Instant,
    refresh: Duration,
    status: FetchStatus,
}

/// Results of the last fetches of one bundle.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct FetchStatus {
    /// When the bundle was last fetched.
    pub fetched: Option<Instant>,
    /// Why the last fetch failed, if it did.
    pub problem: Option<String>,
}

impl Schedule {
    /// Replaces the relationships. New ones, and those whose endpoint changed, are due at once.
    pub fn set_relationships(
        &mut self,
        relationships: &BTreeMap<TrustDomain, Relationship>,
        now: Instant,
    ) {
        self.0
            .retain(|domain, entry| relationships.get(domain) == Some(&entry.relationship));

        for (domain, relationship) in relationships {
            self.0.entry(domain.clone()).or_insert_with(|| Entry {
                relationship: relationship.clone(),
                due: now,
                refresh: DEFAULT_REFRESH,
                status: FetchStatus::default(),
            });
        }
    }

    /// The bundles to fetch now.
    #[must_use]
    pub fn due(&self, now: Instant) -> Vec<(TrustDomain, Relationship)> {
        let due = self.0.iter().filter(|(_, entry)| entry.due <= now);
        due.map(|(domain, entry)| (domain.clone(), entry.relationship.clone()))
            .collect()
    }

    /// When the next bundle is due.
    #[must_use]
    pub fn next_due(&self) -> Option<Instant> {
        self.0.values().map(|entry| entry.due).min()
    }

    /// Records the result of a fetch: the refresh hint or the error. Returns whether the status
    /// changed, which is worth a log line.
    pub fn record(
        &mut self,
        domain: &TrustDomain,
        fetched_from: &Relationship,
        result: &Result<u32, String>,
        now: Instant,
    ) -> bool {
        // The relationship changed during the fetch: its result is obsolete.
        let Some(entry) = self
            .0
            .get_mut(domain)
            .filter(|entry| &entry.relationship == fetched_from)
        else {
            return false;
        };

        let previous = entry.status.problem.take();

        match result {
            Ok(hint) => {
                let [min, max] = REFRESH_BOUNDS;
                let hint = Duration::from_secs(u64::from(*hint));
                entry.refresh = if hint.is_zero() {
                    DEFAULT_REFRESH
                } else {
                    hint.clamp(min, max)
                };

                entry.due = now + entry.refresh;
                entry.status.fetched = Some(now);
            }
            Err(problem) => {
                entry.due = now + entry.refresh.min(RETRY_DELAY);
                entry.status.problem = Some(problem.clone());
            }
        }

        previous != entry.status.problem
    }

    /// The last fetches of one bundle.
    #[must_use]
    pub fn status(&self, domain: &TrustDomain) -> Option<FetchStatus> {
        self.0.get(domain).map(|entry| entry.status.clone())
    }
}

#[cfg(test)]
mod tests {
    use federation_model::EndpointProfile;

    use super::*;

    fn at(url: &str) -> BTreeMap<TrustDomain, Relationship> {
        let endpoint = url.parse().unwrap();
        let relationship = Relationship {
            endpoint,
            profile: EndpointProfile::HttpsWeb,
        };
        BTreeMap::from([("partner.example".parse().unwrap(), relationship)])
    }

    #[test]
    fn refresh_hint_is_bounded_and_failures_retry_sooner() {
        let relationships = at("https://partner.example/");
        let (domain, relationship) = relationships.first_key_value().unwrap();
        let mut schedule = Schedule::default();
        let start = Instant::now();
        schedule.set_relationships(&relationships, start);
        assert_eq!(
            schedule.due(start),
            [(domain.clone(), relationship.clone())]
        );

        // (result, seconds until the next fetch)
        let failed = || Err("gone".to_owned());

        for (result, seconds) in [
            (failed(), 60),
            (Ok(0), 300),
            (Ok(1), 5),
            (failed(), 5),
            (Ok(600), 600),
            (failed(), 60),
            (Ok(u32::MAX), 3_600),
        ] {
            schedule.record(domain, relationship, &result, start);
            assert_eq!(
                schedule.next_due(),
                Some(start + Duration::from_secs(seconds)),
                "{result:?}"
            );
            assert_eq!(schedule.due(start), []);
        }
    }

    #[test]
    fn repeated_error_is_reported_once_and_new_endpoint_starts_over() {
        let relationships = at("https://partner.example/");
        let moved = at("https://elsewhere.example/");
        let (domain, relationship) = relationships.first_key_value().unwrap();
        let mut schedule = Schedule::default();
        let now = Instant::now();
        schedule.set_relationships(&relationships, now);
        assert!(!schedule.record(domain, relationship, &Ok(60), now));

        let record_failure = |schedule: &mut Schedule| {
            schedule.record(domain, relationship, &Err("gone".to_owned()), now)
        };
        assert!(record_failure(&mut schedule) && !record_failure(&mut schedule));
        assert!(schedule.record(domain, relationship, &Ok(60), now));

        schedule.set_relationships(&moved, now);
        assert_eq!(schedule.status(domain), Some(FetchStatus::default()));
        assert!(
            !record_failure(&mut schedule),
            "the old endpoint's result is ignored"
        );
        assert_eq!(schedule.due(now).len(), 1);

        schedule.set_relationships(&BTreeMap::new(), now);
        assert_eq!((schedule.next_due(), schedule.status(domain)), (None, None));
    }
}
