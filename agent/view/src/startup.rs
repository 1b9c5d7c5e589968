//! An agent that starts cannot know whether another cluster was promoted in its absence. Its
//! servers may have been absent too, so it asks the other exporters.

use std::collections::BTreeSet;
use std::time::Duration;

use agent_exports::LocalView;
use agent_exports::local::ExportRole;
use federation_model::{ClusterId, FederationView};

/// How long the other exporters have to answer, once a gateway can ask them.
const ANSWER_TIMEOUT: Duration = Duration::from_secs(5);

/// Times are uptimes of the agent.
#[derive(Debug, Default)]
pub struct StartupCheck {
    awaited: BTreeSet<ClusterId>,
    deadline: Option<Duration>,
}

impl StartupCheck {
    /// Awaits no cluster unless a `local` export is active.
    pub fn new(local: &LocalView, view: &FederationView) -> Self {
        let mut awaited = BTreeSet::new();

        for (service, own) in local
            .exports
            .iter()
            .filter(|(_, own)| own.role == ExportRole::Active)
        {
            let cluster = &own.export.cluster;
            if view.exports_of(service).any(|it| it.cluster != *cluster) {
                awaited.extend(view.exports_of(service).map(|it| it.cluster.clone()));
            } else {
                // Their scopes can hide the standbys.
                awaited.extend(view.clusters.keys().cloned());
            }
            awaited.remove(cluster);
        }

        Self {
            awaited,
            deadline: None,
        }
    }

    /// Starts the timeout, when a gateway has first probed another cluster.
    pub fn start_timeout(&mut self, uptime: Duration) {
        if self.is_pending() {
            self.deadline.get_or_insert(uptime + ANSWER_TIMEOUT);
        }
    }

    pub fn update(&mut self, has_answered: impl Fn(&ClusterId) -> bool, uptime: Duration) {
        self.awaited.retain(|cluster| !has_answered(cluster));

        if !self.is_pending() || self.deadline.is_some_and(|deadline| deadline <= uptime) {
            *self = Self::default();
        }
    }

    pub fn is_pending(&self) -> bool {
        !self.awaited.is_empty()
    }

    pub fn awaited(&self) -> &BTreeSet<ClusterId> {
        &self.awaited
    }

    pub fn deadline(&self) -> Option<Duration> {
        self.deadline
    }
}

#[cfg(test)]
mod tests {
    use agent_exports::local::LocalExport;
    use federation_model::Item;
    use federation_model::testing::{self, parse};

    use super::*;

    /// The check of east, which sees the exports of `exporters`.
    fn check(role: ExportRole, exporters: &[&str]) -> StartupCheck {
        let mut view = FederationView::default();
        for cluster in ["east", "south", "west"] {
            view.upsert(Item::Cluster(testing::cluster(cluster)));
        }
        for cluster in exporters {
            view.upsert(Item::Export(testing::export(cluster, "demo/db").into()));
        }

        let own = LocalExport {
            role,
            ..LocalExport::new(testing::export("east", "demo/db"))
        };
        let mut local = LocalView::default();
        local.exports.insert(parse("demo/db"), own.into());

        StartupCheck::new(&local, &view)
    }

    #[test]
    fn only_an_active_cluster_asks_the_possible_standbys() {
        assert!(!check(ExportRole::Standby, &["east", "west"]).is_pending());
        assert_eq!(
            check(ExportRole::Active, &["east", "west"]).awaited,
            [parse("west")].into()
        );
        assert_eq!(
            check(ExportRole::Active, &["east"]).awaited,
            [parse("south"), parse("west")].into()
        );
    }

    #[test]
    fn timeout_starts_only_when_a_gateway_can_ask() {
        let late = Duration::from_secs(600);
        let mut check = check(ExportRole::Active, &["east", "west"]);

        check.update(|_| false, late);
        assert!(check.is_pending());

        check.start_timeout(late);
        check.update(|_| false, late + ANSWER_TIMEOUT);
        assert!(!check.is_pending() && check.deadline().is_none());
    }
}
