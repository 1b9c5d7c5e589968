//! Updates of watch channels.

use tokio::sync::watch;

/// Sends `value` if it differs from the current one, and returns whether it did. An equal `Arc` keeps its pointer.
pub fn send_if_changed<T: PartialEq>(sender: &watch::Sender<T>, value: T) -> bool {
    sender.send_if_modified(|last| {
        let changed = *last != value;
        if changed {
            *last = value;
        }
        changed
    })
}
