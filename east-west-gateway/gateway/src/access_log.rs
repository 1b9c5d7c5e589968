//! The access log: one line of JSON on standard output for each connection that ends or is refused.
//!
//! A thread writes the lines. If it cannot keep up, or the output is blocked, lines are dropped and
//! counted, so that the log never delays traffic.

mod connection;
mod line;
#[cfg(test)]
mod tests;

use std::io::{self, Write};
use std::net::SocketAddr;
use std::sync::mpsc::{SyncSender, sync_channel};
use std::sync::{Arc, Mutex, PoisonError};
use std::time::{Duration, Instant};

use prometheus_client::metrics::counter::Counter;
use serde::{Deserialize, Serialize};

pub use self::connection::LoggedConnection;
pub(crate) use self::line::Path;
use self::line::{Line, Verdict};
use crate::metrics::Direction;

/// Maximum number of lines that wait for the output.
const MAX_WAITING: usize = 4_096;
/// Maximum number of errors of unverified clients in a second. Anything can reach a public port.
const MAX_UNVERIFIED_PER_SECOND: u32 = 10;

/// Which connections the access log has.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum AccessLogMode {
    Off,
    /// Those that are denied, refused or interrupted.
    #[default]
    Errors,
    All,
}

/// The default value logs nothing.
#[derive(Debug, Clone, Default)]
pub struct AccessLog(Option<Arc<Queue>>);

#[derive(Debug)]
struct Queue {
    mode: AccessLogMode,
    lines: SyncSender<Box<Line>>,
    dropped: Counter,
    /// The start of the current second, and the errors of unverified clients in it.
    unverified: Mutex<(Instant, u32)>,
}

impl AccessLog {
    /// Starts the thread that writes to `output`. It ends with the last clone of the log. The
    /// process does not wait for it, because the output can be blocked.
    pub fn start(
        mode: AccessLogMode,
        mut output: impl Write + Send + 'static,
        dropped: Counter,
    ) -> io::Result<Self> {
        if mode == AccessLogMode::Off {
            return Ok(Self::default());
        }

        let (lines, waiting) = sync_channel::<Box<Line>>(MAX_WAITING);
        let failed = dropped.clone();
        let write_all = move || {
            for line in waiting {
                if write(&line, &mut output).is_err() {
                    failed.inc();
                }
            }
        };
        std::thread::Builder::new()
            .name("access-log".to_owned())
            .spawn(write_all)?;

        Ok(Self(Some(Arc::new(Queue {
            mode,
            lines,
            dropped,
            unverified: Mutex::new((Instant::now(), 0)),
        }))))
    }

    /// Begins the line of a connection from `client`.
    pub(crate) fn begin(&self, direction: Direction, client: SocketAddr) -> LoggedConnection {
        match &self.0 {
            Some(queue) => LoggedConnection::new(queue, Line::new(direction, client)),
            None => LoggedConnection::default(),
        }
    }
}

impl Queue {
    fn wants(&self, verdict: Verdict) -> bool {
        self.mode == AccessLogMode::All || verdict != Verdict::Completed
    }

    fn push(&self, line: Line) {
        let is_limited = line.is_error_of_unverified_client() && !self.admits_unverified();
        if is_limited || self.lines.try_send(Box::new(line)).is_err() {
            self.dropped.inc();
        }
    }

    fn admits_unverified(&self) -> bool {
        let mut second = self
            .unverified
            .lock()
            .unwrap_or_else(PoisonError::into_inner);
        let (start, count) = &mut *second;
        if start.elapsed() >= Duration::from_secs(1) {
            *start = Instant::now();
            *count = 0;
        }

        *count = count.saturating_add(1);
        *count <= MAX_UNVERIFIED_PER_SECOND
    }
}

/// With one write, so that no other output splits the line.
fn write(line: &Line, output: &mut impl Write) -> io::Result<()> {
    let mut bytes = serde_json::to_vec(line)?;
    bytes.push(b'\n');
    output.write_all(&bytes)
}
