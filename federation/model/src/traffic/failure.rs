//! What counts as a failure, for health, the dashboard and the CLI.
//!
//! A connection fails if it reaches no endpoint. [`is_failed_request`] decides about a request.

use std::time::Duration;

use super::TrafficStats;

/// How long the last failures count if there is no further traffic. With the delay of the reports,
/// their problem ends within a minute.
pub const FAILURE_LIFETIME: Duration = Duration::from_secs(50);
/// The same if other traffic of their report has succeeded. Lasting failures are in a later report
/// by then: Envoys and agents each report every five seconds.
const PARTIAL_FAILURE_LIFETIME: Duration = Duration::from_secs(11);
/// The HTTP status of a request without a response.
pub const NO_RESPONSE: u16 = 0;

/// The gRPC statuses that OpenTelemetry counts as errors of the server.
const GRPC_SERVER_ERRORS: [u8; 6] = [2, 4, 12, 13, 14, 15];
/// Fewer failures do not make a service unhealthy if they are requests, nor down if other traffic
/// succeeds.
const MIN_FAILURES: u32 = 5;
/// Percentage of failures from which a service is down.
const DOWN_PERCENT: u64 = 50;
/// Percentage of failures from which a service is degraded.
const DEGRADED_PERCENT: u64 = 5;

/// Whether a request got no response, a 5xx status, or a gRPC status that blames the server. An
/// unknown status is `None`.
pub fn is_failed_request(status: Option<u16>, grpc_status: Option<u8>) -> bool {
    matches!(status, Some(NO_RESPONSE | 500..=599))
        || grpc_status.is_some_and(|code| GRPC_SERVER_ERRORS.contains(&code))
}

/// The unit of traffic that fails.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum TrafficUnit {
    Connections,
    Requests,
}

/// Why traffic is unhealthy.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct TrafficFailure {
    pub unit: TrafficUnit,
    /// Whether most of the traffic fails.
    pub is_down: bool,
}

impl TrafficStats {
    /// Whether the target cluster accepted no connection. Its failed requests are no reason: they
    /// reached it.
    pub fn is_refused(&self) -> bool {
        self.failed_attempts > 0 && self.calls() == 0
    }

    /// How long its failures count without a later report.
    pub fn failure_lifetime(&self) -> Duration {
        if self.failed_calls() < self.calls() {
            PARTIAL_FAILURE_LIFETIME
        } else {
            FAILURE_LIFETIME
        }
    }

    /// Returns the failure that makes this traffic unhealthy.
    pub fn failure(&self) -> Option<TrafficFailure> {
        let of_connections = judge(
            TrafficUnit::Connections,
            self.failed_connections,
            self.connections,
        );
        if of_connections.is_some() || self.failed_requests < MIN_FAILURES {
            return of_connections;
        }

        judge(TrafficUnit::Requests, self.failed_requests, self.requests)
    }
}

fn judge(unit: TrafficUnit, failed: u32, all: u32) -> Option<TrafficFailure> {
    let percent = (u64::from(failed) * 100).checked_div(all.into())?;
    let is_down = percent >= DOWN_PERCENT && (failed >= MIN_FAILURES || failed >= all);
    if percent >= DEGRADED_PERCENT {
        Some(TrafficFailure { unit, is_down })
    } else {
        None
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn alerts_count_the_same_requests_as_failed() {
        let rules = include_str!("../../../../deploy/alerts/mesh.yaml");
        let grpc = GRPC_SERVER_ERRORS.map(|code| code.to_string()).join("|");
        assert!(rules.contains(&format!("grpc_response_status=~\"{grpc}\"")));
        assert!(rules.contains("response_code=~\"0|5..\""));
        let failed = (0..1_000).filter(|status| is_failed_request(Some(*status), None));
        assert!(failed.eq([0].into_iter().chain(500..600)));
    }

    #[test]
    fn single_failed_request_is_no_problem_and_failed_connection_is() {
        let connections = |failed_connections, connections| TrafficStats {
            connections,
            failed_connections,
            ..TrafficStats::default()
        };

        let requests = |failed_requests, requests| TrafficStats {
            requests,
            failed_requests,
            ..connections(0, 1)
        };

        for (stats, expected, failed_share) in [
            (TrafficStats::default(), None, None),
            (
                TrafficStats {
                    failed_attempts: 1,
                    ..connections(0, 1)
                },
                None,
                Some(0),
            ),
            // The client may have given up, or the next target may answer just now.
            (
                TrafficStats {
                    failed_attempts: 1,
                    ..connections(0, 0)
                },
                None,
                None,
            ),
            (connections(0, 9), None, Some(0)),
            (
                connections(1, 1),
                Some((TrafficUnit::Connections, true)),
                Some(1_000),
            ),
            // The first attempt of a client, and its successful retry.
            (
                connections(1, 2),
                Some((TrafficUnit::Connections, false)),
                Some(500),
            ),
            (
                connections(5, 9),
                Some((TrafficUnit::Connections, true)),
                Some(555),
            ),
            (
                connections(1, 10),
                Some((TrafficUnit::Connections, false)),
                Some(100),
            ),
            (connections(1, 100), None, Some(10)),
            (requests(1, 1), None, Some(1_000)),
            (
                requests(5, 9),
                Some((TrafficUnit::Requests, true)),
                Some(555),
            ),
            (
                requests(5, 100),
                Some((TrafficUnit::Requests, false)),
                Some(50),
            ),
        ] {
            let expected = expected.map(|(unit, is_down)| TrafficFailure { unit, is_down });
            assert_eq!(stats.failure(), expected, "{stats:?}");
            assert_eq!(stats.failed_share(), failed_share, "{stats:?}");
        }
    }
}
