//! Which trust bundles reach the data plane.

use federation_model::{Bundle, TrustDomain};

use super::fixture::Clusterset;

#[test]
fn federated_domain_is_trusted_and_has_no_cluster() {
    let mut clusterset = Clusterset::new(&[("east", ""), ("west", "")]);
    let of = |domain: &str| Bundle::new(domain.parse().unwrap(), vec![], 1, 60);
    let partner = Bundle {
        federated: true,
        ..of("partner.example")
    };

    // A bundle without a cluster, such as that of a removed one, is not trusted.
    for bundle in [partner, of("gone.lab")] {
        clusterset
            .view
            .bundles
            .insert(bundle.trust_domain.clone(), bundle);
    }

    let gateway = clusterset.plan("east").clusterset;
    let names = |domains: Vec<&TrustDomain>| {
        domains
            .into_iter()
            .map(ToString::to_string)
            .collect::<Vec<_>>()
    };

    assert_eq!(
        names(gateway.trust.bundles.keys().collect()),
        ["east.lab", "partner.example", "west.lab"]
    );
    assert_eq!(
        names(gateway.trust.cluster_domains.keys().collect()),
        ["east.lab", "west.lab"]
    );
}
