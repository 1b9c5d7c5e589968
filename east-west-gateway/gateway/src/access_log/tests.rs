use std::io::{BufRead, BufReader};

use east_west_gateway_route::RefusalReason;
use serde_json::Value;

use super::*;
use crate::relay::{self, RelayOutcome};

/// A log that writes to a pipe.
struct Piped {
    log: AccessLog,
    output: io::PipeReader,
    dropped: Counter,
}

impl Piped {
    fn new(mode: AccessLogMode) -> Self {
        let (output, writer) = io::pipe().unwrap();
        let dropped = Counter::default();
        let log = AccessLog::start(mode, writer, dropped.clone()).unwrap();

        Self {
            log,
            output,
            dropped,
        }
    }

    fn begin(&self, direction: Direction) -> LoggedConnection {
        self.log.begin(direction, "10.0.0.1:4711".parse().unwrap())
    }

    fn into_lines(self) -> Vec<Value> {
        drop(self.log);
        let lines = BufReader::new(self.output).lines();
        lines.map(|line| line.unwrap().parse().unwrap()).collect()
    }
}

#[test]
fn mode_selects_the_lines() {
    for (mode, expected) in [
        (AccessLogMode::Off, &[][..]),
        (AccessLogMode::Errors, &["refused"]),
        (AccessLogMode::All, &["completed", "refused"]),
    ] {
        let piped = Piped::new(mode);
        piped
            .begin(Direction::Egress)
            .closed(&RelayOutcome::Finished);
        piped
            .begin(Direction::Egress)
            .refused(RefusalReason::Unreachable);

        let lines = piped.into_lines();
        let verdicts: Vec<&Value> = lines.iter().map(|line| &line["verdict"]).collect();
        assert_eq!(verdicts, expected, "{mode:?}");
    }
}

#[test]
fn blocked_output_drops_and_counts_lines() {
    let piped = Piped::new(AccessLogMode::All);
    let total = 3 * MAX_WAITING as u64;

    // Nothing reads the pipe yet. This loop would never end if the log waited.
    for _ in 0..total {
        let connection = piped.begin(Direction::Egress);
        connection.moved(relay::Direction::ToServer, 7);
        connection.closed(&RelayOutcome::Finished);
    }

    let dropped = piped.dropped.get();
    let lines = piped.into_lines();
    assert!(dropped > 0);
    assert_eq!(lines.len() as u64 + dropped, total);
    assert!(lines.iter().all(|line| line["bytes_sent"] == 7));
}

#[test]
fn errors_of_unverified_clients_are_limited() {
    let piped = Piped::new(AccessLogMode::Errors);
    for _ in 0..1_000 {
        piped
            .begin(Direction::Ingress)
            .refused(RefusalReason::NotTls);
    }
    piped
        .begin(Direction::Egress)
        .refused(RefusalReason::Unreachable);

    let lines = piped.into_lines();
    assert!(lines.len() < 500, "{} lines", lines.len());
    assert_eq!(lines.last().unwrap()["reason"], "unreachable");
}
