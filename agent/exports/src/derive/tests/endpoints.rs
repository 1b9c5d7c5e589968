//! Which endpoints an export has.

use super::*;

#[test]
fn endpoints_that_are_not_ready_are_published_on_request() {
    for publish in [false, true] {
        let mut objects = LocalObjects::default();
        let spec = json!({"ports": [{"port": 80}], "publishNotReadyAddresses": publish});
        add(&mut objects, "a", spec, json!({}));

        let endpoint = json!({"addresses": ["10.0.0.1"], "conditions": {"ready": false}});
        let slices = Arc::make_mut(objects.slices.get_mut(&id("a")).unwrap());
        slices.insert(
            "a-1".to_owned(),
            Arc::new(slice(json!({"port": 8080}), endpoint)),
        );

        let view = derive_local_view(&objects, &facts());
        assert_eq!(view.exports[&id("a")].backends[0].ready, publish);
    }
}

#[test]
fn terminating_endpoints_are_used_while_no_endpoint_is_ready() {
    let endpoint = |address: &str, ready: bool, serving: bool| json!({"addresses": [address], "conditions": {"ready": ready, "serving": serving, "terminating": !ready}});
    let ready = |endpoints: &[Value], headless: bool| -> Vec<String> {
        let mut objects = LocalObjects::default();
        let address = if headless { "None" } else { "10.96.0.1" };
        add(
            &mut objects,
            "a",
            json!({"ports": [{"port": 80}], "clusterIP": address}),
            json!({}),
        );

        let slices = Arc::make_mut(objects.slices.get_mut(&id("a")).unwrap());
        slices.clear();

        for (index, endpoint) in endpoints.iter().enumerate() {
            slices.insert(
                index.to_string(),
                Arc::new(slice(json!({"port": 8080}), endpoint.clone())),
            );
        }

        let view = derive_local_view(&objects, &facts());
        let backends = view.exports[&id("a")]
            .backends
            .iter()
            .filter(|backend| backend.ready);
        backends
            .map(|backend| backend.address.ip().to_string())
            .collect()
    };

    let up = endpoint("10.0.0.1", true, true);
    let draining = endpoint("10.0.0.2", false, true);
    let stopped = endpoint("10.0.0.3", false, false);
    assert_eq!(
        ready(&[up, draining.clone(), stopped.clone()], false),
        ["10.0.0.1"]
    );

    assert_eq!(
        ready(&[draining.clone(), stopped.clone()], false),
        ["10.0.0.2"]
    );
    assert_eq!(ready(&[draining, stopped], true), [""; 0]);
}

#[test]
fn exports_without_usable_endpoints_and_with_unknown_clusters_have_a_warning() {
    let warning = |change: &dyn Fn(&mut EndpointSlice), scope: Value| {
        let mut objects = LocalObjects::default();
        add(&mut objects, "a", json!({"ports": [{"port": 80}]}), scope);
        let slices = Arc::make_mut(objects.slices.get_mut(&id("a")).unwrap());
        change(Arc::make_mut(slices.get_mut("a-1").unwrap()));

        let mut view = FederationView {
            revision: Revision(1),
            ..FederationView::default()
        };
        view.clusters.insert(
            "west".parse().unwrap(),
            federation_model::testing::cluster("west"),
        );
        derive_local_view(&objects, &facts()).warning(&id("a"), &view)
    };

    assert_eq!(warning(&|_| {}, json!({"isthmus.dev/scope": "west"})), None);
    assert_eq!(
        warning(&|_| {}, json!({"isthmus.dev/scope": "west,soth"})).unwrap(),
        "clusters in its scope have not joined: soth"
    );

    let named_port =
        |slice: &mut EndpointSlice| slice.ports.as_mut().unwrap()[0].name = Some("http".to_owned());
    assert!(
        warning(&named_port, json!({}))
            .unwrap()
            .starts_with("EndpointSlice a-1 has no port with the name")
    );

    let spec = json!({"ports": [{"name": "dns", "port": 53}, {"name": "dns-udp", "port": 53, "protocol": "UDP"},
                                {"name": "sctp", "port": 5, "protocol": "SCTP"}],
                      "internalTrafficPolicy": "Local"});
    let sctp = "gateways do not forward SCTP, so other clusters cannot reach sctp:5/SCTP";
    let udp =
        "UDP has no mTLS that ends at the endpoints, so other clusters cannot reach dns-udp:53/UDP";

    for (mtls, expected) in [("Gateway", vec![sctp]), ("EndToEnd", vec![sctp, udp])] {
        let mut objects = LocalObjects::default();
        add(
            &mut objects,
            "a",
            spec.clone(),
            json!({"isthmus.dev/mtls": mtls}),
        );

        let found =
            derive_local_view(&objects, &facts()).warning(&id("a"), &FederationView::default());
        let expected = format!("{}; internalTrafficPolicy Local", expected.join("; "));
        assert!(
            found
                .as_ref()
                .is_some_and(|found| found.contains(&expected)),
            "{found:?}"
        );
    }

    let host_names = |slice: &mut EndpointSlice| slice.address_type = "FQDN".to_owned();
    assert!(
        warning(&host_names, json!({}))
            .unwrap()
            .contains("host names")
    );
}
