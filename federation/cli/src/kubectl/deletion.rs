//! Deletes objects, and confirms it: `kubectl delete` also succeeds if it was canceled.

use super::Cluster;
use super::cluster::unless_kind_is_missing;
use crate::failure::{Failure, Kind};
use crate::kubernetes::Object;

/// The flags of `kubectl delete` that `kubectl get` does not have.
const DELETE_FLAGS: [&str; 3] = ["--all", "--cascade=foreground", "--wait=false"];
/// A user's `kuberc` can make `kubectl` ask. Before 1.29, it has no flag that turns the question off.
const CONFIRMATION: &str = "y\n";

impl Cluster {
    /// Deletes objects and waits until they are gone. Missing objects and kinds are no error.
    pub(crate) async fn delete(&self, arguments: &[&str]) -> Result<(), Failure> {
        self.delete_found(arguments).await.map(drop)
    }

    /// Like [`Self::delete`], and returns the objects that existed.
    pub(crate) async fn delete_found(&self, arguments: &[&str]) -> Result<Vec<Object>, Failure> {
        let mut selection = arguments.to_vec();
        selection.retain(|argument| !DELETE_FLAGS.contains(argument));

        let before: Vec<Object> = self.list(&selection).await?;
        if before.is_empty() {
            return Ok(before);
        }

        let delete = [&["delete", "--ignore-not-found", "--timeout=5m"], arguments].concat();
        unless_kind_is_missing(self.run_with(&delete, CONFIRMATION).await)?;

        let after: Vec<Object> = self.list(&selection).await?;
        let Some(kept) = after.iter().find(|object| is_kept(object, &before)) else {
            return Ok(before);
        };

        let cause = format!(
            "kubectl has not deleted {}/{} in {}",
            kept.kind,
            kept.name(),
            self.context
        );
        Err(Failure::new(Kind::Refused, cause)
            .hint("check the defaults of kubectl delete in your kuberc, or set KUBERC=off"))
    }
}

/// A controller can already have created another object with the same name.
fn is_kept(object: &Object, before: &[Object]) -> bool {
    let uid = &object.metadata.uid;
    !object.is_terminating() && before.iter().any(|old| old.metadata.uid == *uid)
}
