//! Log output: one line per event on standard error, as text or JSON.

use std::fmt;
use std::io::IsTerminal;
use std::str::FromStr;

use federation_model::printable;
use tracing::field::Field;
use tracing_subscriber::EnvFilter;
use tracing_subscriber::field::MakeExt;
use tracing_subscriber::fmt::format::{Writer, debug_fn};
use tracing_subscriber::util::SubscriberInitExt;

/// Default filters for noisy libraries; the user's filter can override them. openraft logs each
/// step of an election and repeats that a peer is unreachable, and kube warns about each failed
/// request. `federation-raft` and `agent-kubernetes` report these events once.
const QUIET: &str = "openraft=off,kube_client=off";

/// Format of the log lines.
#[derive(Debug, Clone, Copy, PartialEq, Eq, clap::ValueEnum)]
pub enum LogFormat {
    /// Human-readable text.
    Text,
    /// One JSON object per line, with the fields of the event at the top level.
    Json,
}

/// Logging options of every daemon.
#[derive(Debug, Clone, clap::Args)]
pub struct LogArgs {
    /// Log level (error, warn, info, debug, trace), or comma-separated `target=level` pairs
    #[arg(
        long,
        value_name = "FILTER",
        default_value = "info",
        env = "ISTHMUS_LOG",
        global = true
    )]
    pub log_level: LogFilter,
    /// Log format
    #[arg(
        long,
        value_name = "FORMAT",
        value_enum,
        default_value = "text",
        global = true
    )]
    pub log_format: LogFormat,
}

/// A valid log filter.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct LogFilter(String);

impl FromStr for LogFilter {
    type Err = tracing_subscriber::filter::ParseError;

    fn from_str(text: &str) -> Result<Self, Self::Err> {
        EnvFilter::builder()
            .parse(text)
            .map(|_| Self(text.to_owned()))
    }
}

impl LogFilter {
    fn with_quiet(&self) -> String {
        format!("{QUIET},{}", self.0)
    }
}

/// Logging could not be set up, because the process has already done so.
#[derive(Debug, thiserror::Error)]
#[error("cannot set up logging")]
pub struct TelemetryError(#[source] tracing_subscriber::util::TryInitError);

/// Sets up logging for the whole process. Call it once, in `main`.
///
/// # Errors
/// When logging is already set up.
pub fn init(args: &LogArgs) -> Result<(), TelemetryError> {
    // `LogFilter` has validated the text; `EnvFilter::new` would silently ignore invalid parts.
    let filter = EnvFilter::new(args.log_level.with_quiet());
    let lines = tracing_subscriber::fmt()
        .with_env_filter(filter)
        .with_writer(std::io::stderr);

    match args.log_format {
        LogFormat::Text => lines
            .with_ansi(std::io::stderr().is_terminal())
            .fmt_fields(debug_fn(write_field).delimited(" "))
            .finish()
            .try_init(),
        LogFormat::Json => lines
            .json()
            .flatten_event(true)
            .with_current_span(false)
            .finish()
            .try_init(),
    }
    .map_err(TelemetryError)
}

/// Writes a field of a text line. Values come from files and peers, and must not forge another line.
fn write_field(writer: &mut Writer<'_>, field: &Field, value: &dyn fmt::Debug) -> fmt::Result {
    if field.name() != "message" {
        write!(writer, "{}=", field.name().trim_start_matches("r#"))?;
    }
    writer.write_str(&printable::line(&format!("{value:?}")))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn value_cannot_forge_a_line() {
        let file = tempfile::NamedTempFile::new().unwrap();
        let subscriber = tracing_subscriber::fmt()
            .with_writer(file.reopen().unwrap())
            .with_ansi(false)
            .fmt_fields(debug_fn(write_field).delimited(" "))
            .finish();
        tracing::subscriber::with_default(subscriber, || {
            tracing::warn!(error = %"a\x1b[2J\nFORGED", file = "a.yaml", "invalid file");
        });

        let log = std::fs::read_to_string(file.path()).unwrap();
        let expected = "invalid file error=a\\u001b[2J\\nFORGED file=\"a.yaml\"\n";
        assert!(log.ends_with(expected), "{log}");
    }

    #[test]
    fn invalid_log_filter_is_rejected() {
        assert!("info,openraft=warn".parse::<LogFilter>().is_ok());
        assert!("openraft=loud".parse::<LogFilter>().is_err());
    }

    #[test]
    fn noisy_libraries_are_off_unless_enabled() {
        let in_force = |text: &str| {
            EnvFilter::new(text.parse::<LogFilter>().unwrap().with_quiet()).to_string()
        };
        assert!(
            in_force("info").contains("openraft=off")
                && in_force("info").contains("kube_client=off")
        );
        assert!(in_force("info,openraft=debug").contains("openraft=debug"));
        assert!(!in_force("info,openraft=debug").contains("openraft=off"));
    }
}
