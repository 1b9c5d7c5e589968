use agent_mcs::content::{SliceContent, SliceRole};
use agent_mcs::observed::{ObjectName, ObservedObject};
use federation_model::IpFamily;

use super::*;

fn name(index: usize) -> ObjectName {
    ObjectName {
        namespace: "demo".parse().unwrap(),
        name: format!("s{index}"),
    }
}

fn slice(index: usize) -> Action {
    Action::ApplySlice {
        name: name(index),
        owner: agent_mcs::action::Owner {
            name: "echo".to_owned(),
            uid: String::new(),
            kind: agent_mcs::action::OwnerKind::Import,
        },
        content: SliceContent {
            role: SliceRole::Derived {
                service: "echo-clusterset".to_owned(),
            },
            family: IpFamily::IPv4,
            ports: Vec::new(),
            endpoints: Vec::new(),
        },
    }
}

fn with_slices(indexes: impl Iterator<Item = usize>) -> ObservedObjects {
    let existing = Arc::new(ObservedObject {
        uid: String::new(),
        resource_version: String::new(),
        generation: 1,
        deleting: false,
        managed: true,
        applied_hash: None,
        owner_uid: None,
        content: None,
    });

    ObservedObjects {
        slices: indexes
            .map(|it| (name(it), Arc::clone(&existing)))
            .collect(),
        ..ObservedObjects::default()
    }
}

fn start_writes(queue: &mut WorkQueue) -> Vec<Action> {
    let started = std::iter::from_fn(|| queue.next(Instant::now()));
    started.map(Arc::unwrap_or_clone).collect()
}

#[test]
fn new_objects_leave_room_for_changes_of_existing_ones() {
    let mut queue = WorkQueue::default();
    let observed = with_slices(100..200);

    queue.replace((0..100).map(slice).collect(), &observed, Instant::now());
    assert_eq!(start_writes(&mut queue).len(), MAX_LOW_IN_FLIGHT);

    queue.replace((0..200).map(slice).collect(), &observed, Instant::now());
    let room = MAX_IN_FLIGHT - MAX_LOW_IN_FLIGHT;
    let existing = Vec::from_iter((100..100 + room).map(slice));
    assert_eq!(start_writes(&mut queue), existing);
}

#[test]
fn started_imports_finish_before_further_ones_start() {
    let new = Action::CreateNamespace("other".parse().unwrap());
    let status = Action::ApplyExportStatus {
        id: "demo/echo".parse().unwrap(),
        conditions: Vec::new(),
    };

    let mut queue = WorkQueue::default();
    let actions = vec![new.clone(), status.clone(), slice(0), slice(1)];
    queue.replace(actions, &with_slices(1..2), Instant::now());

    assert_eq!(start_writes(&mut queue), [slice(1), slice(0), status, new]);
}

#[test]
fn hanging_retries_leave_room_for_other_writes() {
    let mut queue = WorkQueue::default();
    let observed = ObservedObjects::default();
    let start = Instant::now();
    queue.replace((0..100).map(slice).collect(), &observed, start);
    while let Some(action) = queue.next(start) {
        queue.complete(&action, &Outcome::Failed("timeout".to_owned()), start);
    }

    let later = start + Duration::from_secs(60);
    queue.wake(later);
    let retries = std::iter::from_fn(|| queue.next(later)).count();
    assert_eq!(retries, MAX_LOW_IN_FLIGHT);

    queue.replace((0..=100).map(slice).collect(), &observed, later);
    assert_eq!(queue.next(later).as_deref(), Some(&slice(100)));
}
