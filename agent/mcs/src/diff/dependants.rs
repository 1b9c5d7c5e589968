//! Derived Services and EndpointSlices. They are written once the ServiceImport that owns them
//! exists.

use std::borrow::Cow;
use std::sync::Arc;

use super::OwnerRef;
use crate::action::{Action, Object, OwnerKind};
use crate::content::{DerivedContent, DerivedKind, SliceContent, SliceRole};
use crate::desired::DesiredObjects;
use crate::names::RELEASE_ROLE;
use crate::observed::{ObjectName, ObservedObject, ObservedObjects};
use crate::render;

pub(super) fn actions(
    desired: &DesiredObjects,
    observed: &ObservedObjects,
    actions: &mut Vec<Action>,
    deletions: &mut Vec<Action>,
) {
    for (name, service) in &desired.derived {
        let Some(owner) = super::import_owner(&service.import, observed) else {
            continue;
        };
        match replaced(name, service, observed) {
            Some(deletion) => deletions.push(deletion),
            None => derived_actions(name, service, owner, desired.confirmed, observed, actions),
        }
    }

    for (name, slice) in &desired.slices {
        let Some(owner) = super::import_owner(&slice.import, observed) else {
            continue;
        };

        // After an uninstallation, the gateways must not remain in the Service of a user. Its
        // ServiceImport remains. While the role is unknown, as at each start, any owner is right.
        let is_failover = matches!(slice.content.role, SliceRole::Failover { .. });
        let keeps_owner = is_failover && observed.release_uid.is_none();
        let owner = match &observed.release_uid {
            Some(uid) if is_failover => OwnerRef {
                kind: OwnerKind::Release,
                name: RELEASE_ROLE,
                uid,
            },
            _ => owner,
        };

        let existing = observed.slices.get(name);
        let content = match desired.confirmed {
            true => Cow::Borrowed(&slice.content),
            // The ports of the gateways' slice depend on the local pods.
            false if is_direct(name, &slice.content, desired) => Cow::Borrowed(&slice.content),
            false => Cow::Owned(unconfirmed_slice(&slice.content, existing)),
        };

        if super::must_write(existing, observed, true, |existing| {
            existing.content.as_ref() != Some(&*content) || !(keeps_owner || owner.owns(existing))
        }) {
            let name = name.clone();
            let owner = owner.to_owner();
            let content = content.into_owned();
            actions.push(Action::ApplySlice {
                name,
                owner,
                content,
            });
        }
    }
}

fn is_direct(name: &ObjectName, slice: &SliceContent, desired: &DesiredObjects) -> bool {
    let SliceRole::Derived { service } = &slice.role else {
        return false;
    };

    desired
        .derived
        .get(&ObjectName {
            name: service.clone(),
            ..name.clone()
        })
        .is_some_and(|service| service.is_direct)
}

/// Before the catalog is confirmed: the deletion of slices with local pods that are no longer
/// desired.
pub(super) fn obsolete_pods(
    desired: &DesiredObjects,
    observed: &ObservedObjects,
    actions: &mut Vec<Action>,
) {
    for (name, slice) in observed
        .slices
        .iter()
        .filter(|(name, _)| !desired.slices.contains_key(*name))
    {
        let Some(SliceContent {
            role: SliceRole::Direct { service },
            ..
        }) = &slice.content
        else {
            continue;
        };

        let service = desired.derived.get(&ObjectName {
            name: service.clone(),
            ..name.clone()
        });

        if slice.managed
            && !slice.deleting
            && service.is_some_and(|service| service.kind != DerivedKind::Headless)
        {
            actions.push(Action::Delete {
                object: Object::Slice(name.clone()),
                uid: slice.uid.clone(),
            });
        }
    }
}

/// The slice to write before the federation's catalog is confirmed: the existing one with the
/// current gateways.
fn unconfirmed_slice(
    desired: &SliceContent,
    existing: Option<&Arc<ObservedObject<SliceContent>>>,
) -> SliceContent {
    let Some(current) = existing.and_then(|slice| slice.content.as_ref()) else {
        return desired.clone();
    };

    match (&desired.role, &current.role) {
        (SliceRole::Derived { .. }, SliceRole::Derived { .. }) => SliceContent {
            endpoints: desired.endpoints.clone(),
            ..current.clone()
        },
        (SliceRole::Mcs { .. }, _) => current.clone(),
        // The cluster knows its own pods without the federation.
        _ => desired.clone(),
    }
}

/// The deletion of a derived Service that server-side apply cannot correct. The next round creates
/// it again.
fn replaced(
    name: &ObjectName,
    desired: &DerivedContent,
    observed: &ObservedObjects,
) -> Option<Action> {
    let existing = observed
        .derived
        .get(name)
        .filter(|service| service.managed && !service.deleting)?;
    let object = Object::Derived(name.clone());

    if is_uncorrectable(desired, existing) {
        Some(Action::Delete {
            object,
            uid: existing.uid.clone(),
        })
    } else {
        None
    }
}

fn derived_actions(
    name: &ObjectName,
    desired: &DerivedContent,
    owner: OwnerRef<'_>,
    may_change: bool,
    observed: &ObservedObjects,
    actions: &mut Vec<Action>,
) {
    let existing = observed.derived.get(name);
    let apply = |content| Action::ApplyDerived {
        name: name.clone(),
        owner: Some(owner.to_owner()),
        content,
    };

    let current = existing.and_then(|existing| existing.content.as_ref());

    if super::must_write(existing, observed, may_change, |existing| {
        spec_differs(desired, existing) || !owner.owns(existing)
    }) {
        actions.push(apply(desired.clone()));
    } else if let Some(current) = current
        && super::must_write(existing, observed, true, |_| {
            current.is_direct != desired.is_direct
        })
    {
        // The cluster knows its NetworkPolicies without the federation.
        actions.push(apply(DerivedContent {
            is_direct: desired.is_direct,
            ..current.clone()
        }));
    }
}

fn spec_differs(desired: &DerivedContent, existing: &ObservedObject<DerivedContent>) -> bool {
    let same = |current: &DerivedContent| {
        let DerivedContent {
            import,
            kind,
            ports,
            is_direct,
            session_affinity,
            prefers_zone,
            selector,
        } = current;

        (import, kind, ports, is_direct)
            == (
                &desired.import,
                &desired.kind,
                &desired.ports,
                &desired.is_direct,
            )
            && *session_affinity == desired.session_affinity
            && *prefers_zone == desired.prefers_zone
            && !selector
    };

    !existing.content.as_ref().is_some_and(same)
}

/// Whether another field manager added a selector or a port, which server-side apply does not
/// remove. Ports that this controller applied before are removed by the next apply. A Service also
/// cannot gain or lose its cluster IP.
fn is_uncorrectable(desired: &DerivedContent, existing: &ObservedObject<DerivedContent>) -> bool {
    let Some(current) = &existing.content else {
        return false;
    };
    if (current.kind == DerivedKind::Headless) != (desired.kind == DerivedKind::Headless) {
        return true;
    }

    let key = |port: &federation_model::ServicePort| (port.port, port.protocol);
    let extra_port = current
        .ports
        .iter()
        .any(|port| !desired.ports.iter().any(|other| key(other) == key(port)));
    (current.selector || extra_port)
        && existing.applied_hash.as_deref() == Some(render::derived_hash(desired).as_str())
}
