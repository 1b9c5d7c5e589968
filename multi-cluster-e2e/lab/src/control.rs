//! Commands to a running lab: one JSON line each way over a Unix socket that only its owner can
//! open.

mod client;
mod server;

use serde::{Deserialize, Serialize};

pub use client::{is_running, send, send_to_socket};
pub use server::ControlServer;

use crate::wan::LinkChange;

/// The longest line, in bytes.
const MAX_LINE: u64 = 4 * 1024 * 1024;

/// A command.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case", tag = "ask")]
pub enum Request {
    /// Check that the lab runs.
    Ping,
    /// Stop one process.
    Stop {
        /// The process name.
        name: String,
        /// Send SIGKILL instead of SIGTERM.
        hard: bool,
    },
    /// Start a stopped process again.
    Start {
        /// The process name.
        name: String,
    },
    /// List the links between clusters. The reply is JSON.
    Links,
    /// Change one link. The reply is its new state as JSON.
    Link {
        /// The names of its two ends.
        between: [String; 2],
        change: LinkChange,
    },
    /// List the open connections of a link. The reply is JSON.
    Connections {
        /// The names of its two ends.
        between: [String; 2],
    },
    /// Drop all further packets of a connection. The reply lists the remaining connections as JSON.
    KillConnection {
        /// The names of the link's two ends.
        between: [String; 2],
        /// A port of the connection.
        port: u16,
    },
    /// Make the NAT of a cluster lose its state.
    FlushNat { cluster: String },
    /// Stop the whole lab. The reply comes after all processes have ended.
    Down,
}

/// The answer to a [`Request`].
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Reply {
    /// Success: a message for the user, or JSON.
    Done(String),
    /// Failure: the error message.
    Failed(String),
}
