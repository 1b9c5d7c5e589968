//! Aliases and wildcards give a namespace nothing that it could not name.

use std::sync::Arc;

use agent_ir::{Origin, Routes};
use agent_objects::LocalObjects;
use agent_objects::source_state::Reason;
use agent_policy::{Client, Domain, Request, Semantics};
use federation_model::testing::parse;
use federation_model::{Namespace, ServiceId};
use serde_json::{Value, json};

use crate::analysis::check_files;
use crate::cluster::MeshObjects;
use crate::testing::resources::{istio, objects};
use crate::testing::{clusterset, translate};
use crate::{MeshSettings, Translation};

/// The resources with the Service `shop/web`, and with aliases.
fn with_services(resources: &[Value]) -> LocalObjects {
    let alias = |host: &str| json!({"type": "ExternalName", "externalName": host});

    let mut all = objects(resources);
    for (id, spec) in [
        (
            "shop/web",
            json!({"clusterIP": "10.96.0.1", "ports": [{"name": "http", "port": 80}]}),
        ),
        ("team/web", alias("web.shop.svc.cluster.local.")),
        ("team/chain", alias("web.team.svc.cluster.local")),
        ("team/loop", alias("loop.team.svc.cluster.local")),
        ("team/admin", alias("localhost")),
        ("team/api", alias("api.example.com")),
        ("shop/front", alias("web.shop.svc.cluster.local")),
        ("shop/vendor", alias("web.shop.svc.cluster.local")),
    ] {
        all.services.insert(
            parse(id),
            Arc::new(serde_json::from_value(json!({"spec": spec})).unwrap()),
        );
    }

    all
}

fn translated(resources: &[Value]) -> Translation {
    let all = with_services(resources);
    translate(&all, MeshObjects::from_files(&all), clusterset())
}

fn routes_of_web(translation: &Translation) -> Arc<Routes> {
    Arc::clone(
        translation
            .ir
            .for_client(Client::UNKNOWN)
            .routes()
            .values()
            .next()
            .unwrap(),
    )
}

fn responding(key: &str, host: &str, name: &str) -> Value {
    istio(
        "VirtualService",
        key,
        json!({"hosts": [host], "http": [{"name": name, "directResponse": {"status": 200}}]}),
    )
}

#[test]
fn destination_is_the_target_of_its_alias() {
    let ports = json!([{"number": 80, "name": "http", "protocol": "HTTP"}]);
    let entry =
        json!({"hosts": ["api.example.com", "vendor.shop"], "ports": ports, "resolution": "DNS"});

    for (namespace, alias, expected) in [
        ("team", "web", Some("web.shop.svc.cluster.local")),
        (
            "team",
            "chain.team.svc.cluster.local",
            Some("web.shop.svc.cluster.local"),
        ),
        ("team", "api", Some("api.example.com")),
        ("team", "loop", None),
        ("team", "admin", None),
        // The owner of an alias can lead other namespaces only to its own Services.
        ("team", "front.shop", Some("web.shop.svc.cluster.local")),
        ("shop", "chain.team", None),
        ("shop", "api.team", None),
        // It cannot take the external host of another namespace.
        ("team", "vendor.shop", Some("vendor.shop")),
        ("shop", "vendor", Some("web.shop.svc.cluster.local")),
    ] {
        let spec =
            json!({"hosts": ["web.shop"], "http": [{"route": [{"destination": {"host": alias}}]}]});
        let key = format!("{namespace}/a");
        let resources = [
            istio("VirtualService", &key, spec),
            istio("ServiceEntry", &key, entry.clone()),
        ];

        let routes = routes_of_web(&translated(&resources));
        let backend = routes.destinations.values().flatten().next();
        assert_eq!(backend.map(|id| id.host()).as_deref(), expected, "{alias}");

        let findings = check_files(&with_services(&resources), &MeshSettings::default());
        let is_reported = findings
            .iter()
            .any(|finding| finding.reason == Reason::UnsupportedBackend);
        assert_eq!(is_reported, expected.is_none(), "{alias}: {findings:?}");
    }
}

/// The alias is in the namespace of the route, so it needs no ReferenceGrant.
#[test]
fn http_route_does_not_follow_an_alias() {
    let all = with_services(&[json!({
        "apiVersion": "gateway.networking.k8s.io/v1", "kind": "HTTPRoute", "metadata": {"namespace": "team", "name": "a"},
        "spec": {"parentRefs": [{"name": "edge"}], "rules": [{"backendRefs": [{"name": "web", "port": 80}]}]},
    })]);

    let translation = translate(&all, MeshObjects::from_files(&all), clusterset());
    let route = all.http_routes.values().next().unwrap();
    let to = route.routes.rules[0].action.destinations().next().unwrap();
    assert!(translation.ir.catalog.resolve(to, Origin::Ingress).is_err());

    assert!(
        translation
            .ir
            .catalog
            .get(Domain::Cluster, &parse("team/web"))
            .is_none()
    );

    let findings = check_files(&all, &MeshSettings::default());
    assert!(
        findings
            .iter()
            .any(|finding| finding.reason == Reason::UnsupportedBackend),
        "{findings:?}"
    );
}

#[test]
fn alias_and_wildcard_do_not_redirect_the_clients_of_other_namespaces() {
    let translation = translated(&[
        responding("team/alias", "web", "alias"),
        responding("team/all", "*.svc.cluster.local", "wildcard"),
    ]);
    let routes = routes_of_web(&translation);

    for (namespace, host, expected) in [
        ("team", "web", Some("alias")),
        ("team", "WEB.team.svc.cluster.local:80", Some("alias")),
        ("team", "web.shop", Some("wildcard")),
        ("shop", "web", None),
        ("shop", "web.team", None),
    ] {
        let namespace: Namespace = parse(namespace);
        let client = Client {
            namespace: Some(&namespace),
            ..Client::UNKNOWN
        };
        let request = Request {
            headers: [(":authority".into(), host.into())].into(),
            ..Request::default()
        };

        let of_alias = routes.aliases[0].for_client(client);
        let of_alias = of_alias.iter().find(|rule| rule.matching.matches(&request));
        let rule = of_alias.or_else(|| routes.rules.select(client, &request));
        assert_eq!(
            rule.and_then(|rule| rule.source.rsplit(' ').next()),
            expected,
            "{namespace} {host}"
        );
    }
}

#[test]
fn wildcard_pays_for_its_services() {
    let route = json!([{"destination": {"host": "web"}}]);
    let spec = json!({"hosts": ["*.shop.svc.cluster.local"], "tcp": [{"match": [{"sourceLabels": {"app": "a"}}], "route": route}]});
    let mut all = with_services(&[istio("VirtualService", "shop/all", spec)]);
    let settings = MeshSettings {
        semantics: Semantics::Istio,
        ..MeshSettings::default()
    };

    let exceeds_quota = |all: &LocalObjects| {
        check_files(all, &settings)
            .iter()
            .any(|finding| finding.reason == Reason::QuotaExceeded)
    };
    assert!(!exceeds_quota(&all));

    let web = Arc::clone(&all.services[&parse::<ServiceId>("shop/web")]);
    all.services
        .extend((0..100).map(|number| (parse(&format!("shop/web-{number}")), Arc::clone(&web))));
    assert!(exceeds_quota(&all));
}
