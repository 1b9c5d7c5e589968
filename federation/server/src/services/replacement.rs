//! Stops a server for good when an operator has recovered the clusterset with other servers.
//! Otherwise, a region that returns would form a second federation.

use std::path::{Path, PathBuf};
use std::sync::OnceLock;

use federation_api::SUCCESSORS;
use federation_kit::exit::chain;
use federation_kit::files::{read_bounded, write_atomic};
use tonic::{Code, Status};

use super::Context;

/// In the data directory. It contains the addresses of the new servers.
const FILE: &str = "replaced";

const MAX_FILE_BYTES: u64 = 64 * 1024;

/// Whether other servers have replaced this one.
#[derive(Debug, Default)]
pub struct Replacement {
    /// Absent if the server has no data directory, as in a simulation.
    file: Option<PathBuf>,
    successors: OnceLock<String>,
}

impl Replacement {
    /// Reads what an earlier run has recorded. Blocking.
    pub fn load(data_dir: &Path) -> Self {
        let file = data_dir.join(FILE);
        let successors = OnceLock::new();
        if file.exists() {
            let content = read_bounded(&file, MAX_FILE_BYTES).unwrap_or_default();
            successors.get_or_init(|| String::from_utf8_lossy(&content).into_owned());
        }
        Self {
            file: Some(file),
            successors,
        }
    }

    /// The addresses of the servers that have replaced this one.
    pub fn successors(&self) -> Option<&str> {
        self.successors.get().map(String::as_str)
    }
}

impl Context {
    /// Refuses every call of a replaced server. Clients then try their next server.
    pub(crate) fn check_not_replaced(&self) -> Result<(), Status> {
        match self.replacement.successors() {
            Some(successors) => Err(self.refuse_replaced(successors)),
            None => Ok(()),
        }
    }

    /// Ends all streams, and returns the status for the agent that has brought the notice.
    pub(super) async fn stop_for_replacement(&self, servers: &[String]) -> Status {
        let successors = servers.join(",");
        if self.replacement.successors.set(successors.clone()).is_err() {
            return self.refuse_replaced(&successors);
        }

        tracing::error!(
            successors,
            "other servers have replaced this server; it refuses all calls from now on"
        );
        self.revoked.send_modify(|_| {});

        if let Some(file) = self.replacement.file.clone() {
            let content = successors.clone();
            let write = move || write_atomic(&file, content.as_bytes(), 0o600);
            if let Ok(Err(error)) = tokio::task::spawn_blocking(write).await {
                tracing::error!(error = %chain(&error), "cannot record the replacement");
            }
        }
        self.refuse_replaced(&successors)
    }

    fn refuse_replaced(&self, successors: &str) -> Status {
        let message = format!(
            "this server has stopped for good, because the clusterset was restored at {successors}; uninstall it"
        );
        let mut status = self.refuse(Code::Unavailable, "replaced", message);
        if let Ok(addresses) = successors.parse() {
            status.metadata_mut().insert(SUCCESSORS, addresses);
        }
        status
    }
}
