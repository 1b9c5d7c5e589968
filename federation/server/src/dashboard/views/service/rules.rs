//! The rules that the sidecars of each cluster follow for requests to a service, as their agents
//! report them.

use std::num::NonZeroU16;

use federation_health::measurements::{Measurements, RouteRule};
use federation_model::ServiceId;
use serde::Serialize;

use crate::dashboard::snapshot::DashboardSnapshot;

/// The rules in some clusters.
#[derive(Debug, PartialEq, Eq, Serialize)]
pub(super) struct ClientRules {
    from: Vec<String>,
    rules: Vec<RouteRule>,
}

/// The rules for `port`. Client clusters with the same ones share an entry.
pub(super) fn rules(
    snapshot: &DashboardSnapshot,
    id: &ServiceId,
    port: NonZeroU16,
) -> Vec<ClientRules> {
    let key = (id.clone(), port);
    by_cluster(snapshot, |measured| measured.rules.get(&key))
}

/// The authorization policies for the pods of the service. Clusters with the same ones share an
/// entry.
pub(super) fn access(snapshot: &DashboardSnapshot, id: &ServiceId) -> Vec<ClientRules> {
    by_cluster(snapshot, |measured| measured.access.get(id))
}

fn by_cluster(
    snapshot: &DashboardSnapshot,
    rules: impl Fn(&Measurements) -> Option<&Vec<RouteRule>>,
) -> Vec<ClientRules> {
    let mut all: Vec<ClientRules> = Vec::new();
    for client in snapshot.state.clusters() {
        let measured = snapshot.live.of(&client.id);
        let Some(rules) = measured.as_deref().and_then(&rules) else {
            continue;
        };

        let from = client.id.to_string();
        match all.iter_mut().find(|existing| existing.rules == *rules) {
            Some(existing) => existing.from.push(from),
            None => all.push(ClientRules {
                from: vec![from],
                rules: rules.clone(),
            }),
        }
    }

    all
}

#[cfg(test)]
mod tests {
    use federation_model::UnixMillis;

    use super::*;
    use crate::dashboard::test_state::TestState;

    #[test]
    fn clusters_with_the_same_rules_are_merged() {
        let snapshot = TestState::new(&["east", "north", "south", "west"]).snapshot();
        let id: ServiceId = "demo/a".parse().unwrap();
        let port = NonZeroU16::MIN;

        for (cluster, action) in [
            ("east", "subset v1"),
            ("south", "subset v2"),
            ("west", "subset v1"),
        ] {
            let rule = RouteRule {
                action: action.to_owned(),
                ..RouteRule::default()
            };

            let rules = [((id.clone(), port), vec![rule])].into();
            let measurements = Measurements {
                rules,
                ..Measurements::default()
            };
            snapshot
                .live
                .record(&cluster.parse().unwrap(), measurements, UnixMillis(1));
        }

        let found = rules(&snapshot, &id, port);
        let found: Vec<_> = found
            .iter()
            .map(|rules| (rules.from.join(" "), &*rules.rules[0].action))
            .collect();

        assert_eq!(
            found,
            [
                ("east west".to_owned(), "subset v1"),
                ("south".to_owned(), "subset v2")
            ]
        );
    }
}
