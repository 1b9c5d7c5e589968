//! [`desired_objects`] and [`diff`] for successive inputs: only the services whose input or objects
//! have changed are compared again.

mod changes;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use federation_model::{ServiceId, SharedMap};

use self::changes::{Changes, Inputs};
use crate::desired::{desired_for, gateways};
use crate::{
    Action, DesiredObjects, Input, Object, ObservedObjects, desired_objects, diff, names,
    unmanaged_objects,
};

/// The objects whose writes the API server rejects, with its messages.
pub type Rejections = BTreeMap<Object, String>;

/// The desired objects, and the writes that are missing. Both equal the result of a comparison of
/// all objects.
#[derive(Debug, Default)]
pub struct Reconciler {
    last: Option<Inputs>,
    desired: DesiredObjects,
    /// The Services and EndpointSlices that each import has, or could have.
    dependants: BTreeMap<ServiceId, Vec<Object>>,
    /// The reverse of `dependants`.
    owners: BTreeMap<Object, ServiceId>,
    missing: Vec<Action>,
    unmanaged: BTreeSet<Object>,
}

/// What an update has compared.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Compared {
    AllServices,
    /// This number of changed services.
    Services(usize),
}

impl Reconciler {
    pub fn update(
        &mut self,
        input: &Arc<Input>,
        observed: &ObservedObjects,
        rejections: Rejections,
    ) -> Compared {
        let inputs = Inputs {
            input: Arc::clone(input),
            observed: observed.clone(),
            gateways: gateways(input, observed),
            rejections,
        };

        let changes = self.last.take().and_then(|last| inputs.changes(&last));
        let compared = match changes {
            // A missing namespace belongs to several services.
            Some(changes) if self.desired.missing_namespaces.is_empty() => {
                self.compare_changed(changes, &inputs)
            }
            _ => {
                *self = Self::default();
                self.add(desired_objects(input, observed), observed, &inputs);
                Compared::AllServices
            }
        };

        self.last = Some(inputs);
        compared
    }

    pub fn desired(&self) -> &DesiredObjects {
        &self.desired
    }

    /// See [`diff`]. The order is arbitrary.
    pub fn missing_writes(&self) -> &[Action] {
        &self.missing
    }

    /// See [`unmanaged_objects`].
    pub fn unmanaged(&self) -> &BTreeSet<Object> {
        &self.unmanaged
    }

    fn compare_changed(&mut self, changes: Changes, inputs: &Inputs) -> Compared {
        let Changes {
            mut services,
            mut objects,
        } = changes;
        services.extend(objects.iter().filter_map(|object| self.owner(object)));

        let desired = desired_for(&services, &inputs.input, &inputs.observed);
        objects.extend(dependants(&desired).map(|(_, object)| object));
        for id in &services {
            objects.extend(self.remove(id));
        }

        let is_kept =
            |object: &Object| !objects.contains(object) && !matches!(object, Object::Property(_));
        self.missing.retain(|action| is_kept(&action.object()));
        self.unmanaged.retain(is_kept);

        self.add(desired, &select(&inputs.observed, &objects), inputs);
        Compared::Services(services.len())
    }

    /// The service whose desired objects depend on `object`.
    fn owner(&self, object: &Object) -> Option<ServiceId> {
        match object {
            Object::Export(id) | Object::Import(id) => Some(id.clone()),
            _ => self.owners.get(object).cloned(),
        }
    }

    /// Removes the desired objects of a service, and returns all objects that it can have.
    fn remove(&mut self, id: &ServiceId) -> Vec<Object> {
        self.desired.imports.remove(id);
        self.desired.export_conditions.remove(id);
        self.desired.failover_states.remove(id);

        let mut objects = self.dependants.remove(id).unwrap_or_default();
        for object in &objects {
            self.owners.remove(object);
            if let Object::Derived(name) = object {
                self.desired.derived.remove(name);
            } else if let Object::Slice(name) = object {
                self.desired.slices.remove(name);
            }
        }

        objects.extend([Object::Import(id.clone()), Object::Export(id.clone())]);
        objects
    }

    /// Adds desired objects, and the writes that make `observed` equal to them.
    fn add(&mut self, mut desired: DesiredObjects, observed: &ObservedObjects, inputs: &Inputs) {
        for (object, message) in &inputs.rejections {
            desired.mark_rejected(object, message);
        }

        self.missing.extend(diff(&desired, observed));
        self.unmanaged.extend(unmanaged_objects(&desired, observed));

        for (id, object) in dependants(&desired) {
            self.owners.insert(object.clone(), id.clone());
            self.dependants.entry(id.clone()).or_default().push(object);
        }

        let all = &mut self.desired;
        all.confirmed = desired.confirmed;
        all.properties = desired.properties;
        all.missing_namespaces = desired.missing_namespaces;
        all.imports.extend(desired.imports);
        all.derived.extend(desired.derived);
        all.slices.extend(desired.slices);
        all.export_conditions.extend(desired.export_conditions);
        all.failover_states.extend(desired.failover_states);
    }
}

/// The EndpointSlices of each import, and both names of its derived Service: an existing Service
/// with either name decides which name is desired.
fn dependants(desired: &DesiredObjects) -> impl Iterator<Item = (&ServiceId, Object)> {
    let services = desired.imports.keys().flat_map(|id| {
        let names = [Some(names::derived_name(id)), names::readable_name(id)];
        let names = names.into_iter().flatten();
        names.map(move |name| (id, Object::Derived(name)))
    });

    let slices = desired.slices.iter();
    services.chain(slices.map(|(name, slice)| (&slice.import, Object::Slice(name.clone()))))
}

/// `observed` with only these objects, and the ClusterProperties.
fn select(observed: &ObservedObjects, objects: &BTreeSet<Object>) -> ObservedObjects {
    fn copy<K: Ord + Clone, V: Clone>(key: &K, from: &SharedMap<K, V>, to: &mut SharedMap<K, V>) {
        to.extend(from.get(key).map(|value| (key.clone(), value.clone())));
    }

    let mut selected = ObservedObjects {
        labeled: SharedMap::new(),
        exports: SharedMap::new(),
        imports: SharedMap::new(),
        derived: SharedMap::new(),
        slices: SharedMap::new(),
        ..observed.clone()
    };

    for object in objects {
        match object {
            Object::Export(id) => {
                copy(id, &observed.exports, &mut selected.exports);
                copy(id, &observed.labeled, &mut selected.labeled);
            }
            Object::Import(id) => copy(id, &observed.imports, &mut selected.imports),
            Object::Derived(name) => copy(name, &observed.derived, &mut selected.derived),
            Object::Slice(name) => copy(name, &observed.slices, &mut selected.slices),
            Object::Property(_) | Object::Namespace(_) => {}
        }
    }

    selected
}
