//! CA keys that several clusters use. Each of these clusters can issue certificates for the
//! identities of the others.

use std::collections::{BTreeMap, BTreeSet};

use federation_model::{Bundle, ClusterId};

use crate::bundle_set::BundleSet;

/// The groups of clusters that use the same CA key. Takes all clusters with the bundles of their
/// trust domains.
pub fn clusters_with_same_ca_key<'a>(
    clusters: impl IntoIterator<Item = (&'a ClusterId, &'a Bundle)>,
) -> BTreeSet<BTreeSet<ClusterId>> {
    let mut by_key: BTreeMap<Vec<u8>, BTreeSet<ClusterId>> = BTreeMap::new();
    for (cluster, bundle) in clusters {
        let (bundles, _) = BundleSet::from_bundles([bundle]);
        for ca in bundles.get(&bundle.trust_domain).into_iter().flatten() {
            by_key
                .entry(ca.public_key().to_vec())
                .or_default()
                .insert(cluster.clone());
        }
    }

    by_key
        .into_values()
        .filter(|clusters| clusters.len() > 1)
        .collect()
}

#[cfg(test)]
mod tests {
    use federation_model::bundle::CaCertificate;
    use rcgen::{BasicConstraints, CertificateParams, IsCa, KeyPair};

    use super::*;

    /// A CA certificate without a trust domain, as external CAs issue them.
    fn ca(name: &str, key: &KeyPair) -> CaCertificate {
        let mut params = CertificateParams::new([]).unwrap();
        params
            .distinguished_name
            .push(rcgen::DnType::CommonName, name);
        params.is_ca = IsCa::Ca(BasicConstraints::Constrained(0));
        CaCertificate(params.self_signed(key).unwrap().der().to_vec())
    }

    #[test]
    fn clusters_with_the_same_key_are_found_by_any_of_their_cas() {
        let shared = KeyPair::generate().unwrap();

        let own = KeyPair::generate().unwrap();
        let bundles = [
            ("east", vec![ca("one", &shared)]),
            ("north", vec![ca("one", &own)]),
            ("south", vec![]),
            // Another certificate with the same key, during a rotation.
            (
                "west",
                vec![
                    ca("new", &KeyPair::generate().unwrap()),
                    ca("other name", &shared),
                ],
            ),
        ];

        let bundles = bundles.map(|(cluster, cas)| {
            let cluster: ClusterId = cluster.parse().unwrap();
            let bundle = Bundle::new(format!("{cluster}.lab").parse().unwrap(), cas, 1, 0);
            (cluster, bundle)
        });

        let found =
            clusters_with_same_ca_key(bundles.iter().map(|(cluster, bundle)| (cluster, bundle)));
        let expected = BTreeSet::from(["east", "west"].map(|cluster| cluster.parse().unwrap()));
        assert_eq!(found, BTreeSet::from([expected]));
    }
}
