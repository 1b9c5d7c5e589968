//! The traffic report of an east-west gateway or a node proxy.

use federation_api::convert::ConvertError;
use federation_api::convert::traffic::{edges_to_wire, import_to_wire, report_from_wire};
use federation_model::traffic::{MAX_EDGES, TrafficReport};

use crate::gateway::CalledRequest;

impl TryFrom<CalledRequest> for TrafficReport {
    type Error = ConvertError;
    fn try_from(from: CalledRequest) -> Result<Self, ConvertError> {
        let is_truncated = from.edges.len() >= MAX_EDGES;
        report_from_wire(0, from.calls, from.edges, is_truncated)
    }
}

impl From<&TrafficReport> for CalledRequest {
    fn from(from: &TrafficReport) -> Self {
        Self {
            calls: from.imports.iter().map(import_to_wire).collect(),
            edges: edges_to_wire(&from.edges),
            denials: Vec::new(),
            reached_limits: Vec::new(),
        }
    }
}
