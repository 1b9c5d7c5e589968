//! Updates of watch channels, and work that depends on their state.

use tokio::sync::watch;

/// Sends `value` if it differs from the current one, and returns whether it did. An equal `Arc`
/// keeps its pointer.
pub fn send_if_changed<T: PartialEq>(sender: &watch::Sender<T>, value: T) -> bool {
    sender.send_if_modified(|last| {
        let changed = *last != value;
        if changed {
            *last = value;
        }
        changed
    })
}

/// Waits until `state` fulfills `condition`, and then runs `work` as long as it does. Returns
/// `None` if `work` was canceled. The last state of a closed channel stays in force.
pub async fn run_while<S, T>(
    state: &mut watch::Receiver<S>,
    condition: impl Fn(&S) -> bool,
    work: impl Future<Output = T>,
) -> Option<T> {
    wait_until(state, &condition).await;
    tokio::select! {
        biased;
        () = wait_until(state, |state| !condition(state)) => None,
        result = work => Some(result),
    }
}

/// Waits until `state` fulfills `condition`; forever if the channel closes before.
pub async fn wait_until<S>(state: &mut watch::Receiver<S>, condition: impl Fn(&S) -> bool) {
    if state.wait_for(condition).await.is_err() {
        std::future::pending().await
    }
}

#[cfg(test)]
mod tests {
    use futures::FutureExt;

    use super::*;

    #[test]
    fn work_runs_only_while_the_condition_holds() {
        let (sender, mut state) = watch::channel(false);
        assert_eq!(
            run_while(&mut state, |on| *on, async {}).now_or_never(),
            None
        );

        sender.send_replace(true);
        let mut endless = Box::pin(run_while(
            &mut state,
            |on| *on,
            std::future::pending::<()>(),
        ));
        assert_eq!(endless.as_mut().now_or_never(), None);

        sender.send_replace(false);
        assert_eq!(endless.now_or_never(), Some(None));

        sender.send_replace(true);
        drop(sender);
        assert_eq!(
            run_while(&mut state, |on| *on, async { 7 }).now_or_never(),
            Some(Some(7))
        );
    }
}
