//! Health of calls and proxies, from servers to operators.

use federation_health::call_problem::MAX_NAMED;
use federation_health::local_failure::MAX_CAUSES;
use federation_health::{
    CallHealth, CallProblem, Cause, FailureKind, HealthState, LocalFailures, ProxyProblems,
    SlowLink,
};
use federation_model::{ClusterId, ServiceId, UnixMillis};

use super::diagnostics::{ignored_from_wire, ignored_to_wire};
use super::measurements::MAX_TEXT_BYTES;
use super::{ConvertError, Problem, field};
use crate::federation as wire;

/// Maximum number of clusters in a list.
const MAX_CLUSTERS: usize = 4_096;

impl TryFrom<wire::CallProblem> for CallProblem {
    type Error = ConvertError;
    fn try_from(from: wire::CallProblem) -> Result<Self, ConvertError> {
        Ok(Self {
            state: state_from_wire(from.state),
            cause: Cause::from_code(&from.cause),
            clusters: field::texts("clusters", from.clusters, MAX_CLUSTERS)?,
            callers: field::texts("callers", from.callers, MAX_CLUSTERS)?,
            services: field::list("services", from.services, MAX_NAMED, ServiceId::try_from)?,
            down: from.down,
            degraded: from.degraded,
            since: UnixMillis(from.since_unix_millis),
        })
    }
}

impl From<&CallProblem> for wire::CallProblem {
    fn from(from: &CallProblem) -> Self {
        Self {
            state: state_to_wire(from.state).into(),
            cause: from.cause.code().to_owned(),
            clusters: names(&from.clusters),
            callers: names(&from.callers),
            services: from.services.iter().map(Into::into).collect(),
            down: from.down,
            degraded: from.degraded,
            since_unix_millis: from.since.0,
        }
    }
}

impl TryFrom<wire::SlowLink> for SlowLink {
    type Error = ConvertError;
    fn try_from(from: wire::SlowLink) -> Result<Self, ConvertError> {
        let clusters: Vec<ClusterId> = field::texts("clusters", from.clusters, 2)?;
        let clusters = clusters
            .try_into()
            .map_err(|_| ConvertError::new("clusters", Problem::Missing))?;

        Ok(Self {
            clusters,
            round_trip_micros: from.round_trip_micros,
            baseline_micros: from.baseline_micros,
            since: UnixMillis(from.since_unix_millis),
        })
    }
}

impl From<&SlowLink> for wire::SlowLink {
    fn from(from: &SlowLink) -> Self {
        Self {
            clusters: names(&from.clusters),
            round_trip_micros: from.round_trip_micros,
            baseline_micros: from.baseline_micros,
            since_unix_millis: from.since.0,
        }
    }
}

impl From<wire::ProxyProblems> for ProxyProblems {
    fn from(from: wire::ProxyProblems) -> Self {
        let wire::ProxyProblems {
            cluster,
            pods_without_sidecar,
            policies,
            rejecting,
            error,
            failures,
            ignored,
        } = from;

        Self {
            cluster,
            pods_without_sidecar,
            policies,
            rejecting,
            error,
            failures: failures_from_wire(failures),
            ignored: ignored_from_wire(ignored),
        }
    }
}

impl From<ProxyProblems> for wire::ProxyProblems {
    fn from(from: ProxyProblems) -> Self {
        let ProxyProblems {
            cluster,
            pods_without_sidecar,
            policies,
            rejecting,
            error,
            failures,
            ignored,
        } = from;

        Self {
            cluster,
            pods_without_sidecar,
            policies,
            rejecting,
            error,
            failures: failures_to_wire(failures),
            ignored: ignored_to_wire(&ignored),
        }
    }
}

/// Unknown kinds and oversized causes are left out, so that they do not invalidate the rest of a
/// report.
pub(super) fn failures_from_wire(from: Vec<wire::LocalFailure>) -> LocalFailures {
    let failure = |wire::LocalFailure { code, mut causes }| {
        causes.retain(|cause| cause.len() <= MAX_TEXT_BYTES);
        causes.truncate(MAX_CAUSES);
        Some((FailureKind::from_code(&code)?, causes))
    };

    from.into_iter()
        .filter_map(failure)
        .filter(|(_, causes)| !causes.is_empty())
        .collect()
}

pub(super) fn failures_to_wire(from: LocalFailures) -> Vec<wire::LocalFailure> {
    from.into_iter()
        .map(|(kind, causes)| wire::LocalFailure {
            code: kind.code().to_owned(),
            causes,
        })
        .collect()
}

impl TryFrom<wire::CallHealth> for (ServiceId, CallHealth) {
    type Error = ConvertError;
    fn try_from(from: wire::CallHealth) -> Result<Self, ConvertError> {
        let health = CallHealth {
            state: state_from_wire(from.state),
            cause: Some(Cause::from_code(&from.cause)),
            clusters: field::texts("clusters", from.clusters, MAX_CLUSTERS)?,
            since: from.since_unix_millis.map(UnixMillis),
        };
        Ok((field::nested("service", from.service)?, health))
    }
}

impl From<(&ServiceId, &CallHealth)> for wire::CallHealth {
    fn from((service, health): (&ServiceId, &CallHealth)) -> Self {
        Self {
            service: Some(service.into()),
            state: state_to_wire(health.state).into(),
            cause: health.cause.map(Cause::code).unwrap_or_default().to_owned(),
            clusters: names(&health.clusters),
            since_unix_millis: health.since.map(|since| since.0),
        }
    }
}

fn names(clusters: &[ClusterId]) -> Vec<String> {
    clusters.iter().map(ToString::to_string).collect()
}

/// A state of a later version is unknown here.
fn state_from_wire(state: i32) -> HealthState {
    match wire::HealthState::try_from(state) {
        Ok(wire::HealthState::Down) => HealthState::Down,
        Ok(wire::HealthState::Degraded) => HealthState::Degraded,
        Ok(wire::HealthState::Healthy) => HealthState::Healthy,
        Ok(wire::HealthState::Unknown | wire::HealthState::Unspecified) | Err(_) => {
            HealthState::Unknown
        }
    }
}

fn state_to_wire(state: HealthState) -> wire::HealthState {
    match state {
        HealthState::Down => wire::HealthState::Down,
        HealthState::Degraded => wire::HealthState::Degraded,
        HealthState::Unknown => wire::HealthState::Unknown,
        HealthState::Healthy => wire::HealthState::Healthy,
    }
}
