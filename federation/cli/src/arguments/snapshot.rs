//! Arguments of `snapshot`.

use std::path::PathBuf;

use clap::Subcommand;

const SNAPSHOT_EXAMPLES: &str = "\
Examples:
  isthmus snapshot save catalog.backup
  isthmus snapshot inspect catalog.backup -o json

To restore, put the same file on each new server of the same clusterset and CA, then start them all:
  isthmus snapshot restore catalog.backup --data-dir /var/lib/isthmus";

const SAVE_EXAMPLE: &str = "\
Example:
  isthmus snapshot save catalog.backup";

const INSPECT_EXAMPLE: &str = "\
Example:
  isthmus snapshot inspect catalog.backup -o json";

const RESTORE_EXAMPLE: &str = "\
Example, on each new server:
  isthmus snapshot restore catalog.backup --data-dir /var/lib/isthmus";

/// Subcommands of `snapshot`.
#[derive(Debug, Clone, PartialEq, Eq, Subcommand)]
#[command(after_help = SNAPSHOT_EXAMPLES)]
pub enum SnapshotCommand {
    /// Save a backup of the catalog to a file and verify it.
    #[command(after_help = SAVE_EXAMPLE)]
    Save {
        /// File to create. Existing files are not overwritten.
        file: PathBuf,
    },
    /// Verify a backup and show its content, without contacting a server.
    #[command(after_help = INSPECT_EXAMPLE)]
    Inspect {
        /// Backup file.
        file: PathBuf,
    },
    /// Copy a backup into the empty data directory of a new server, which loads it when it starts.
    #[command(after_help = RESTORE_EXAMPLE)]
    Restore {
        /// Backup file.
        file: PathBuf,
        /// `data_dir` of the new server.
        #[arg(long, value_name = "DIR")]
        data_dir: PathBuf,
    },
}
