//! Merges the objects of all files.

use std::collections::BTreeMap;
use std::collections::btree_map::Entry;
use std::sync::Arc;

use agent_objects::source_state::{Problem, Reason, Severity};
use agent_objects::{FieldPath, LocalObjects};

use crate::object::{Found, ObjectId};

/// Collects the objects of all files, ordered by file name. If two files define an object, the
/// first one wins and the second definition is reported as an error.
pub fn merge<'a>(
    files: impl Iterator<Item = (&'a str, &'a [Found])>,
) -> (LocalObjects, Vec<Problem>) {
    let mut objects = LocalObjects::default();
    let mut problems = Vec::new();
    let mut seen: BTreeMap<&ObjectId, (&str, u64)> = BTreeMap::new();

    for (file, found) in files {
        for Found {
            position,
            id,
            object,
            ..
        } in found
        {
            match seen.entry(id) {
                Entry::Vacant(free) => {
                    free.insert((file, position.line));
                    Arc::clone(object).store(&id.key, &mut objects);
                }
                Entry::Occupied(taken) => {
                    let (first, line) = taken.get();
                    problems.push(Problem {
                        severity: Severity::Error,
                        reason: Reason::Duplicate,
                        file: file.to_owned(),
                        object: None,
                        line: Some(position.line),
                        column: Some(position.column),
                        field: Some(FieldPath::of(&["metadata", "name"])),
                        message: format!(
                            "{id} is already defined at {first}:{line}, which is used"
                        ),
                    });
                }
            }
        }
    }

    (objects, problems)
}
