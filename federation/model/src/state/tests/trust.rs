use super::*;
use crate::bundle::{CaCertificate, MAX_CA_CERTIFICATE_BYTES, MAX_CA_CERTIFICATES};

fn bundle(of: &str, sequence: u64) -> Bundle {
    testing::bundle(of, sequence, &[1])
}

fn put_bundle(from: &str, bundle: Bundle) -> Command {
    put_bundle_in(0, from, bundle)
}

#[test]
fn cluster_publishes_only_its_own_bundle() {
    let mut machine = Machine::with_clusters(&["east", "west"]);
    assert_eq!(
        machine.accept(put_bundle("east", bundle("east.lab", 1))),
        [ItemKey::Bundle(domain("east.lab"))]
    );

    for other in ["west.lab", "lab", "unknown.lab"] {
        let rejection = machine.reject(put_bundle("east", bundle(other, 9)));
        assert_eq!(
            rejection,
            Rejection::NotOwner {
                cluster: cluster("east"),
                trust_domain: domain(other)
            }
        );
    }
}

#[test]
fn only_newer_sequence_replaces_a_bundle() {
    let mut machine = Machine::with_clusters(&["east"]);
    machine.accept(put_bundle("east", bundle("east.lab", 5)));

    // A retry is accepted.
    assert_eq!(
        machine.accept(put_bundle("east", bundle("east.lab", 5))),
        []
    );

    let other = |sequence| Bundle {
        authorities: Vec::new(),
        ..bundle("east.lab", sequence)
    };

    for given in [4, 5] {
        let stale = Rejection::StaleBundle {
            trust_domain: domain("east.lab"),
            given,
            present: 5,
        };
        assert_eq!(machine.reject(put_bundle("east", other(given))), stale);
    }

    machine.accept(put_bundle("east", other(6)));
    assert_eq!(machine.state.bundle(&domain("east.lab")), Some(&other(6)));
}

#[test]
fn oversized_bundle_is_rejected() {
    let mut machine = Machine::with_clusters(&["east"]);
    let many = vec![CaCertificate(Vec::new()); MAX_CA_CERTIFICATES + 1];
    let large = vec![CaCertificate(vec![0; MAX_CA_CERTIFICATE_BYTES + 1])];

    for (authorities, what) in [
        (many, "CA certificates"),
        (large, "bytes of a CA certificate"),
    ] {
        let rejection = machine.reject(put_bundle(
            "east",
            Bundle {
                authorities,
                ..bundle("east.lab", 1)
            },
        ));

        assert!(
            matches!(&rejection, Rejection::TooMany { what: found, .. } if found == what),
            "{rejection}"
        );
    }
}

#[test]
fn trust_domain_belongs_to_one_cluster() {
    let mut machine = Machine::with_clusters(&["east"]);
    let thief = Registration {
        trust_domain: domain("east.lab"),
        ..registration("west", 1)
    };

    assert_eq!(
        machine.reject(Command::RegisterCluster(thief)),
        Rejection::TrustDomainTaken {
            trust_domain: domain("east.lab"),
            owner: cluster("east")
        }
    );
}

#[test]
fn changed_trust_domain_removes_the_old_bundle() {
    let mut machine = Machine::with_clusters(&["east"]);
    machine.accept(put_bundle("east", bundle("east.lab", 5)));

    let moved = Registration {
        trust_domain: domain("new.lab"),
        ..registration("east", 1)
    };

    assert_eq!(
        machine.accept(Command::RegisterCluster(moved)),
        [
            ItemKey::Bundle(domain("east.lab")),
            ItemKey::Cluster(cluster("east"))
        ]
    );
    assert_eq!(machine.state.bundles().count(), 0);

    // Another cluster can use the old trust domain, with a new sequence.
    machine.accept(Command::RegisterCluster(Registration {
        trust_domain: domain("east.lab"),
        ..registration("west", 1)
    }));
    machine.accept(put_bundle("west", bundle("east.lab", 1)));
}
