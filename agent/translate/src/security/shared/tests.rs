use std::num::NonZeroU16;

use agent_policy::{Call, PolicyTarget, SecurityPolicies, Sent, Verdict};
use federation_model::{Item, SpiffeId, testing};

use super::*;

/// Objects of a cluster with the Service `shop/web`, whose pods have the label `app=web`.
fn objects(policies: &[Value]) -> LocalObjects {
    let mut objects = LocalObjects::default();
    let service = json!({
        "apiVersion": "v1", "kind": "Service", "metadata": { "name": "web" },
        "spec": { "selector": { "app": "web" }, "ports": [{ "port": 80 }] },
    });
    for (index, document) in [&service].into_iter().chain(policies).enumerate() {
        let mut document = document.clone();
        document["metadata"]["namespace"] = "shop".into();
        if document["metadata"]["name"].is_null() {
            document["metadata"]["name"] = format!("p{index}").into();
        }
        let document = Document::from_value(&document).unwrap();
        let kind = if index == 0 { "Service" } else { "AuthorizationPolicy" };
        let kind = agent_objects::KINDS.iter().find(|known| known.resource.kind == kind).unwrap();
        (kind.decode)(&document).unwrap().store(document.key(), &mut objects);
    }
    objects
}

fn shared(spec: Value) -> Value {
    json!({ "metadata": { "labels": { "isthmus.dev/share": "clusterset" } }, "spec": spec })
}

/// What another cluster decides about clients of `east` and `west`, if `east` has these resources.
fn decide(in_east: &[Value], in_west: &[Value]) -> [bool; 2] {
    let (east, west) = (objects(in_east), objects(in_west));
    let id: ServiceId = "shop/web".parse().unwrap();
    let own = LocalExport::new(testing::export("east", "shop/web"));
    let mut local = LocalView { exports: [(id.clone(), Arc::new(own))].into(), ..LocalView::default() };
    share_policies(&mut local, &east);
    let mut view = FederationView::default();
    for cluster in ["east", "west"] {
        let trust_domain = format!("{cluster}.lab").parse().unwrap();
        view.upsert(Item::Cluster(Cluster { trust_domain, ..testing::cluster(cluster) }));
    }
    view.upsert(Item::Export(Arc::clone(&local.exports[&id].export)));
    let policies = SecurityPolicies {
        shared: shared_policies(&view, &"west".parse().unwrap(), &west),
        ..crate::security::security_policies(&west, &"isthmus-system".parse().unwrap())
    };
    let labels = BTreeMap::from([("app".to_owned(), "web".to_owned())]);
    ["spiffe://east.lab/ns/shop/sa/web", "spiffe://west.lab/ns/shop/sa/web"].map(|client| {
        let client: SpiffeId = client.parse().unwrap();
        let call = Call {
            connection: agent_policy::Connection::default(),
            client: Some(&client),
            port: NonZeroU16::MIN,
            sent: Sent::Any,
        };
        let (shop, west) = ("shop".parse().unwrap(), "west.lab".parse().unwrap());
        policies.effective(&shop, PolicyTarget::Pod(Some(&labels))).decide(&west, call).verdict
            == Verdict::Allowed
    })
}

#[test]
fn shared_policies_hold_in_other_clusters_and_widen_nothing() {
    let from = |source: Value| json!([{ "from": [{ "source": source }] }]);
    let of_shop = || from(json!({ "namespaces": ["shop"] }));
    let own = || from(json!({ "principals": ["cluster.local/ns/shop/sa/web"] }));
    let other = json!({ "matchLabels": { "app": "other" } });
    let local = |spec: Value| json!({ "metadata": {}, "spec": spec });
    let deny_all = json!({ "action": "DENY", "rules": [{}] });
    for (in_east, in_west, expected) in [
        (vec![], vec![], [true, true]),
        (vec![local(deny_all.clone())], vec![], [true, true]),
        (vec![shared(deny_all)], vec![], [false, false]),
        (vec![shared(json!({ "selector": other, "action": "DENY", "rules": [{}] }))], vec![], [true, true]),
        // Names without a trust domain mean the cluster of the resource.
        (vec![shared(json!({ "rules": of_shop() }))], vec![], [true, false]),
        (vec![shared(json!({ "rules": own() }))], vec![], [true, false]),
        (vec![shared(json!({ "action": "DENY", "rules": own() }))], vec![], [false, true]),
        (vec![shared(json!({ "action": "DENY", "rules": of_shop() }))], vec![], [false, false]),
        // West allows only its own clients, and the shared policy only those of east.
        (vec![shared(json!({ "rules": own() }))], vec![local(json!({ "rules": own() }))], [false, false]),
        (vec![shared(json!({ "rules": [{}] }))], vec![local(json!({ "rules": own() }))], [false, true]),
    ] {
        assert_eq!(decide(&in_east, &in_west), expected, "{in_east:?} {in_west:?}");
    }
}
