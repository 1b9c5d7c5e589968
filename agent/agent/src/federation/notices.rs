//! Passes on the operator state in the records of other clusters. It can show that an operator has
//! replaced the servers while this cluster was cut off.

use std::sync::Arc;

use federation_kit::drain::DrainWatcher;

use crate::status::StatusPage;

/// Runs until the drain. Each answer of a cluster repeats the notice, so none needs a retry.
pub(crate) async fn run(status: StatusPage, drain: DrainWatcher) {
    let mut received = status.records.received();

    loop {
        tokio::select! {
            Ok(()) = received.changed() => {}
            () = drain.wait() => return,
        }

        let own = status.stored_view.borrow().operator_state.clone();
        let latest = received
            .borrow_and_update()
            .values()
            .max_by_key(|it| it.answered_at)
            .cloned();
        if let Some(client) = status.client.get()
            && let Some(state) = latest.and_then(|record| record.operator_state)
            && own.is_none_or(|own| own.payload != state.payload)
        {
            let _ = client.notices.try_send(Arc::clone(&state));
        }
    }
}
