//! The VIP of a service never changes and belongs to no other service. Watchers see it together
//! with an export of the service.

use std::collections::BTreeMap;

use federation_model::{ServiceId, Vip};

use crate::event::WatchedItem;
use crate::observations::Observations;
use crate::violation::Violation;

/// Checks all received VIPs and complete views.
pub fn violations(observations: &Observations) -> Vec<Violation> {
    let mut violations = Vec::new();
    let mut assigned: BTreeMap<&ServiceId, Vip> = BTreeMap::new();

    // By single address: sharing one of the two is a violation as well.
    let mut owners: BTreeMap<std::net::IpAddr, &ServiceId> = BTreeMap::new();

    for received in &observations.received {
        let WatchedItem::Vip { service, vip } = &received.item else {
            continue;
        };

        let watcher = || received.watcher.clone();

        match assigned.get(service) {
            Some(from) if from == vip => continue,
            Some(from) => violations.push(Violation::VipMoved {
                service: service.clone(),
                from: *from,
                to: *vip,
                watcher: watcher(),
            }),
            None => {
                assigned.insert(service, *vip);
            }
        }

        for address in vip.addresses() {
            let owner = *owners.entry(address).or_insert(service);
            if owner != service {
                violations.push(Violation::VipShared {
                    vip: *vip,
                    one: owner.clone(),
                    other: service.clone(),
                    watcher: watcher(),
                });
                break;
            }
        }
    }

    for watcher in &observations.watchers {
        for point in &watcher.points {
            violations.extend(
                point
                    .unmatched_vips
                    .iter()
                    .map(|service| Violation::UnmatchedVip {
                        watcher: watcher.watcher.clone(),
                        service: service.clone(),
                        revision: point.revision,
                        server: point.server.clone(),
                    }),
            );
        }
    }

    violations
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::event::Event;
    use crate::history::History;
    use crate::testing::{connect, correct_history, progress, saw, saw_vip};

    fn violations_of(mut events: Vec<Event>) -> Vec<String> {
        events.splice(0..0, [connect("east", 1), connect("north", 2)]);
        violations(&Observations::of(&History { events }).0)
            .iter()
            .map(ToString::to_string)
            .collect()
    }

    #[test]
    fn equal_vips_are_accepted() {
        assert!(violations_of(correct_history().events).is_empty());
        assert!(
            violations_of(vec![
                saw_vip("east", "a", 1),
                saw_vip("north", "a", 1),
                saw_vip("north", "b", 2)
            ])
            .is_empty()
        );
    }

    #[test]
    fn changed_vip_is_a_violation() {
        assert_eq!(
            violations_of(vec![saw_vip("east", "a", 1), saw_vip("north", "a", 2)]),
            ["the VIP of demo/a changed from 240.240.0.1 to 240.240.0.2, as seen by watcher north"]
        );
    }

    #[test]
    fn shared_vip_is_a_violation() {
        assert_eq!(
            violations_of(vec![saw_vip("east", "a", 1), saw_vip("east", "b", 1)]),
            ["the VIP 240.240.0.1 belongs to demo/a and to demo/b, as seen by watcher east"]
        );
    }

    #[test]
    fn vip_without_export_or_export_without_vip_is_a_violation() {
        let expected = "watcher east had a VIP or an export of demo/a without the other at revision 4 of server 1";
        assert_eq!(
            violations_of(vec![saw("east", 1, "a"), progress("east", 4)]),
            [expected]
        );
        assert_eq!(
            violations_of(vec![saw_vip("east", "a", 1), progress("east", 4)]),
            [expected]
        );

        assert!(
            violations_of(vec![
                saw_vip("east", "a", 1),
                saw("east", 1, "a"),
                progress("east", 4)
            ])
            .is_empty()
        );
    }
}
