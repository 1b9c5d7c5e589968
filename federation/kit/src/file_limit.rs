//! The limit of open files, which also limits the number of sockets.
//!
//! Container runtimes start processes with a soft limit of 1,024 and a much higher hard limit.

use nix::sys::resource::{Resource, getrlimit, setrlimit};

/// Common soft limit, used if the limit cannot be read.
const DEFAULT_LIMIT: u64 = 1_024;

/// Raises the soft limit to the hard limit and returns it.
pub fn raise_file_limit() -> u64 {
    let (soft, hard) = match getrlimit(Resource::RLIMIT_NOFILE) {
        Ok(limits) => limits,
        Err(error) => {
            tracing::warn!(%error, "cannot read the limit of open files");
            return DEFAULT_LIMIT;
        }
    };
    if soft >= hard {
        return soft;
    }

    match setrlimit(Resource::RLIMIT_NOFILE, hard, hard) {
        Ok(()) => {
            tracing::info!(from = soft, to = hard, "raised the limit of open files");
            hard
        }
        Err(error) => {
            tracing::warn!(%error, soft, hard, "cannot raise the limit of open files");
            soft
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn file_limit_is_raised() {
        let limit = raise_file_limit();
        assert_eq!(getrlimit(Resource::RLIMIT_NOFILE).unwrap(), (limit, limit));
        assert_eq!(raise_file_limit(), limit);
    }
}
