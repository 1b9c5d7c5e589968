use std::collections::BTreeMap;
use std::sync::Arc;

use agent_data_plane::endpoint_selector::Tag;
use federation_model::endpoint_list::EndpointId;
use federation_model::testing::parse;
use federation_model::{ExportScope, SpiffeId};

use super::*;

/// The id and the port, the service account of the sidecar, and the label `version`.
type Pod = (u16, Option<&'static str>, &'static str);

fn identity(account: Option<&str>) -> Option<SpiffeId> {
    account.map(|account| parse(&format!("spiffe://west.lab/ns/demo/sa/{account}")))
}

fn labels(version: &str) -> BTreeMap<String, String> {
    [("version".to_owned(), version.to_owned())].into()
}

fn route(pods: &[Pod]) -> ExportedPort {
    let traits = pods.iter().map(|&(port, account, version)| {
        let traits = EndpointTraits {
            id: EndpointId(port.into()),
            end_to_end: account.is_some(),
            identity: Tag::of_identity(identity(account).as_ref()),
            labels: labels(version).iter().map(Tag::of_label).collect(),
        };
        (SocketAddr::from(([10, 0, 0, 1], port)), traits)
    });

    let traits: BTreeMap<_, _> = traits.collect();
    ExportedPort {
        scope: ExportScope::All,
        end_to_end: pods.iter().all(|(_, account, _)| account.is_some()),
        endpoints: Arc::new(traits.keys().copied().collect()),
        traits: traits.into(),
        sticky: false,
        affinity_seconds: None,
        subsets: BTreeMap::new(),
        clients: Default::default(),
        proxy_protocol: false,
    }
}

/// Whether the gateway forwards TLS, and the ports of the endpoints that it tries.
fn select(route: &ExportedPort, subset: &str, random: u64) -> (bool, Vec<u16>) {
    let candidates = Candidates::new(route, subset).unwrap();
    let relayed = candidates.for_relay(Choice::new(random, None), 4);
    let is_relayed = relayed.is_some();
    let order = relayed.unwrap_or_else(|| candidates.for_plaintext(Choice::new(random, None), 4));
    (is_relayed, order.iter().map(SocketAddr::port).collect())
}

fn selector(id: u64, account: Option<&str>, version: Option<&str>) -> String {
    let labels = version.map(labels).unwrap_or_default();
    EndpointSelector::new(EndpointId(id), identity(account).as_ref())
        .within(labels.iter())
        .to_string()
}

const MIXED: [Pod; 4] = [
    (1, Some("web"), "v1"),
    (2, Some("web"), "v2"),
    (3, Some("other"), "v1"),
    (4, None, "v3"),
];

#[test]
fn selected_endpoint_decides_the_mtls_mode() {
    let route = route(&MIXED);
    assert_eq!(
        select(&route, &selector(1, Some("web"), None), 0),
        (true, vec![1, 2])
    );

    assert_eq!(
        select(&route, &selector(3, Some("other"), None), 0),
        (true, vec![3])
    );
    assert_eq!(
        select(&route, &selector(4, None, None), 0),
        (false, vec![4])
    );
}

#[test]
fn unknown_endpoint_is_replaced_within_its_identity_and_subset() {
    let route = route(&MIXED);
    assert_eq!(
        select(&route, &selector(9, Some("web"), Some("v1")), 0),
        (true, vec![1])
    );

    assert_eq!(
        select(&route, &selector(2, Some("web"), Some("v1")), 0),
        (true, vec![1]),
        "its labels have changed"
    );
    assert_eq!(
        select(&route, &selector(9, Some("web"), Some("v9")), 0),
        (false, vec![])
    );

    let unknown = selector(9, Some("web"), None);
    assert!((1..20).all(|random| select(&route, &unknown, random) == select(&route, &unknown, 0)));
}

#[test]
fn version_without_weight_gets_only_the_connections_for_its_subset() {
    let mut route = route(&[(1, None, "v1"), (2, None, "v2")]);
    let canary = Arc::make_mut(&mut route.traits)
        .values_mut()
        .last()
        .unwrap();
    canary.labels.push(Tag::SUBSET_ONLY);

    for (subset, expected) in [
        (String::new(), 1),
        // The list of this client is outdated.
        (selector(2, None, None), 1),
        (selector(9, None, None), 1),
        (selector(2, None, Some("v2")), 2),
        (selector(9, None, Some("v2")), 2),
    ] {
        assert_eq!(select(&route, &subset, 0).1, [expected], "{subset}");
    }
}

#[test]
fn gateway_terminates_mtls_if_the_client_knows_no_identity() {
    assert_eq!(
        select(&route(&MIXED[..1]), &selector(9, None, None), 0),
        (false, vec![1])
    );
}

#[test]
fn exact_selector_has_no_substitute() {
    let exact = |id| {
        EndpointSelector {
            labels: None,
            ..EndpointSelector::new(EndpointId(id), None)
        }
        .to_string()
    };

    let route = route(&[(1, None, "v1"), (2, None, "v1")]);
    assert_eq!(select(&route, &exact(2), 0), (false, vec![2]));
    assert_eq!(select(&route, &exact(9), 0), (false, vec![]));
}

#[test]
fn client_without_a_selector_reaches_all_endpoints_in_their_mode() {
    let route = route(&MIXED);
    let firsts = (0..100)
        .map(|random| select(&route, "", random))
        .map(|(is_relayed, order)| (order[0], is_relayed));
    assert_eq!(
        firsts.collect::<BTreeSet<_>>(),
        [(1, true), (2, true), (3, true), (4, false)].into()
    );
}
