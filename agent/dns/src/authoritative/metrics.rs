//! Metrics of the authoritative name server.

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

    pub(super) fn count_answer(&self, cluster: &ClusterId) {
        self.answers
            .get_or_create(&AnswerLabels {
                cluster: cluster.to_string(),
            })
            .inc();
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
