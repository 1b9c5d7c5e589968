//! The work that a new import causes.

use std::sync::Arc;
use std::time::Duration;

use super::fixture::setup;
use crate::content::{ImportStatus, PENDING};
use crate::postponed_writes::PENDING_DELAY;
use crate::testing::Store;
use crate::{Action, Compared, Input, PostponedWrites, Reconciler, Rejections};

const NOW: &str = "2026-01-01T00:00:00Z";

/// A cluster that imports this number of services.
fn cluster(imports: usize) -> (Arc<Input>, Store) {
    let exports = (0..imports)
        .map(|number| format!("{{cluster: west, service: demo/s{number}, ports: ['a:80/TCP']}}"));
    let (input, store) = setup(&format!(
        "kind: Federation\nexports: [{}]\n---\nkind: Namespace\nmetadata: {{name: demo}}",
        Vec::from_iter(exports).join(", ")
    ));
    (Arc::new(input), store)
}

#[test]
fn reconciler_compares_only_the_new_import() {
    let (input, mut store) = cluster(5);
    store.reconcile(&input);
    let mut reconciler = Reconciler::default();
    reconciler.update(&input, &store.observe(), Rejections::new());

    let (input, _) = cluster(6);
    loop {
        let observed = store.observe();
        let compared = reconciler.update(&input, &observed, Rejections::new());
        assert_eq!(compared, Compared::Services(1));

        if reconciler.missing_writes().is_empty() {
            break;
        }
        store.apply_actions(reconciler.missing_writes(), &observed, NOW);
    }

    assert!(store.get("ServiceImport demo/s5").is_some());
}

#[test]
fn only_the_first_pending_status_waits() {
    let (input, mut store) = cluster(1);
    let (desired, _) = store.reconcile_once(&input, NOW);
    let (id, import) = desired.imports.into_iter().next().unwrap();

    let is_written = |store: &Store, status: &ImportStatus, after| {
        let mut postponed = PostponedWrites::default();
        let mut actions = Vec::new();
        for now in [Duration::ZERO, after] {
            actions = vec![Action::ApplyImportStatus {
                id: id.clone(),
                status: status.clone(),
            }];
            postponed.postpone(&mut actions, &store.observe(), now);
        }
        !actions.is_empty()
    };

    let mut pending = import.status.clone();
    pending.ready.reason = PENDING.to_owned();
    assert!(is_written(&store, &import.status, Duration::ZERO));
    assert!(!is_written(&store, &pending, Duration::ZERO));
    assert!(is_written(&store, &pending, PENDING_DELAY));

    store.reconcile(&input);
    assert!(is_written(&store, &pending, Duration::ZERO));
}
