//! The present errors of the tasks that write to the API server and retry by themselves, for
//! `isthmus check`.

use std::collections::BTreeMap;
use std::fmt::Display;

use tokio::sync::watch;

/// The last errors of each task. Clones share them.
#[derive(Debug, Clone, Default)]
pub struct WriteErrors(watch::Sender<BTreeMap<&'static str, Vec<String>>>);

/// Reports for one task. Its error ends with the task, for example when the replica no longer
/// leads.
#[derive(Debug)]
pub struct ErrorReporter {
    errors: WriteErrors,
    objects: &'static str,
}

impl WriteErrors {
    /// The reporter of the task that writes these `objects`.
    pub fn reporter(&self, objects: &'static str) -> ErrorReporter {
        ErrorReporter {
            errors: self.clone(),
            objects,
        }
    }

    /// Each error, after the objects that it concerns.
    pub fn list(&self) -> Vec<String> {
        self.0.borrow().values().flatten().cloned().collect()
    }
}

impl ErrorReporter {
    /// Records the errors of the last attempt; none after a success.
    pub fn set(&self, errors: impl IntoIterator<Item: Display>) {
        let errors = errors
            .into_iter()
            .map(|error| format!("{}: {error}", self.objects))
            .collect();
        self.errors
            .0
            .send_modify(|all| drop(all.insert(self.objects, errors)));
    }
}

impl Drop for ErrorReporter {
    fn drop(&mut self) {
        self.set(None::<&str>);
    }
}
