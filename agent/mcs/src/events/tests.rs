use super::*;

fn condition(kind: ConditionKind, status: ConditionStatus, reason: &str) -> Condition {
    Condition {
        kind,
        status,
        reason: reason.to_owned(),
        message: "why".to_owned(),
    }
}

fn describe(before: &[Condition], after: &[Condition]) -> Vec<String> {
    let events = export_events(before, after).into_iter();
    events
        .map(|event| {
            format!(
                "{} {}: {}",
                event.kind.as_str(),
                event.reason,
                event.message
            )
        })
        .collect()
}

#[test]
fn condition_changes_cause_one_event_each() {
    use ConditionKind::{Conflict, Ready, Valid};
    use ConditionStatus::{False, True};

    let valid = condition(Valid, True, "Valid");
    let no_service = condition(Valid, False, "NoService");
    let wrong_type = condition(Valid, False, "InvalidServiceType");
    let failed = condition(Ready, False, "Failed");
    let pending = condition(Ready, False, "Pending");
    let exported = condition(Ready, True, "Exported");
    let no_conflicts = condition(Conflict, False, "NoConflicts");
    let ports = condition(Conflict, True, "PortConflict");
    let more = condition(Conflict, True, "PortConflict,TypeConflict");

    let cases: [(&[&Condition], &[&Condition], &[&str]); 11] = [
        (&[], &[&valid, &pending], &[]),
        (
            &[&valid, &pending],
            &[&valid, &exported, &no_conflicts],
            &["Normal Exported: why"],
        ),
        (
            &[&valid, &exported, &no_conflicts],
            &[&valid, &exported, &no_conflicts],
            &[],
        ),
        (&[], &[&no_service, &failed], &["Warning NoService: why"]),
        (&[&no_service, &failed], &[&no_service, &failed], &[]),
        (
            &[&no_service, &failed],
            &[&wrong_type, &failed],
            &["Warning InvalidServiceType: why"],
        ),
        (
            &[&no_service, &failed],
            &[&valid, &pending],
            &["Normal Valid: why"],
        ),
        (
            &[&valid, &pending],
            &[&valid, &failed],
            &["Warning Refused: why"],
        ),
        (&[&no_conflicts], &[&ports], &["Warning Conflict: why"]),
        (&[&ports], &[&more], &["Warning Conflict: why"]),
        (&[&more], &[&no_conflicts], &["Normal NoConflicts: why"]),
    ];

    for (before, after, expected) in cases {
        let owned = |list: &[&Condition]| list.iter().copied().cloned().collect::<Vec<_>>();
        assert_eq!(
            describe(&owned(before), &owned(after)),
            expected,
            "{before:?} to {after:?}"
        );
    }
}

#[test]
fn message_length_is_limited_in_bytes() {
    let long = Condition {
        message: "é".repeat(2_000),
        ..condition(ConditionKind::Conflict, ConditionStatus::True, "x")
    };
    let event = export_events(&[], &[long]).remove(0);
    assert!(event.message.len() <= MAX_MESSAGE && event.message.ends_with('…'));
}

#[test]
fn unmanaged_event_names_object_and_label() {
    let event = unmanaged_event(&Object::Import("demo/echo".parse().unwrap()));
    assert_eq!(
        event.message,
        "ServiceImport demo/echo lacks the label app.kubernetes.io/managed-by: isthmus, so this controller does not \
         manage it. Delete the object, or add the label to hand it over to this controller."
    );
    assert_eq!(event.kind, EventKind::Warning);
}
