//! Model values do not change when they are sent.

use federation_api::content_hash::ContentHash;
use federation_api::convert::capacity::{rooms_from_wire, rooms_to_wire};
use federation_api::convert::drain::ActiveDrain;
use federation_api::convert::registration::registration;
use federation_api::federation;
use federation_health::measurements::Measurements;
use federation_model::{Bundle, Cluster, Export, FailoverInputs, Item, ItemKey, ServiceId, Vip};
use federation_testkit::protobuf::strategies;
use proptest::prelude::*;
use prost::Message;

/// Encodes and decodes a message.
fn transfer<W: Message + Default>(message: &W) -> W {
    W::decode(message.encode_to_vec().as_slice()).unwrap()
}

proptest! {
    #![proptest_config(ProptestConfig { cases: 128, ..ProptestConfig::default() })]

    #[test]
    fn cluster(value in strategies::cluster()) {
        let received = transfer(&federation::Cluster::from(&value));
        prop_assert_eq!(Cluster::try_from(received), Ok(value));
    }

    #[test]
    fn bundle(value in strategies::bundle_in_rotation()) {
        let received = transfer(&federation::Bundle::from(&value));
        prop_assert_eq!(Bundle::try_from(received), Ok(value));
    }

    /// The agent hashes an export before it sends it, the server after it has received it.
    #[test]
    fn content_hash_is_equal_for_equal_content(
        value in strategies::export(),
        other in strategies::export(),
        generation in any::<u64>(),
    ) {
        let received = Export::try_from(transfer(&federation::Export::from(&value))).unwrap();
        let hash = ContentHash::of_export(&value);
        let again = Export { generation: federation_model::Generation(generation), ..received };
        prop_assert!(ContentHash::of_export(&again).is(&hash.to_vec()));
        for part in 0..9 {
            let mut changed = value.clone();
            match part {
                0 => changed.ports = other.ports.clone(),
                1 => changed.labels = other.labels.clone(),
                2 => changed.annotations = other.annotations.clone(),
                3 => changed.scope = other.scope.clone(),
                4 => changed.mtls = other.mtls.clone(),
                5 => changed.localities = other.localities.clone(),
                6 => changed.endpoints = other.endpoints.clone(),
                7 => changed.capacity = other.capacity,
                _ => changed.kind = other.kind,
            }
            prop_assert_eq!(ContentHash::of_export(&changed) == hash, changed.same_content(&value));
        }
    }

    #[test]
    fn vip((service, vip) in strategies::vip()) {
        let received = transfer(&federation::Vip::from((&service, &vip)));
        prop_assert_eq!(<(ServiceId, Vip)>::try_from(received), Ok((service, vip)));
    }

    #[test]
    fn export(value in strategies::export()) {
        let received = transfer(&federation::Export::from(&value));
        prop_assert_eq!(Export::try_from(received), Ok(value));
    }

    #[test]
    fn item_and_key(value in strategies::item()) {
        let key = value.key();
        prop_assert_eq!(ItemKey::try_from(transfer(&federation::ItemKey::from(&key))), Ok(key));
        let received = transfer(&federation::Item::from(&value));
        prop_assert_eq!(Item::try_from(received), Ok(value));
    }

    #[test]
    fn registration_of_the_clients_cluster(value in strategies::registration()) {
        let received = transfer(&federation::Registration::from(&value));
        prop_assert_eq!(registration(value.cluster.clone(), received), Ok(value));
    }

    #[test]
    fn failover_inputs(value in strategies::failover_inputs()) {
        let received = transfer(&federation::Outlook::from(&value));
        prop_assert_eq!(FailoverInputs::try_from(received), Ok(value));
    }

    /// Agents store items on disk as JSON.
    #[test]
    fn json(item in strategies::item()) {
        prop_assert_eq!(serde_json::from_str::<Item>(&serde_json::to_string(&item).unwrap()).unwrap(), item);
    }

    #[test]
    fn active_drain(value in strategies::active_drain()) {
        let received = transfer(&federation::ActiveDrain::from(&value));
        prop_assert_eq!(ActiveDrain::try_from(received), Ok(value));
    }

    #[test]
    fn rooms(value in strategies::rooms()) {
        let received = transfer(&federation::MeasureResponse { rooms: rooms_to_wire(&value), ..Default::default() });
        prop_assert_eq!(rooms_from_wire(received.rooms), Ok(value));
    }

    #[test]
    fn measurements(value in strategies::measurements()) {
        let received = transfer(&federation::Measurements::from(&value));
        prop_assert_eq!(Measurements::try_from(received), Ok(value));
    }
}
