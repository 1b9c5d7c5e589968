//! A real Envoy accepts the resources of each case, also of generated ones. It runs in a network
//! namespace, where it can bind any port and reach no server.

use std::collections::{BTreeMap, BTreeSet};

use agent_envoy_api::envoy::config::cluster::v3::Cluster;
use agent_envoy_api::envoy::config::route::v3::{RouteConfiguration, VirtualHost};
use agent_policy::Semantics;
use agent_testkit::ads::AdsStream;
use agent_xds::common::secret;
use agent_xds::resource::{ByName, Resource, Resources};
use agent_xds::session::{Acknowledgement, Containment, Delta, Session};
use agent_xds::{ResourceType, Snapshot};
use federation_model::bundle::CaCertificate;
use federation_testkit::ca::Ca;
use federation_testkit::namespace::in_network_namespace;
use federation_testkit::web::WebCa;
use serde_json::Value;

use super::agent::Agent;
use super::outputs::{encode_fresh, nodes};
use super::{CASES, generated, mutated, resources};

/// Sends a snapshot, also the clusters that Envoy would request on demand. Returns Envoy's first
/// error. Filters and secrets that nothing refers to are not sent.
async fn apply(
    stream: &mut AdsStream<Delta>,
    snapshot: &Snapshot,
    certificates: &ByName,
) -> Result<(), String> {
    // Envoy subscribes to what a resource refers to after its ACK. Each changed marker waits for
    // one more level of references.
    for level in 0..3 {
        let marker = Resource::new(&Cluster {
            name: "marker".into(),
            alt_stat_name: format!("{level}"),
            ..Cluster::default()
        });

        let mut awaited = vec![marker.version.to_string()];
        let listed = ResourceType::ALL.map(|kind| {
            let mut all: ByName = snapshot
                .resources(kind)
                .iter()
                .map(|(name, it)| (name.clone(), it.clone()))
                .collect();

            match kind {
                ResourceType::Cluster => all.extend([("marker".to_owned(), marker.clone())]),
                ResourceType::Secret => all.extend(certificates.clone()),
                ResourceType::Extension | ResourceType::Endpoint => {}
                _ => awaited.extend(all.values().map(|resource| resource.version.to_string())),
            }

            (kind, Resources::shared(all.into()))
        });

        stream.set(Snapshot::new(listed));
        while !stream.session.is_accepted()
            || awaited.iter().any(|version| !stream.sent.contains(version))
        {
            if let Some(Acknowledgement::Nack { error, .. }) = stream.step().await {
                return Err(error);
            }
        }
    }

    Ok(())
}

/// Replaces the placeholders in Secrets and ConfigMaps.
fn with_certificates(mut resources: Vec<Value>, ca: &WebCa) -> Vec<Value> {
    for resource in &mut resources {
        if resource["kind"] == "Secret" {
            let leaf = ca.issue("www.example.com");
            resource["stringData"] =
                serde_json::json!({"tls.crt": leaf.chain, "tls.key": leaf.key, "ca.crt": ca.pem()});
        } else if resource["kind"] == "ConfigMap" {
            resource["data"]["ca.crt"] = ca.pem().into();
        }
    }

    resources
}

/// Sends each case to an Envoy of each kind, with both semantics.
fn assert_accepted(cases: Vec<(String, Vec<Value>)>) {
    in_network_namespace(async move {
        let ca = Ca::new("east");
        let web_ca = WebCa::generate();
        let certificates = secret::certificates(&ca.identity("spiffe://east.lab/ns/demo/sa/web"));
        let certificates = certificates
            .iter()
            .map(|secret| (secret.name.clone(), Resource::new(secret)))
            .collect();
        let mut all = Vec::new();

        for (case, resources) in cases {
            let mut resources = with_certificates(resources, &web_ca);

            // The files of a DestinationRule do not exist here.
            resources.retain(|resource| {
                resource
                    .pointer("/spec/trafficPolicy/tls/privateKey")
                    .is_none()
            });

            for semantics in [Semantics::Isthmus, Semantics::Istio] {
                let mut agent = Agent::new(&resources, semantics);
                agent.authorities = ca.bundle().authorities;
                all.push((case.clone(), semantics, agent.apply(&resources)));
            }
        }

        let mut errors = BTreeMap::new();
        for (proxy, node) in nodes() {
            let mut stream = AdsStream::start(Snapshot::default()).await;

            let mut seen = BTreeSet::new();
            for (case, semantics, results) in all.iter() {
                let snapshot = encode_fresh(results, proxy, &node);
                let is_new =
                    seen.insert(ResourceType::ALL.map(|kind| snapshot.resources(kind).version()));
                if is_new
                    && !errors.contains_key(case)
                    && let Err(error) = apply(&mut stream, &snapshot, &certificates).await
                {
                    errors.insert(
                        case,
                        format!("{proxy} with {semantics:?} in {case}: {error}"),
                    );
                    stream.envoy.stop().await;
                    stream = AdsStream::start(Snapshot::default()).await;
                }
            }

            if errors.is_empty() {
                stream.envoy.assert_no_rejections().await;
            }

            stream.envoy.stop().await;
        }

        assert!(
            errors.is_empty(),
            "{}",
            Vec::from_iter(errors.into_values()).join("\n\n")
        );
    });
}

#[test]
fn envoy_accepts_the_resources_of_all_cases() {
    assert_accepted(
        CASES
            .keys()
            .map(|case| (case.clone(), resources(case)))
            .chain(generated::cases())
            .collect(),
    );
}

#[test]
fn envoy_accepts_whatever_the_decoders_accept() {
    assert_accepted(mutated::cases());
}

/// Any member cluster can publish such CAs, and one secret has the CAs of all clusters.
#[test]
fn envoy_accepts_the_trust_bundle_whatever_a_cluster_publishes() {
    in_network_namespace(async {
        let ca = Ca::new("east");
        let resources = resources("sidecar/canary");
        let valid = ca.bundle().authorities.remove(0);
        let mut agent = Agent::new(&resources, Semantics::Isthmus);
        agent.authorities = vec![valid.clone()];

        for (position, byte) in valid.0.iter().enumerate() {
            for other in [0, 0x1e, 0x80, 0xff, byte ^ 1, byte ^ 0x20] {
                let mut der = valid.0.clone();
                der[position] = other;
                agent.authorities.push(CaCertificate(der));
            }
        }

        let (proxy, node) = nodes()
            .into_iter()
            .find(|(proxy, _)| *proxy == "sidecar")
            .unwrap();

        let snapshot = encode_fresh(&agent.apply(&resources), proxy, &node);
        let certificates = secret::certificates(&ca.identity("spiffe://east.lab/ns/demo/sa/web"));
        let certificates = certificates
            .iter()
            .map(|it| (it.name.clone(), Resource::new(it)))
            .collect();
        let mut stream = AdsStream::start(Snapshot::default()).await;
        assert_eq!(apply(&mut stream, &snapshot, &certificates).await, Ok(()));

        let bundle = snapshot.resources(ResourceType::Secret).get("ALL").unwrap();
        assert!(
            stream.sent.contains(&bundle.version.to_string()) && bundle.body.value.len() > 100_000
        );
    });
}

/// No route is at fault, so the session can leave nothing out.
#[test]
fn envoy_is_not_ready_while_it_rejects_its_route_configuration() {
    in_network_namespace(async {
        let resources = resources("ingress/base");
        let results = Agent::new(&resources, Semantics::Isthmus).apply(&resources);
        let (proxy, node) = nodes()
            .into_iter()
            .find(|(proxy, _)| *proxy == "ingress")
            .unwrap();
        let snapshot = encode_fresh(&results, proxy, &node);
        let with_domains = |domains: &[&str]| {
            let (name, _) = snapshot
                .resources(ResourceType::Route)
                .iter()
                .next()
                .unwrap();

            let domains = domains.iter().map(ToString::to_string).collect();
            let virtual_hosts = vec![VirtualHost {
                name: "host".into(),
                domains,
                ..VirtualHost::default()
            }];

            let routes = Resource::new(&RouteConfiguration {
                name: name.clone(),
                virtual_hosts,
                ..Default::default()
            });

            let others = [ResourceType::Listener, ResourceType::Extension]
                .map(|kind| (kind, snapshot.resources(kind).clone()));
            Snapshot::new(others.into_iter().chain([(
                ResourceType::Route,
                Resources::shared([(name.clone(), routes)].into()),
            )]))
        };
        let mut stream = AdsStream::<Containment>::start(with_domains(&["twice", "twice"])).await;
        let mut answered = BTreeSet::new();
        while !(answered.contains(&ResourceType::Route)
            && answered.contains(&ResourceType::Extension))
        {
            answered.extend(stream.step().await.map(|reaction| reaction.kind()));
        }
        assert_eq!(stream.session.rejections().len(), 1);
        assert!(!stream.envoy.is_ready().await);

        stream.set(with_domains(&["once"]));
        while !stream.session.is_accepted() {
            stream.step().await;
        }
        stream.envoy.wait_ready(1).await;
        assert!(stream.envoy.is_ready().await);
    });
}
