//! [`LocalObjects`](crate::LocalObjects) in snapshots: lists in place of maps.

/// A map as a list of `[key, object]`.
pub(crate) mod pairs {
    use std::collections::BTreeMap;
    use std::sync::Arc;

    use federation_model::ServiceId;
    use serde::{Deserialize, Deserializer, Serialize, Serializer};

    pub(crate) fn serialize<T: Serialize, S: Serializer>(
        objects: &BTreeMap<ServiceId, Arc<T>>,
        serializer: S,
    ) -> Result<S::Ok, S::Error> {
        serializer.collect_seq(objects)
    }

    pub(crate) fn deserialize<'de, T: Deserialize<'de>, D: Deserializer<'de>>(
        deserializer: D,
    ) -> Result<BTreeMap<ServiceId, Arc<T>>, D::Error> {
        Vec::deserialize(deserializer).map(|pairs| pairs.into_iter().collect())
    }
}

/// EndpointSlices as a list of `[service, name, slice]`.
pub(crate) mod slices {
    use std::collections::BTreeMap;
    use std::sync::Arc;

    use federation_model::ServiceId;
    use serde::{Deserialize, Deserializer, Serializer};

    use crate::Slices;

    pub(crate) fn serialize<S: Serializer>(
        slices: &BTreeMap<ServiceId, Arc<Slices>>,
        serializer: S,
    ) -> Result<S::Ok, S::Error> {
        serializer.collect_seq(
            slices
                .iter()
                .flat_map(|(id, slices)| slices.iter().map(move |(name, slice)| (id, name, slice))),
        )
    }

    pub(crate) fn deserialize<'de, D: Deserializer<'de>>(
        deserializer: D,
    ) -> Result<BTreeMap<ServiceId, Arc<Slices>>, D::Error> {
        let mut slices: BTreeMap<ServiceId, Arc<Slices>> = BTreeMap::new();
        for (service, name, slice) in Vec::deserialize(deserializer)? {
            Arc::make_mut(slices.entry(service).or_default()).insert(name, slice);
        }
        Ok(slices)
    }
}
