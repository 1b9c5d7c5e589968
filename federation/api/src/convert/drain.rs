//! Drains, as the servers list them and as the record of a cluster contains them.

use federation_model::drain::MAX_OVER_MILLIS;
use federation_model::{ClusterId, Drain, DrainOptions, DrainScope, Traffic, UnixMillis};

use super::{ConvertError, field};
use crate::federation as wire;

/// A drain, or the return of the traffic after one.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ActiveDrain {
    pub cluster: ClusterId,
    /// What the drain covers.
    pub scope: DrainScope,
    /// Its course.
    pub drain: Drain,
    /// The connections that the east-west gateways still have to the drained endpoints, if the
    /// agent reports them.
    pub open_connections: Option<u32>,
}

/// Converts a percentage of the normal traffic.
pub fn traffic(name: &str, percent: u32) -> Result<Traffic, ConvertError> {
    let percent = field::range(name, percent, 0, 100)?;
    Ok(u8::try_from(percent).map_or(Traffic::ALL, Traffic::percent))
}

impl TryFrom<wire::ActiveDrain> for ActiveDrain {
    type Error = ConvertError;
    fn try_from(from: wire::ActiveDrain) -> Result<Self, ConvertError> {
        let drain = Drain {
            at: UnixMillis(from.started_unix_millis),
            duration_ms: from.duration_millis,
            from: traffic("from_percent", from.from_percent)?,
            to: traffic("to_percent", from.to_percent)?,
            options: from.options.map(Into::into).unwrap_or_default(),
        };

        let cluster = field::parse("cluster", &from.cluster)?;
        let scope = field::parse("scope", &from.scope)?;

        Ok(Self {
            cluster,
            scope,
            drain,
            open_connections: from.open_connections,
        })
    }
}

impl From<&ActiveDrain> for wire::ActiveDrain {
    fn from(from: &ActiveDrain) -> Self {
        Self {
            cluster: from.cluster.to_string(),
            scope: from.scope.to_string(),
            started_unix_millis: from.drain.at.0,
            duration_millis: from.drain.duration_ms,
            from_percent: from.drain.from.get().into(),
            to_percent: from.drain.to.get().into(),
            options: Some((&from.drain.options).into()),
            open_connections: from.open_connections,
        }
    }
}

impl From<wire::DrainOptions> for DrainOptions {
    fn from(from: wire::DrainOptions) -> Self {
        Self {
            expires_after_ms: from.expires_after_millis,
            max_error_increase: from.max_error_increase,
            close_after_ms: from.close_after_millis,
            is_last_resort: from.fence == Some(false),
        }
    }
}

impl From<&DrainOptions> for wire::DrainOptions {
    fn from(from: &DrainOptions) -> Self {
        Self {
            expires_after_millis: from.expires_after_ms,
            max_error_increase: from.max_error_increase,
            close_after_millis: from.close_after_ms,
            fence: Some(!from.is_last_resort),
        }
    }
}

pub(super) fn scheduled_from_wire(
    from: wire::ScheduledDrain,
) -> Result<(DrainScope, Drain), ConvertError> {
    let drain = Drain {
        at: UnixMillis(from.started_unix_millis),
        duration_ms: from.duration_millis.min(MAX_OVER_MILLIS),
        from: traffic("from_percent", from.from_percent)?,
        to: traffic("to_percent", from.to_percent)?,
        options: DrainOptions {
            expires_after_ms: from.expires_after_millis,
            max_error_increase: from.max_error_increase,
            close_after_ms: from.close_after_millis,
            is_last_resort: from.is_last_resort,
        },
    };
    Ok((field::parse("scope", &from.scope)?, drain))
}

pub(super) fn scheduled_to_wire((scope, drain): (&DrainScope, &Drain)) -> wire::ScheduledDrain {
    wire::ScheduledDrain {
        scope: scope.to_string(),
        started_unix_millis: drain.at.0,
        duration_millis: drain.duration_ms,
        from_percent: drain.from.get().into(),
        to_percent: drain.to.get().into(),
        expires_after_millis: drain.options.expires_after_ms,
        max_error_increase: drain.options.max_error_increase,
        close_after_millis: drain.options.close_after_ms,
        is_last_resort: drain.options.is_last_resort,
    }
}
