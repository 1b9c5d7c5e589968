//! Istio's `HTTPFaultInjection`.

use agent_policy::{Abort, Delay, Fault, Share};
use serde::Deserialize;

use super::values::{Percent, Percentage, PositiveTime, Status};
use crate::checks::short;

/// The status codes of gRPC, from 0.
const GRPC_CODES: [&str; 17] = [
    "OK",
    "CANCELLED",
    "UNKNOWN",
    "INVALID_ARGUMENT",
    "DEADLINE_EXCEEDED",
    "NOT_FOUND",
    "ALREADY_EXISTS",
    "PERMISSION_DENIED",
    "RESOURCE_EXHAUSTED",
    "FAILED_PRECONDITION",
    "ABORTED",
    "OUT_OF_RANGE",
    "UNIMPLEMENTED",
    "INTERNAL",
    "UNAVAILABLE",
    "DATA_LOSS",
    "UNAUTHENTICATED",
];

/// Faults. As in Istio, one without a percentage affects no requests.
#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
pub(super) struct FaultRule {
    delay: Option<DelayFields>,
    abort: Option<AbortRule>,
}

#[derive(Deserialize)]
#[serde(rename_all = "camelCase", deny_unknown_fields)]
struct DelayFields {
    fixed_delay: PositiveTime,
    /// Deprecated.
    percent: Option<Percent>,
    percentage: Option<Percentage>,
}

#[derive(Deserialize)]
#[serde(try_from = "AbortFields")]
struct AbortRule(Abort);

#[derive(Default, Deserialize)]
#[serde(default, rename_all = "camelCase", deny_unknown_fields)]
struct AbortFields {
    http_status: Option<Status>,
    grpc_status: Option<GrpcStatus>,
    percentage: Percentage,
}

#[derive(Deserialize)]
#[serde(try_from = "String")]
struct GrpcStatus(u32);

impl TryFrom<String> for GrpcStatus {
    type Error = String;

    fn try_from(name: String) -> Result<Self, String> {
        match (0..).zip(GRPC_CODES).find(|(_, code)| *code == name) {
            Some((code, _)) => Ok(Self(code)),
            None => Err(format!(
                "{:?} is not a gRPC status such as UNAVAILABLE",
                short(&name)
            )),
        }
    }
}

impl TryFrom<AbortFields> for AbortRule {
    type Error = &'static str;

    fn try_from(fields: AbortFields) -> Result<Self, Self::Error> {
        let (status, is_grpc) = match (fields.http_status, fields.grpc_status) {
            (Some(Status(status)), None) => (status.into(), false),
            (None, Some(GrpcStatus(code))) => (code, true),
            _ => return Err("requires either httpStatus or grpcStatus"),
        };

        Ok(Self(Abort {
            share: fields.percentage.into(),
            status,
            is_grpc,
        }))
    }
}

impl From<FaultRule> for Fault {
    fn from(FaultRule { delay, abort }: FaultRule) -> Self {
        let delay = delay.map(|delay| {
            let share = delay
                .percentage
                .map(Share::from)
                .or_else(|| delay.percent.map(Share::from));
            Delay {
                share: share.unwrap_or(Share { millionths: 0 }),
                time: delay.fixed_delay.0,
            }
        });

        Self {
            delay,
            abort: abort.map(|AbortRule(abort)| abort),
        }
    }
}
