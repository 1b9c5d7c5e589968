//! Federation with trust domains outside of the clusterset.

use super::*;
use crate::bundle::CaCertificate;
use crate::relationship::{EndpointProfile, MAX_RELATIONSHIPS, Relationship};

fn bundle(sequence: u64, authority: u8) -> Bundle {
    Bundle::new(
        domain("partner.example"),
        vec![CaCertificate(vec![authority])],
        sequence,
        60,
    )
}

fn federate(with: &str, bootstrap: Option<Bundle>) -> Command {
    let endpoint = "https://partner.example/bundle".parse().unwrap();
    let relationship = Relationship {
        endpoint,
        profile: EndpointProfile::HttpsWeb,
    };
    let by = crate::Operator::from_certificate("ann");

    Command::Federate {
        trust_domain: domain(with),
        relationship,
        bootstrap,
        by,
    }
}

fn end(with: &str) -> Command {
    let by = crate::Operator::from_certificate("ann");
    Command::EndRelationship {
        trust_domain: domain(with),
        by,
    }
}

fn visible_bundle(machine: &Machine) -> Option<Bundle> {
    match machine.state.visible(
        &cluster("east"),
        &ItemKey::Bundle(domain("partner.example")),
    ) {
        Some(Item::Bundle(bundle)) => Some(bundle),
        _ => None,
    }
}

#[test]
fn federated_bundle_is_visible_until_the_federation_ends() {
    let mut machine = Machine::with_clusters(&["east"]);
    let put = |bundle| Command::PutFederatedBundle { bundle };
    let not_federated = Rejection::NotFederated {
        trust_domain: domain("partner.example"),
    };
    assert_eq!(machine.reject(put(bundle(1, 1))), not_federated);

    let key = ItemKey::Bundle(domain("partner.example"));
    assert_eq!(
        machine.accept(federate("partner.example", None)),
        std::slice::from_ref(&key)
    );
    assert_eq!(visible_bundle(&machine), None);

    assert_eq!(
        machine.accept(put(bundle(1, 1))),
        std::slice::from_ref(&key)
    );

    assert_eq!(
        visible_bundle(&machine),
        Some(Bundle {
            federated: true,
            ..bundle(1, 1)
        })
    );

    assert_eq!(machine.accept(end("partner.example")), [key]);
    assert_eq!(visible_bundle(&machine), None);
    assert_eq!(machine.reject(end("partner.example")), not_federated);
    assert_eq!(machine.reject(put(bundle(2, 1))), not_federated);
}

#[test]
fn newer_sequence_or_none_replaces_a_federated_bundle() {
    let mut machine = Machine::with_clusters(&["east"]);

    // Any bundle from the endpoint replaces the first one, whatever its sequence.
    machine.accept(federate("partner.example", Some(bundle(9, 1))));
    assert_eq!(
        visible_bundle(&machine).map(|bundle| (bundle.sequence, bundle.authorities)),
        Some((0, bundle(9, 1).authorities))
    );

    // Fetched bundle, whether it is stored.
    for (new, stored) in [
        (bundle(5, 2), true),
        (bundle(5, 2), true),
        (bundle(5, 3), false),
        (bundle(4, 2), false),
        (bundle(6, 3), true),
        (bundle(0, 4), true),
        (bundle(0, 5), true),
        (bundle(1, 6), true),
    ] {
        let applied = machine.apply(Command::PutFederatedBundle {
            bundle: new.clone(),
        });
        assert_eq!(applied.outcomes[0].is_ok(), stored, "{new:?}");

        let now = visible_bundle(&machine).unwrap();
        assert_eq!(
            now.authorities == new.authorities && now.sequence == new.sequence,
            stored,
            "{new:?}"
        );
    }
}

#[test]
fn trust_domain_of_a_cluster_cannot_be_federated() {
    let mut machine = Machine::with_clusters(&["east"]);
    let expected = Rejection::TrustDomainTaken {
        trust_domain: domain("east.lab"),
        owner: cluster("east"),
    };
    assert_eq!(machine.reject(federate("east.lab", None)), expected);

    machine.accept(federate("west.lab", None));
    let rejection = machine.reject(register("west", 1));
    assert_eq!(
        rejection,
        Rejection::TrustDomainFederated {
            trust_domain: domain("west.lab")
        }
    );

    machine.accept(end("west.lab"));
    machine.accept(register("west", 1));
}

#[test]
fn number_of_federated_trust_domains_is_limited() {
    let mut machine = Machine::default();
    for number in 0..MAX_RELATIONSHIPS {
        machine.accept(federate(&format!("p{number}.example"), None));
    }

    assert!(matches!(
        machine.reject(federate("more.example", None)),
        Rejection::TooMany { .. }
    ));

    // Changing an existing one is allowed.
    machine.accept(federate("p0.example", None));
}
