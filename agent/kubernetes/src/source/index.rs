//! All objects that the watches have received, and what is published of them. No clock, no I/O.
//!
//! The result does not depend on the order in which changes of different kinds arrive: it equals
//! that of a fresh list of all kinds, apart from the history of Services that [`labels`] keeps.
//!
//! Reading order: [`local`] (exported objects) → [`gateways`] (the addresses of the gateways) →
//! [`problems`] (objects that cannot be decoded). [`mesh`]: Services and pods. [`labels`]: what
//! the labels of Services mean. `observed` holds what the API server has of the objects that the
//! controller writes.

mod gateways;
mod labels;
mod local;
mod mesh;
mod problems;

use agent_mcs::ObservedObjects;
use agent_objects::{LocalObjects, ObjectKey, Verdict};
use federation_model::ServiceId;

use self::gateways::GatewayIndex;
use self::labels::LabelIndex;
use self::local::LocalIndex;
use self::mesh::MeshIndex;
use self::problems::{Invalid, ObjectProblems};
use super::kinds::KindRef;
use super::message::{Change, Item};

/// What a change affects, and what must be published because of it.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub(super) struct Touched {
    pub(super) local: bool,
    pub(super) observed: bool,
    pub(super) gateways: bool,
    pub(super) problems: bool,
}

impl Touched {
    pub(super) fn local(local: bool) -> Self {
        Self {
            local,
            ..Self::default()
        }
    }

    pub(super) fn observed(observed: bool) -> Self {
        Self {
            observed,
            ..Self::default()
        }
    }

    pub(super) fn gateways(gateways: bool) -> Self {
        Self {
            gateways,
            ..Self::default()
        }
    }

    pub(super) fn problems(problems: bool) -> Self {
        Self {
            problems,
            ..Self::default()
        }
    }

    pub(super) fn and(self, other: Self) -> Self {
        Self {
            local: self.local || other.local,
            observed: self.observed || other.observed,
            gateways: self.gateways || other.gateways,
            problems: self.problems || other.problems,
        }
    }
}

/// The index. Kinds change its parts through `WatchedKind`.
#[derive(Debug)]
pub(super) struct Index {
    pub(super) local: LocalIndex,
    pub(super) observed: ObservedObjects,
    pub(super) gateways: GatewayIndex,
    pub(super) labels: LabelIndex,
    pub(super) mesh: MeshIndex,
    pub(super) problems: ObjectProblems,
}

impl Index {
    /// An index with the objects of a snapshot, if there is one.
    pub(super) fn new(
        gateway_service: Option<ServiceId>,
        sidecars: bool,
        snapshot: Option<&LocalObjects>,
    ) -> Self {
        Self {
            local: snapshot.map(LocalIndex::from_snapshot).unwrap_or_default(),
            observed: ObservedObjects::default(),
            gateways: GatewayIndex::new(gateway_service),
            labels: snapshot.map(LabelIndex::from_snapshot).unwrap_or_default(),
            mesh: MeshIndex::new(sidecars),
            problems: ObjectProblems::default(),
        }
    }

    /// Applies a change of a kind.
    pub(super) fn apply(&mut self, kind: KindRef, change: Change) -> Touched {
        match change {
            Change::Set(item) => self.set(kind, item),
            Change::Remove(key) => self.remove(kind, &key),
            Change::Replace(items) => {
                let mut gone = kind.keys(self);
                gone.extend(self.problems.keys(kind.resource()));
                gone.extend(self.mesh.route_keys(kind.resource()));

                let mut touched = Touched::default();
                for item in items {
                    gone.remove(&item.key);
                    touched = touched.and(self.set(kind, item));
                }

                gone.iter()
                    .fold(touched, |touched, key| touched.and(self.remove(kind, key)))
            }
        }
    }

    /// Records that the Service that the slice belonged to has new endpoints, and so has the one
    /// that it belongs to now.
    pub(super) fn slice_changed(&mut self, key: &ObjectKey, service: Option<&ServiceId>) {
        for service in self.local.slice_service(key).into_iter().chain(service) {
            self.mesh.endpoints_changed(service);
            self.labels.endpoints_changed(service);
        }
    }

    /// Removes all objects of a kind.
    pub(super) fn clear(&mut self, kind: KindRef) -> Touched {
        self.apply(kind, Change::Replace(Vec::new()))
    }

    fn set(&mut self, kind: KindRef, mut item: Item) -> Touched {
        let mut warnings = std::mem::take(&mut item.warnings);
        warnings.retain(|warning| !(warning.is_without_mesh && self.mesh.has_proxies()));

        let changed =
            self.problems
                .describe(kind.resource(), &item.key, warnings, item.generation.take());
        self.set_decoded(kind, item).and(Touched::problems(changed))
    }

    /// An object that cannot be decoded keeps its last valid version. Without one, a security
    /// policy fails closed.
    fn set_decoded(
        &mut self,
        kind: KindRef,
        Item {
            key,
            decoded,
            fallback,
            route,
            ..
        }: Item,
    ) -> Touched {
        self.mesh.set_route(kind.resource(), &key, route);

        match decoded {
            Ok(insert) => {
                let problems = self.problems.clear(kind.resource(), &key);
                insert(self).and(Touched::problems(problems))
            }
            Err(finding) => match finding.verdict {
                // The other controller may understand it. The status of a route says what this one
                // does not support.
                Verdict::Unsupported if !kind.resource().is_of_istio() => {
                    Touched::problems(self.problems.clear(kind.resource(), &key))
                }
                Verdict::Invalid | Verdict::Unsupported => {
                    let has_valid_version = || {
                        !self.problems.fails_closed(kind.resource(), &key)
                            && kind.keys(self).contains(&key)
                    };

                    let fallback = if fallback.is_some() && has_valid_version() {
                        None
                    } else {
                        fallback
                    };

                    let invalid = Invalid {
                        cause: finding.to_string(),
                        fails_closed: fallback.is_some(),
                    };
                    let problems =
                        Touched::problems(self.problems.set(kind.resource(), &key, invalid));
                    fallback.map_or(problems, |insert| insert(self).and(problems))
                }
                Verdict::Unused => self.remove_decoded(kind, &key),
            },
        }
    }

    fn remove(&mut self, kind: KindRef, key: &ObjectKey) -> Touched {
        self.mesh.set_route(kind.resource(), key, None);
        let changed = self
            .problems
            .describe(kind.resource(), key, Vec::new(), None);
        self.remove_decoded(kind, key)
            .and(Touched::problems(changed))
    }

    fn remove_decoded(&mut self, kind: KindRef, key: &ObjectKey) -> Touched {
        let problems = self.problems.clear(kind.resource(), key);
        kind.remove(key, self).and(Touched::problems(problems))
    }
}

#[cfg(test)]
mod tests;
#[cfg(test)]
mod warning_tests;
