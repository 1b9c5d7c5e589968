//! Exit codes of the daemons, as in BSD `sysexits.h`, and errors that carry one.

use std::error::Error;
use std::fmt;
use std::process::ExitCode;

/// Exit code of a process.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
pub enum Exit {
    /// 0: stopped on request.
    Success,
    /// 64 (`EX_USAGE`): invalid command line or configuration file; a restart does not help.
    Usage,
    /// 69 (`EX_UNAVAILABLE`): a resource is missing, such as a port that another process uses.
    Unavailable,
    /// 70 (`EX_SOFTWARE`): internal error.
    Internal,
    /// 74 (`EX_IOERR`): the process could not read or write its own files.
    Io,
}

impl Exit {
    /// The numeric exit code.
    #[must_use]
    pub const fn code(self) -> u8 {
        match self {
            Self::Success => 0,
            Self::Usage => 64,
            Self::Unavailable => 69,
            Self::Internal => 70,
            Self::Io => 74,
        }
    }
}

impl From<Exit> for ExitCode {
    fn from(exit: Exit) -> Self {
        Self::from(exit.code())
    }
}

/// An error with an exit code. [`crate::daemon::Daemon::run`] reports it.
#[derive(Debug)]
pub struct Failure {
    exit: Exit,
    error: Box<dyn Error + Send + Sync>,
}

impl Failure {
    /// Ends the process with `exit` because of `error`, which is an error value or a message.
    pub fn new(exit: Exit, error: impl Into<Box<dyn Error + Send + Sync>>) -> Self {
        Self {
            exit,
            error: error.into(),
        }
    }

    /// The exit code.
    #[must_use]
    pub const fn exit(&self) -> Exit {
        self.exit
    }
}

/// The error with all of its causes, outermost first, joined by `: `.
impl fmt::Display for Failure {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}", chain(&*self.error))
    }
}

impl From<crate::config::ConfigError> for Failure {
    fn from(error: crate::config::ConfigError) -> Self {
        Self::new(Exit::Usage, error)
    }
}

impl From<crate::bind::BindError> for Failure {
    fn from(error: crate::bind::BindError) -> Self {
        Self::new(error.exit(), error)
    }
}

impl From<crate::files::FileError> for Failure {
    fn from(error: crate::files::FileError) -> Self {
        Self::new(Exit::Io, error)
    }
}

/// Adds an exit code to the error of a `Result`.
pub trait OrExit<T> {
    /// Converts the error into a [`Failure`] with this exit code.
    fn or_exit(self, exit: Exit) -> Result<T, Failure>;
}

impl<T, E: Into<Box<dyn Error + Send + Sync>>> OrExit<T> for Result<T, E> {
    fn or_exit(self, exit: Exit) -> Result<T, Failure> {
        self.map_err(|error| Failure::new(exit, error))
    }
}

/// Formats an error with all of its causes on one line, for the place that logs it.
pub fn chain<'a>(error: &'a (dyn Error + 'static)) -> impl fmt::Display + 'a {
    fmt::from_fn(move |f| {
        let mut text = error.to_string();

        let mut cause = error.source();
        while let Some(inner) = cause {
            let message = inner.to_string();
            // Many errors repeat the text of their cause.
            if !text.contains(&message) {
                text.push_str(": ");
                text.push_str(&message);
            }
            cause = inner.source();
        }

        f.write_str(&text)
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[derive(Debug, thiserror::Error)]
    #[error("cannot open")]
    struct Outer(#[source] std::io::Error);

    #[test]
    fn failure_prints_every_cause_once() {
        let failure = Err::<(), _>(Outer(std::io::Error::other("no key")))
            .or_exit(Exit::Io)
            .unwrap_err();
        assert_eq!(failure.to_string(), "cannot open: no key");
        assert_eq!(failure.exit().code(), 74);
    }
}
