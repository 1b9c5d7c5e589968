//! Metrics of the DNS server.

use hickory_proto::op::ResponseCode;
use prometheus_client::encoding::{EncodeLabelSet, EncodeLabelValue};
use prometheus_client::metrics::counter::Counter;
use prometheus_client::metrics::family::Family;
use prometheus_client::registry::Registry;

/// The source of the answer.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash, EncodeLabelValue)]
#[allow(
    non_camel_case_types,
    reason = "the names are the label's values, which are lower case"
)]
pub enum Zone {
    /// The DNS table.
    clusterset,
    /// An upstream server. Also counts refused queries.
    forwarded,
}

/// The response code.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash, EncodeLabelValue)]
#[allow(missing_docs, reason = "the names of RFC 1035 and RFC 6891")]
pub enum Rcode {
    NOERROR,
    FORMERR,
    SERVFAIL,
    NXDOMAIN,
    NOTIMP,
    REFUSED,
    BADVERS,
    OTHER,
}

impl From<ResponseCode> for Rcode {
    fn from(code: ResponseCode) -> Self {
        match code {
            ResponseCode::NoError => Self::NOERROR,
            ResponseCode::FormErr => Self::FORMERR,
            ResponseCode::ServFail => Self::SERVFAIL,
            ResponseCode::NXDomain => Self::NXDOMAIN,
            ResponseCode::NotImp => Self::NOTIMP,
            ResponseCode::Refused => Self::REFUSED,
            ResponseCode::BADVERS => Self::BADVERS,
            _ => Self::OTHER,
        }
    }
}

/// Why a packet was rejected.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash, EncodeLabelValue)]
#[allow(
    non_camel_case_types,
    reason = "the names are the label's values, which are lower case"
)]
pub enum Malformed {
    /// Shorter than a header. Ignored.
    short,
    /// A response. Ignored, so that two servers cannot answer each other endlessly.
    response,
    /// Not exactly one question, or unexpected records. Answered with FORMERR.
    counts,
    /// Not decodable. Answered with FORMERR.
    undecodable,
}

#[derive(Debug, Clone, PartialEq, Eq, Hash, EncodeLabelSet)]
struct QueryLabels {
    rcode: Rcode,
    zone: Zone,
}

#[derive(Debug, Clone, PartialEq, Eq, Hash, EncodeLabelSet)]
struct MalformedLabels {
    reason: Malformed,
}

/// The counters of one server. Clones share them.
#[derive(Debug, Clone, Default)]
pub struct DnsMetrics {
    queries: Family<QueryLabels, Counter>,
    malformed: Family<MalformedLabels, Counter>,
}

impl DnsMetrics {
    /// Registers the counters as `isthmus_dns_queries` and `isthmus_dns_malformed`.
    pub fn register(registry: &mut Registry) -> Self {
        let metrics = Self::default();
        let help = "DNS queries by source of the answer and response code";
        registry.register("isthmus_dns_queries", help, metrics.queries.clone());
        let help = "Malformed DNS packets by reason";
        registry.register("isthmus_dns_malformed", help, metrics.malformed.clone());
        metrics
    }

    pub fn count_response(&self, zone: Zone, code: ResponseCode) {
        self.responses_counter(zone, code).inc();
    }

    /// Counts the responses with this source and code.
    pub fn responses_counter(&self, zone: Zone, code: ResponseCode) -> Counter {
        self.queries
            .get_or_create(&QueryLabels {
                rcode: code.into(),
                zone,
            })
            .clone()
    }

    /// Counts a malformed packet.
    pub fn count_malformed(&self, reason: Malformed) {
        self.malformed
            .get_or_create(&MalformedLabels { reason })
            .inc();
    }

    /// The number of responses with this source and code.
    pub fn responses(&self, zone: Zone, code: ResponseCode) -> u64 {
        self.responses_counter(zone, code).get()
    }

    /// The number of packets that were malformed for this reason.
    pub fn malformed_packets(&self, reason: Malformed) -> u64 {
        self.malformed
            .get_or_create(&MalformedLabels { reason })
            .get()
    }
}
