//! Disagreements between the declaration of members and the catalog.

use std::collections::BTreeMap;

use crate::problem::Problem;

/// The evidence of all servers that have answered.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct DeclarationHealth {
    /// Why the file of a server is not applied, by the id of the server.
    pub ignored: BTreeMap<u64, String>,
    /// How declared clusters differ from their entries.
    pub differences: BTreeMap<String, String>,
}

impl DeclarationHealth {
    pub(crate) fn problems(&self) -> Vec<Problem> {
        let mut problems = Vec::new();
        for (server, cause) in self.ignored.clone() {
            problems.push(Problem::DeclarationIgnored { server, cause });
        }
        for (cluster, cause) in self.differences.clone() {
            problems.push(Problem::DeclarationDiffers { cluster, cause });
        }
        problems
    }
}
