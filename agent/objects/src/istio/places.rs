//! The gateways at which a part of a VirtualService applies.

use federation_model::Namespace;
use serde::{Deserialize, Serialize};

use crate::ObjectKey;

/// The name that stands for all sidecars in a list of gateways.
const SIDECARS: &str = "mesh";

/// An Istio Gateway; `None`: all sidecars.
pub(super) type GatewayRef = Option<ObjectKey>;

/// The gateway that a resource of the namespace `own` means.
pub(super) fn place(name: &str, own: &Namespace) -> GatewayRef {
    if name == SIDECARS {
        return None;
    }

    let (namespace, name) = if let Some((namespace, name)) = name.split_once('/') {
        (
            if namespace == "." {
                own.as_str()
            } else {
                namespace
            },
            name,
        )
    } else if let Some((name, domain)) = name.split_once('.') {
        // The oldest form: `public.shop` or `public.shop.svc.cluster.local`.
        (domain.split('.').next().unwrap_or_default(), name)
    } else {
        (own.as_str(), name)
    };

    Some(ObjectKey {
        namespace: namespace.into(),
        name: name.into(),
    })
}

/// Conditions of a rule, with the places at which each applies; none: everywhere.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct Matches<M>(Vec<(Vec<GatewayRef>, M)>);

impl<M: Clone> Matches<M> {
    /// The names are those in a resource of the namespace `own`.
    pub(super) fn new(
        matches: impl IntoIterator<Item = (Vec<String>, M)>,
        own: &Namespace,
    ) -> Self {
        let places = |names: Vec<String>| names.iter().map(|name| place(name, own)).collect();
        Self(
            matches
                .into_iter()
                .map(|(names, condition)| (places(names), condition))
                .collect(),
        )
    }

    pub(super) fn len(&self) -> usize {
        self.0.len()
    }

    /// The conditions of all places.
    pub(super) fn all(&self) -> impl Iterator<Item = &M> {
        self.0.iter().map(|(_, condition)| condition)
    }

    /// The conditions at a place. `None` if the rule does not apply there.
    pub(super) fn at(&self, place: &GatewayRef) -> Option<Vec<M>> {
        let applies = |places: &[GatewayRef]| places.is_empty() || places.contains(place);
        let applied = self.0.iter().filter(|(places, _)| applies(places));
        let applied: Vec<M> = applied.map(|(_, condition)| condition.clone()).collect();
        if self.0.is_empty() || !applied.is_empty() {
            Some(applied)
        } else {
            None
        }
    }
}
