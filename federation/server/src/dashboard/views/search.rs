//! Search over everything that has a page: clusters, services, servers and trust domains.

use serde::Serialize;

use crate::dashboard::snapshot::DashboardSnapshot;

/// Maximum number of results.
const MAX_RESULTS: usize = 12;

/// A search result.
#[derive(Debug, PartialEq, Eq, Serialize)]
pub(super) struct Found {
    /// What it is.
    kind: &'static str,
    name: String,
    /// Path of its page, relative to the dashboard.
    page: String,
}

/// Objects whose names contain all words of `text`, which is in lower case.
pub(super) fn search(snapshot: &DashboardSnapshot, text: &str) -> Vec<Found> {
    let words: Vec<&str> = text.split_whitespace().collect();
    let matches = |name: &str| {
        !words.is_empty() && words.iter().all(|word| name.to_lowercase().contains(word))
    };

    let clusters = snapshot.state.clusters().map(|cluster| {
        (
            "cluster",
            cluster.id.to_string(),
            format!("clusters/{}", cluster.id),
        )
    });

    let services = snapshot.catalog().services.iter().map(|service| {
        (
            "service",
            service.text.clone(),
            format!("services/{}", service.text),
        )
    });

    let servers = snapshot.raft.members.iter().map(|member| {
        (
            "server",
            format!("server {}", member.id),
            "servers".to_owned(),
        )
    });

    let domains = snapshot.state.bundles().map(|bundle| {
        (
            "trust domain",
            bundle.trust_domain.to_string(),
            "trust".to_owned(),
        )
    });

    let all = clusters.chain(servers).chain(domains).chain(services);
    let found = all.filter(|(_, name, _)| matches(name)).take(MAX_RESULTS);
    found
        .map(|(kind, name, page)| Found { kind, name, page })
        .collect()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::dashboard::test_state::TestState;

    #[test]
    fn all_kinds_of_objects_are_found() {
        let mut clusterset = TestState::new(&["east", "west"]);
        clusterset.export("west", "demo/west-echo", 1, 1);

        let snapshot = clusterset.snapshot();
        let found = |text: &str| -> Vec<(&str, String)> {
            search(&snapshot, text)
                .into_iter()
                .map(|found| (found.kind, found.page))
                .collect()
        };

        let cluster = ("cluster", "clusters/west".to_owned());
        assert_eq!(
            found("west"),
            [cluster, ("service", "services/demo/west-echo".to_owned())]
        );

        assert_eq!(
            found("demo echo"),
            [("service", "services/demo/west-echo".to_owned())]
        );
        assert_eq!(found(" "), []);
    }
}
