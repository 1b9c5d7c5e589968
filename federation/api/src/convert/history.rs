//! Positions in the history of the catalog, and the signed state of operators.

use federation_model::{HistoryPosition, Incarnation, Revision, SignedOperatorState, TimelineId};

use crate::federation as wire;

impl From<wire::HistoryPosition> for HistoryPosition {
    fn from(from: wire::HistoryPosition) -> Self {
        Self {
            incarnation: Incarnation(from.incarnation),
            timeline: TimelineId(from.timeline),
            revision: Revision(from.revision),
        }
    }
}

impl From<HistoryPosition> for wire::HistoryPosition {
    fn from(from: HistoryPosition) -> Self {
        Self {
            incarnation: from.incarnation.0,
            timeline: from.timeline.0,
            revision: from.revision.0,
        }
    }
}

impl From<wire::SignedOperatorState> for SignedOperatorState {
    fn from(from: wire::SignedOperatorState) -> Self {
        Self {
            payload: from.payload,
            chain: from.chain,
            signature: from.signature,
        }
    }
}

impl From<&SignedOperatorState> for wire::SignedOperatorState {
    fn from(from: &SignedOperatorState) -> Self {
        Self {
            payload: from.payload.clone(),
            chain: from.chain.clone(),
            signature: from.signature.clone(),
        }
    }
}
