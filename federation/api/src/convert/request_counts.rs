//! Requests that count against limits for several clusters.

use federation_model::UnixMillis;
use federation_model::request_counts::{Counter, MAX_COUNTERS, RequestCount};

use super::{ConvertError, Problem, field};
use crate::federation as wire;

impl From<&RequestCount> for wire::RequestCount {
    fn from(from: &RequestCount) -> Self {
        let RequestCount {
            counter: Counter { id, ends },
            requests,
        } = *from;

        Self {
            counter: id.to_vec(),
            ends_unix_millis: ends.0,
            requests,
        }
    }
}

impl TryFrom<wire::RequestCount> for RequestCount {
    type Error = ConvertError;

    fn try_from(from: wire::RequestCount) -> Result<Self, ConvertError> {
        let wrong_length = |id: Vec<u8>| {
            let given = id.len() as u64;
            let max = 16;
            ConvertError::new(
                "counter",
                Problem::OutOfRange {
                    given,
                    min: max,
                    max,
                },
            )
        };

        let id = from.counter.try_into().map_err(wrong_length)?;
        let counter = Counter {
            id,
            ends: UnixMillis(from.ends_unix_millis),
        };

        Ok(Self {
            counter,
            requests: from.requests,
        })
    }
}

/// Converts the counts of one message.
///
/// # Errors
/// If there are too many, or one is invalid.
pub fn request_counts(from: Vec<wire::RequestCount>) -> Result<Vec<RequestCount>, ConvertError> {
    field::list("counts", from, MAX_COUNTERS, RequestCount::try_from)
}
