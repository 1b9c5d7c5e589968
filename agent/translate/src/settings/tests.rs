//! One process decodes and translates the resources of clusters with different domains.

use std::collections::BTreeSet;
use std::sync::Arc;

use agent_objects::{Document, Finding, KINDS, LocalObjects};
use agent_policy::{Client, ClusterDomain, Semantics};
use serde_json::{Value, json};

use crate::cluster::MeshObjects;
use crate::testing::clusterset;
use crate::testing::resources::istio;
use crate::{Input, MeshSettings, Translation, Translator};

const DOMAINS: [&str; 3] = ["east.example", "west.example", "cluster.local"];

fn decode(resources: &[Value], domain: &ClusterDomain) -> Result<LocalObjects, Finding> {
    let mut objects = LocalObjects::default();
    for resource in resources {
        let kind = KINDS
            .iter()
            .find(|kind| resource["kind"] == kind.resource.kind)
            .unwrap();
        let document = Document::from_value(resource)?.with_cluster_domain(domain);
        (kind.decode)(&document)?.store(document.key(), &mut objects);
    }

    Ok(objects)
}

/// Translates the resources together with the Service `shop/web`.
fn translate(resources: &[Value], domain: &str) -> Translation {
    let settings = MeshSettings {
        cluster_domain: domain.parse().unwrap(),
        semantics: Semantics::Istio,
        ..MeshSettings::default()
    };

    let mut objects = decode(resources, &settings.cluster_domain).unwrap();
    let spec = json!({"clusterIP": "10.96.0.1", "ports": [{"name": "http", "port": 80}]});
    let service = serde_json::from_value(json!({"spec": spec})).unwrap();
    objects
        .services
        .insert("shop/web".parse().unwrap(), Arc::new(service));

    Translator::new(settings).translate(Input {
        objects: &objects,
        mesh: &MeshObjects::from_files(&objects).into(),
        clusterset: &clusterset().into(),
        shared_policies: &Default::default(),
        jwks: &Arc::default(),
        contents: &Arc::default(),
        envoys: &Arc::default(),
    })
}

/// The hosts of the backends to which the routes of Services lead.
fn routed_hosts(translation: &Translation) -> BTreeSet<String> {
    let mut hosts = BTreeSet::new();
    for routes in translation.ir.for_client(Client::UNKNOWN).routes().values() {
        for rule in &routes.rules.0 {
            let destinations = rule.action.destinations();
            hosts.extend(destinations.filter_map(|to| Some(routes.backend(to)?.host())));
        }
    }

    hosts
}

/// A route that has a backend only if both resources apply to `destination`.
fn route_to_subset(host: &str, destination: &str) -> [Value; 2] {
    let route = json!([{"destination": {"host": destination, "subset": "v1"}}]);
    let subsets = json!([{"name": "v1", "labels": {"version": "v1"}}]);
    [
        istio(
            "VirtualService",
            "shop/web",
            json!({"hosts": [host], "http": [{"route": route}]}),
        ),
        istio(
            "DestinationRule",
            "shop/web",
            json!({"host": host, "subsets": subsets}),
        ),
    ]
}

#[test]
fn hosts_name_services_in_the_domain_of_their_cluster_and_in_the_default() {
    for cluster in DOMAINS {
        for written in DOMAINS {
            let host = format!("web.shop.svc.{written}");
            let translation = translate(&route_to_subset(&host, &host), cluster);

            let mut expected = BTreeSet::new();
            if written == cluster || written == "cluster.local" {
                expected.insert(format!("web.shop.svc.{cluster}"));
            }
            assert_eq!(routed_hosts(&translation), expected, "{host} in {cluster}");
        }
    }
}

#[test]
fn wildcards_and_short_names_match_in_each_domain() {
    for cluster in DOMAINS {
        for host in ["web", &format!("*.shop.svc.{cluster}")] {
            let translation = translate(&route_to_subset(host, "web"), cluster);
            let expected = BTreeSet::from([format!("web.shop.svc.{cluster}")]);
            assert_eq!(routed_hosts(&translation), expected, "{host} in {cluster}");
        }
    }
}

#[test]
fn service_entry_cannot_include_the_services_of_its_cluster() {
    let ports = json!([{"name": "http", "number": 80, "protocol": "HTTP"}]);
    let spec = json!({"hosts": ["*.svc.east.example"], "ports": ports});
    let entry = [istio("ServiceEntry", "team/all", spec)];

    let finding = decode(&entry, &"east.example".parse().unwrap()).unwrap_err();
    assert_eq!(finding.field.to_string(), "spec.hosts[0]");
    decode(&entry, &"west.example".parse().unwrap()).unwrap();
}
