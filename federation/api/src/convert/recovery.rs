//! Failures and recoveries of exports and links.

use federation_model::{Recovery, UnixMillis};

use crate::federation as wire;
use wire::recovery::Since;

pub(super) fn from_wire(from: Option<wire::Recovery>) -> Recovery {
    match from.and_then(|from| from.since) {
        None => Recovery::Stable,
        Some(Since::LostUnixMillis(at)) => Recovery::Down {
            since: UnixMillis(at),
        },
        Some(Since::BackUnixMillis(at)) => Recovery::Recovered {
            since: UnixMillis(at),
        },
    }
}

pub(super) fn to_wire(from: Recovery) -> Option<wire::Recovery> {
    let since = match from {
        Recovery::Stable => return None,
        Recovery::Down { since } => Since::LostUnixMillis(since.0),
        Recovery::Recovered { since } => Since::BackUnixMillis(since.0),
    };
    Some(wire::Recovery { since: Some(since) })
}
