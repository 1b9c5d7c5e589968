//! Decides whether a Lease has expired, by the local clock alone.

use k8s_openapi::api::coordination::v1::Lease;
use tokio::time::Instant;

use super::{ADDRESS, DURATION, Replica};

/// The last version of the Lease, and when it was seen first.
#[derive(Debug, Default)]
pub(super) struct Observation(Option<(Option<String>, Instant)>);

impl Observation {
    /// Records the Lease, and returns its holder unless it has expired.
    pub(super) fn holder(&mut self, lease: &Lease, now: Instant) -> Option<Replica> {
        let version = &lease.metadata.resource_version;
        self.0.take_if(|(seen, _)| seen != version);

        let (_, since) = self.0.get_or_insert_with(|| (version.clone(), now));
        let name = lease
            .spec
            .as_ref()?
            .holder_identity
            .clone()
            .filter(|name| !name.is_empty())?;

        let address = lease
            .metadata
            .annotations
            .as_ref()
            .and_then(|all| all.get(ADDRESS).cloned());

        if now < *since + DURATION {
            Some(Replica {
                name,
                address: address.unwrap_or_default(),
            })
        } else {
            None
        }
    }

    /// When the last version expires.
    pub(super) fn expires_at(&self) -> Option<Instant> {
        self.0.as_ref().map(|(_, since)| *since + DURATION)
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn lease_expires_when_its_version_stays_the_same() {
        // The time in the Lease is from a clock that is years behind.
        let lease = |version: &str, holder: &str| -> Lease {
            let spec =
                json!({ "holderIdentity": holder, "renewTime": "2001-01-01T00:00:00.000000Z" });
            serde_json::from_value(
                json!({ "metadata": { "resourceVersion": version }, "spec": spec }),
            )
            .unwrap()
        };

        let mut seen = Observation::default();
        let start = Instant::now();
        let mut holder = |lease: Lease, after| {
            seen.holder(&lease, start + after)
                .map(|replica| replica.name)
        };

        assert_eq!(
            holder(lease("1", "a"), std::time::Duration::ZERO).as_deref(),
            Some("a")
        );
        assert_eq!(holder(lease("2", "a"), DURATION).as_deref(), Some("a"));
        assert_eq!(
            holder(lease("2", "a"), DURATION * 3 / 2).as_deref(),
            Some("a")
        );

        assert_eq!(holder(lease("2", "a"), DURATION * 2), None);
        assert_eq!(
            holder(lease("3", ""), DURATION * 2),
            None,
            "a released Lease is free at once"
        );
    }
}
