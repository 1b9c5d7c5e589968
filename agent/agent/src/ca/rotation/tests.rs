use std::time::{Duration, SystemTime};

use federation_trust::Lifetime;

use super::*;

fn new_ca() -> StoredCa {
    let lifetime = Lifetime::starting_at(SystemTime::now(), Duration::from_secs(3_600));
    let ca = DomainCa::create(&"east.lab".parse().unwrap(), lifetime).unwrap();
    StoredCa {
        anchor: ca.ca_certificate(),
        ca: Arc::new(ca),
    }
}

fn at(step: Step, target: RotationTarget) -> Option<Progress> {
    Some(Progress { step, target })
}

/// The bundle of `trust` as the federation returns it.
fn published(trust: &ClusterTrust, rotation: Option<Progress>) -> Bundle {
    Bundle {
        rotation,
        ..trust.bundle.clone()
    }
}

#[test]
fn next_ca_signs_only_after_all_clusters_trust_it() {
    let old = new_ca();
    let new = new_ca();
    let old_id = old.ca.id();
    let new_id = new.ca.id();
    let mut rotation = CaRotation::new(old.clone(), Some(new.clone()));
    let mut trust = rotation.trust(None, 100);

    let cases = [
        (None, old_id),
        (at(Step::Announced, RotationTarget::New), old_id),
        (at(Step::Distributed, RotationTarget::New), new_id),
        (at(Step::Active, RotationTarget::New), new_id),
        (at(Step::Distributed, RotationTarget::Old), old_id),
        (at(Step::Active, RotationTarget::Old), old_id),
        (at(Step::Retiring, RotationTarget::New), new_id),
    ];

    for (progress, signer) in cases {
        let before = trust.bundle.clone();
        trust = rotation.trust(Some(&published(&trust, progress)), 100);
        assert_eq!(
            (trust.signing_ca.id(), trust.rotation),
            (signer, progress),
            "{progress:?}"
        );

        assert_eq!(
            (trust.bundle.incoming, trust.bundle.authorities.len()),
            (Some(new_id), 2)
        );

        let first = if signer == old_id {
            &old.anchor
        } else {
            &new.anchor
        };

        assert_eq!(
            trust.bundle.authorities.first(),
            Some(first),
            "the signing CA is first"
        );

        assert_eq!(
            trust.bundle.sequence > before.sequence,
            trust.bundle != before,
            "{progress:?}"
        );
    }
}

#[test]
fn next_action_depends_on_step_and_stored_cas() {
    let one = CaRotation::new(new_ca(), None);
    let two = CaRotation::new(new_ca(), Some(new_ca()));
    let retiring = |target| at(Step::Retiring, target);

    let cases = [
        (&one, None, false, Action::None),
        (&one, None, true, Action::ObtainNext),
        (
            &one,
            at(Step::Requested, RotationTarget::New),
            false,
            Action::ObtainNext,
        ),
        (
            &one,
            at(Step::Removed, RotationTarget::New),
            true,
            Action::None,
        ),
        (&one, retiring(RotationTarget::New), false, Action::None),
        (&two, None, true, Action::None),
        (
            &two,
            at(Step::Active, RotationTarget::New),
            false,
            Action::None,
        ),
        (
            &two,
            retiring(RotationTarget::New),
            false,
            Action::Finish(RotationTarget::New),
        ),
        (
            &two,
            retiring(RotationTarget::Old),
            false,
            Action::Finish(RotationTarget::Old),
        ),
    ];

    for (rotation, progress, replace, action) in cases {
        assert_eq!(
            rotation.next_action(progress, replace),
            action,
            "{progress:?}, replace: {replace}"
        );
    }
}

#[test]
fn removed_ca_is_retired_and_remaining_ca_is_not() {
    for keep_new in [true, false] {
        let old = new_ca();
        let new = new_ca();
        let (remaining, removed) = if keep_new {
            (new.clone(), old.clone())
        } else {
            (old.clone(), new.clone())
        };

        let mut rotation = CaRotation::new(old, Some(new));
        let before = rotation.trust(None, 100);
        rotation.finish(remaining.clone());

        let trust = rotation.trust(
            Some(&published(&before, at(Step::Retiring, RotationTarget::New))),
            100,
        );
        assert_eq!(trust.bundle.retired, [removed.ca.id()].into());
        assert_eq!(
            (trust.signing_ca.id(), trust.bundle.incoming),
            (remaining.ca.id(), None)
        );

        // A restarted agent publishes the same bundle.
        let mut restarted = CaRotation::new(remaining, None);
        assert_eq!(
            restarted.trust(Some(&published(&trust, None)), 999).bundle,
            trust.bundle
        );
    }
}

#[test]
fn changed_bundle_has_higher_sequence() {
    let mut rotation = CaRotation::new(new_ca(), None);
    assert_eq!(rotation.trust(None, 100).bundle.sequence, 100);

    let published = Bundle::new("east.lab".parse().unwrap(), vec![], 500, 1);
    assert_eq!(rotation.trust(Some(&published), 100).bundle.sequence, 501);
    assert_eq!(
        rotation.trust(Some(&published), 900).bundle.sequence,
        501,
        "the bundle did not change"
    );
}

#[test]
fn replica_with_outdated_files_confirms_nothing_and_signs_with_a_trusted_ca() {
    let old = new_ca();
    let new = new_ca();
    let both = CaRotation::new(old.clone(), Some(new.clone())).trust(None, 100);
    let announced = published(&both, at(Step::Announced, RotationTarget::New));
    assert_eq!(
        CaRotation::new(old.clone(), None)
            .trust(Some(&announced), 100)
            .rotation,
        None
    );

    let finished = CaRotation::new(new.clone(), None).trust(None, 200);
    let removed = published(&finished, at(Step::Removed, RotationTarget::New));
    let trust = CaRotation::new(old, Some(new.clone())).trust(Some(&removed), 200);
    assert_eq!(trust.signing_ca.id(), new.ca.id());
}

#[test]
fn next_leader_retires_the_ca_that_the_last_one_removed() {
    let old = new_ca();
    let new = new_ca();
    let both = CaRotation::new(old.clone(), Some(new.clone())).trust(None, 100);
    let retiring = published(&both, at(Step::Retiring, RotationTarget::New));

    assert_eq!(
        CaRotation::new(new, None)
            .trust(Some(&retiring), 100)
            .bundle
            .retired,
        [old.ca.id()].into()
    );
}
