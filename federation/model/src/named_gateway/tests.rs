use super::*;
use crate::testing::{self, parse};

fn at(last: u8) -> SocketAddr {
    ([192, 0, 2, last], 443).into()
}

fn answer(addresses: &[u8]) -> HostAddresses {
    if addresses.is_empty() {
        return HostAddresses::new();
    }
    [(
        parse("lb.example"),
        addresses.iter().map(|last| at(*last).ip()).collect(),
    )]
    .into()
}

/// A cluster with a fixed gateway at 192.0.2.1, whose agent has these addresses for its name.
fn register(addresses: &[u8], last: Option<&Cluster>) -> Cluster {
    let named = vec![NamedGateway::new(parse("lb.example"), parse("443"))];
    let own = OwnGateways {
        addresses: vec![testing::gateway("192.0.2.1:443")],
        named,
    }
    .resolve(&answer(addresses), last);

    Cluster {
        gateways: own.addresses,
        named_gateways: own.named,
        ..testing::cluster("west")
    }
}

fn dialed(cluster: &Cluster) -> Vec<SocketAddr> {
    cluster
        .gateway_weights(&cluster.gateways)
        .into_keys()
        .collect()
}

#[test]
fn caller_prefers_its_own_answer_and_falls_back_to_published_addresses() {
    let unreachable = 9;
    for (published, of_caller, expected) in [
        (&[2, 3][..], &[3, 4][..], &[1, 3, 4][..]),
        (&[2], &[], &[1, 2]),
        (&[], &[4], &[1, 4]),
        (&[1], &[4], &[1, 4]),
        (&[2], &[unreachable], &[1, 2, unreachable]),
        (&[2], &[4, unreachable], &[1, 4, unreachable]),
    ] {
        let resolved = register(published, None)
            .resolve_gateways(&answer(of_caller), |it| it == at(unreachable));
        assert_eq!(
            dialed(&resolved),
            Vec::from_iter(expected.iter().copied().map(at)),
            "{published:?} {of_caller:?}"
        );
    }
}

#[test]
fn drain_of_all_published_addresses_drains_the_name() {
    let mut west = register(&[2, 3], None);
    west.gateway_traffic.insert(at(2), Traffic::NONE);
    assert_eq!(
        dialed(&west.resolve_gateways(&answer(&[2, 4]), |_| false)),
        [1, 4].map(at)
    );

    west.gateway_traffic.insert(at(3), Traffic::NONE);
    assert_eq!(
        dialed(&west.resolve_gateways(&answer(&[2, 4]), |_| false)),
        [at(1)]
    );
}

#[test]
fn name_without_an_answer_keeps_its_published_addresses() {
    let last = register(&[2], None);
    assert_eq!(register(&[], Some(&last)), last);
    let of_earlier_release = Cluster {
        named_gateways: Vec::new(),
        ..last.clone()
    };
    assert_eq!(register(&[], Some(&of_earlier_release)), last);
    assert_eq!(dialed(&register(&[3], Some(&last))), [1, 3].map(at));
}

#[test]
fn large_answer_stays_within_the_limit_of_gateways() {
    let many = Vec::from_iter(2..66);
    assert_eq!(register(&many, None).gateways.len(), MAX_GATEWAYS);
    assert_eq!(
        register(&[], None)
            .resolve_gateways(&answer(&many), |_| false)
            .gateways
            .len(),
        MAX_GATEWAYS
    );
}
