//! Weights of single targets. Whole plans are tested in `crate::tests`.

use agent_data_plane::Via;
use agent_ir::Endpoint;

use super::reduce_weights;

#[test]
fn weights_are_reduced_in_proportion() {
    let reduced = |weights: &[u32]| {
        let target = |weight: &u32| Endpoint {
            address: "192.0.2.1:1".parse().unwrap(),
            weight: *weight,
            cluster: "east".parse().unwrap(),
            via: Via::Plain,
            remote: None,
            revoked: [].into(),
            zone: None,
            workload: None,
        };

        let mut targets: Vec<Endpoint> = weights.iter().map(target).collect();
        reduce_weights(&mut targets);
        targets.iter().map(|t| t.weight).collect::<Vec<_>>()
    };

    assert!(reduced(&[]).is_empty());
    assert_eq!(reduced(&[2_000, 1_000]), [2, 1]);
    assert_eq!(reduced(&[1_000]), [1]);
    assert_eq!(reduced(&[333, 333, 1_000]), [333, 333, 1_000]);
    assert_eq!(reduced(&[u32::MAX, u32::MAX]), [1, 1]);
}
