//! Forwards the publish state of each export to the MCS controller, which reports it in the status
//! of the ServiceExport.

use std::collections::BTreeMap;
use std::sync::Arc;

use agent_mcs::input::PublishState;
use federation_client::{ItemState, PublishStatus};
use federation_kit::channel::send_if_changed;
use federation_kit::drain::DrainWatcher;
use federation_model::{ClusterId, FederationView, ServiceId};
use tokio::sync::watch;

/// Publish states by service.
pub(crate) type PublishStates = Arc<BTreeMap<ServiceId, PublishState>>;

/// The exports of `cluster` in a view count as committed until the servers report otherwise.
pub(crate) fn last_published(view: &FederationView, cluster: &ClusterId) -> PublishStates {
    let own = view
        .exports
        .iter()
        .filter(|(_, exporters)| exporters.contains_key(cluster));
    Arc::new(
        own.map(|(id, _)| (id.clone(), PublishState::Committed))
            .collect(),
    )
}

/// Forwards every change until the drain.
pub(crate) async fn forward(
    mut published: watch::Receiver<PublishStatus>,
    (mut view, cluster): (watch::Receiver<Arc<FederationView>>, ClusterId),
    states: watch::Sender<PublishStates>,
    drain: DrainWatcher,
) {
    loop {
        let own = {
            let status = published.borrow_and_update();
            let started = status.synced.is_some() || !status.exports.is_empty();
            if started {
                Some(Arc::new(next_states(&states.borrow(), &status.exports)))
            } else {
                None
            }
        };

        let is_publishing = own.is_some();
        send_if_changed(
            &states,
            own.unwrap_or_else(|| last_published(&view.borrow_and_update(), &cluster)),
        );

        tokio::select! {
            Ok(()) = view.changed(), if !is_publishing => {}
            changed = published.changed() => if changed.is_err() { return },
            () = drain.wait() => return,
        }
    }
}

/// A committed export stays committed while an update of it is pending: every endpoint change is an
/// update.
fn next_states(
    last: &BTreeMap<ServiceId, PublishState>,
    items: &BTreeMap<ServiceId, ItemState>,
) -> BTreeMap<ServiceId, PublishState> {
    let next = |id: &ServiceId, item: &ItemState| match item {
        ItemState::Pending if last.get(id) == Some(&PublishState::Committed) => {
            PublishState::Committed
        }
        ItemState::Pending => PublishState::Pending,
        ItemState::Committed { .. } => PublishState::Committed,
        ItemState::Refused {
            reason, message, ..
        } => PublishState::Rejected(format!("{reason}: {message}")),
    };

    items
        .iter()
        .map(|(id, item)| (id.clone(), next(id, item)))
        .collect()
}

#[cfg(test)]
mod tests {
    use federation_model::{Generation, Revision};

    use super::*;

    fn items(state: ItemState) -> BTreeMap<ServiceId, ItemState> {
        BTreeMap::from([("demo/echo".parse().unwrap(), state)])
    }

    fn refused() -> ItemState {
        ItemState::Refused {
            generation: Generation(1),
            reason: "too_many_exports".to_owned(),
            message: "limit reached".to_owned(),
        }
    }

    #[test]
    fn export_stays_committed_while_an_update_is_pending() {
        let committed = ItemState::Committed {
            generation: Generation(1),
            revision: Revision(7),
        };
        let echo: ServiceId = "demo/echo".parse().unwrap();
        let mut states = BTreeMap::new();

        for (item, expected) in [
            (ItemState::Pending, PublishState::Pending),
            (committed.clone(), PublishState::Committed),
            (ItemState::Pending, PublishState::Committed),
            (
                refused(),
                PublishState::Rejected("too_many_exports: limit reached".to_owned()),
            ),
            (ItemState::Pending, PublishState::Pending),
            (committed, PublishState::Committed),
        ] {
            states = next_states(&states, &items(item));
            assert_eq!(states.get(&echo), Some(&expected));
        }

        assert!(next_states(&states, &BTreeMap::new()).is_empty());
    }

    #[tokio::test]
    async fn only_changed_publish_states_are_forwarded() {
        let (status, published) = watch::channel(PublishStatus::default());
        let (states, mut receiver) = watch::channel(PublishStates::default());
        let (trigger, drain) = federation_kit::drain::channel();

        let task = tokio::spawn(forward(
            published,
            (watch::channel(Arc::default()).1, "east".parse().unwrap()),
            states,
            drain,
        ));

        status.send_modify(|status| status.exports = items(refused()));
        let received = receiver
            .wait_for(|states| !states.is_empty())
            .await
            .unwrap()
            .clone();
        assert_eq!(received.len(), 1);

        status.send_modify(|status| status.problem = Some("no server".to_owned()));
        trigger.drain(std::time::Duration::from_secs(5)).await;
        task.await.unwrap();
        assert!(!receiver.has_changed().unwrap_or(false));
    }
}
