//! Arguments of `members`.

use clap::Subcommand;

use super::values::{parse_host_port, parse_seconds};

const EXAMPLES: &str = "\
Examples:
  isthmus members
  isthmus members list -o json
  isthmus members add 4 --api s4.example:7400 --raft s4.example:7401 --promote
  isthmus members promote 4
  isthmus members transfer-leadership --to 2
  isthmus members remove 3

To replace a failed server, start an empty one with the same id and `join = true`, then run:
  isthmus members remove 3
  isthmus members add 3 --api s3.example:7400 --raft s3.example:7401 --promote";

const ADD_EXAMPLE: &str = "\
Example:
  isthmus members add 4 --api s4.example:7400 --raft s4.example:7401 --promote";

const PROMOTE_EXAMPLE: &str = "\
Example:
  isthmus members promote 4";

const REMOVE_EXAMPLE: &str = "\
Example:
  isthmus members remove 3";

const TRANSFER_EXAMPLE: &str = "\
Example:
  isthmus members transfer-leadership --to 2";

/// Subcommands of `members`.
#[derive(Debug, Clone, PartialEq, Eq, Subcommand)]
#[command(after_help = EXAMPLES)]
pub enum MembersCommand {
    /// List the servers with their role and replication progress (default).
    #[command(after_help = EXAMPLES)]
    List,
    /// Add an empty server as a learner: it receives the Raft log but does not vote yet.
    ///
    /// Start the server with `join = true` first.
    #[command(after_help = ADD_EXAMPLE)]
    Add {
        /// Id of the server.
        id: u64,
        /// Address for agents and operators.
        #[arg(long, value_name = "HOST:PORT", value_parser = parse_host_port)]
        api: String,
        /// Address for the other servers.
        #[arg(long, value_name = "HOST:PORT", value_parser = parse_host_port)]
        raft: String,
        /// Wait until the server has caught up.
        #[arg(long)]
        wait: bool,
        /// Wait until the server has caught up, then promote it to a voter.
        #[arg(long)]
        promote: bool,
        /// How long to wait, for example 90s, 30m or 12h.
        #[arg(long, value_name = "DURATION", default_value = "5m", value_parser = parse_seconds)]
        timeout: u64,
    },
    /// Promote a learner to a voter. Fails while its log lags too far behind.
    #[command(after_help = PROMOTE_EXAMPLE)]
    Promote {
        /// Id of the server.
        id: u64,
    },
    /// Remove a server, running or not.
    ///
    /// A leader transfers its leadership first. The last voter cannot be removed.
    #[command(after_help = REMOVE_EXAMPLE)]
    Remove {
        /// Id of the server.
        id: u64,
    },
    /// Transfer Raft leadership to another voter.
    #[command(after_help = TRANSFER_EXAMPLE)]
    TransferLeadership {
        /// Id of the new leader [default: the voter with the most complete log].
        #[arg(long, value_name = "ID")]
        to: Option<u64>,
    },
}

#[cfg(test)]
mod tests {
    use clap::Parser;

    use super::*;
    use crate::arguments::{Arguments, Verb};

    fn parse(line: &str) -> Option<Verb> {
        let arguments = std::iter::once("isthmus").chain(line.split(' '));
        Arguments::try_parse_from(arguments)
            .ok()
            .map(|arguments| arguments.verb)
    }

    #[test]
    fn members_lists_by_default_and_checks_addresses() {
        let members = |command| Some(Verb::Members { command });
        assert_eq!(parse("members"), members(None));
        assert_eq!(parse("members list"), members(Some(MembersCommand::List)));
        assert_eq!(
            parse("members promote 4"),
            members(Some(MembersCommand::Promote { id: 4 }))
        );

        let add = MembersCommand::Add {
            id: 4,
            api: "a:1".to_owned(),
            raft: "a:2".to_owned(),
            wait: true,
            promote: false,
            timeout: 300,
        };

        assert_eq!(
            parse("members add 4 --api a:1 --raft a:2 --wait"),
            members(Some(add))
        );

        let transfer = MembersCommand::TransferLeadership { to: Some(2) };
        assert_eq!(
            parse("members transfer-leadership --to 2"),
            members(Some(transfer))
        );

        for invalid in [
            "members add 4",
            "members add 4 --api a --raft a:2",
            "members remove",
            "members remove x",
        ] {
            assert_eq!(parse(invalid), None, "{invalid}");
        }
    }
}
