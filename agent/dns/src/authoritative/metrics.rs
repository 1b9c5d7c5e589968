//! Metrics of the authoritative name server.

use std::collections::BTreeSet;
use std::sync::{Arc, Mutex, PoisonError};

use federation_model::ClusterId;
use prometheus_client::encoding::{EncodeLabelSet, EncodeLabelValue};
use prometheus_client::metrics::counter::Counter;
use prometheus_client::metrics::family::Family;
use prometheus_client::registry::Registry;

use crate::wire::Transport;

/// What became of a packet.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash, EncodeLabelValue)]
#[allow(
    non_camel_case_types,
    reason = "the names are the label's values, which are lower case"
)]
pub enum Outcome {
    /// Answered with records.
    answered,
    /// The name has no records of the type.
    no_data,
    /// The name does not exist.
    nxdomain,
    /// There is no table yet, or no cluster has an address for the host.
    servfail,
    /// Another zone, class or EDNS version, or a zone transfer.
    refused,
    /// Answered with FORMERR or NOTIMP.
    malformed,
    /// A response, or shorter than a header.
    ignored,
    /// Above the rate limit, and answered as truncated.
    slipped,
    /// Above the rate limit, or from the port of a service that replies to any datagram.
    dropped,
}

#[derive(Debug, Clone, PartialEq, Eq, Hash, EncodeLabelSet)]
struct QueryLabels {
    outcome: Outcome,
    transport: &'static str,
}

#[derive(Debug, Clone, PartialEq, Eq, Hash, EncodeLabelSet)]
struct AnswerLabels {
    cluster: String,
}

/// The counters of one name server. Clones share them.
#[derive(Debug, Clone, Default)]
pub struct AuthoritativeMetrics {
    queries: Family<QueryLabels, Counter>,
    answers: Family<AnswerLabels, Counter>,
    /// The clusters in `answers`.
    clusters: Arc<Mutex<BTreeSet<ClusterId>>>,
}

impl AuthoritativeMetrics {
    pub(super) fn register(registry: &mut Registry) -> Self {
        let metrics = Self::default();
        let help = "Queries to the name server for global hosts by outcome and transport";
        registry.register("isthmus_global_dns_queries", help, metrics.queries.clone());
        let help = "Answers for global hosts by the cluster that they name";
        registry.register("isthmus_global_dns_answers", help, metrics.answers.clone());
        metrics
    }

    /// The number of packets with this outcome.
    pub fn queries(&self, outcome: Outcome, transport: Transport) -> u64 {
        self.queries
            .get_or_create(&QueryLabels::new(outcome, transport))
            .get()
    }

    pub(super) fn count_query(&self, outcome: Outcome, transport: Transport) {
        self.queries
            .get_or_create(&QueryLabels::new(outcome, transport))
            .inc();
    }

    /// The first answer for a cluster also removes the series of the clusters that `is_current`
    /// denies.
    pub(super) fn count_answer(
        &self,
        cluster: &ClusterId,
        is_current: impl Fn(&ClusterId) -> bool,
    ) {
        if let Some(counter) = self.answers.get(&AnswerLabels::new(cluster)) {
            counter.inc();
            return;
        }

        let mut clusters = self.clusters.lock().unwrap_or_else(PoisonError::into_inner);
        for old in clusters.extract_if(.., |cluster| !is_current(cluster)) {
            self.answers.remove(&AnswerLabels::new(&old));
        }
        clusters.insert(cluster.clone());
        self.answers
            .get_or_create(&AnswerLabels::new(cluster))
            .inc();
    }
}

impl AnswerLabels {
    fn new(cluster: &ClusterId) -> Self {
        Self {
            cluster: cluster.to_string(),
        }
    }
}

impl QueryLabels {
    fn new(outcome: Outcome, transport: Transport) -> Self {
        let transport = match transport {
            Transport::Udp => "udp",
            Transport::Tcp => "tcp",
        };
        Self { outcome, transport }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn series_of_a_cluster_that_has_left_is_removed() {
        let [east, ci_1, ci_2] = ["east", "ci-1", "ci-2"].map(|name| name.parse().unwrap());
        let metrics = AuthoritativeMetrics::default();
        metrics.count_answer(&east, |_| true);
        metrics.count_answer(&ci_1, |_| true);
        metrics.count_answer(&ci_2, |cluster| *cluster != ci_1);

        let has_series = |cluster| metrics.answers.get(&AnswerLabels::new(cluster)).is_some();
        assert_eq!([&east, &ci_1, &ci_2].map(has_series), [true, false, true]);
    }
}
