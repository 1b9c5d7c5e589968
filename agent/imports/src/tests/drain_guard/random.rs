//! Random clustersets with one service.

use std::net::SocketAddr;
use std::sync::Arc;

use agent_objects::{LocalObjects, ServiceExport};
use federation_model::testing::{self, parse};
use federation_model::{
    Bundle, Cluster, ClusterId, Connectivity, DrainScope, FailoverInputs, FailoverPolicy, Lease,
    Link, Recovery, Revoked, Traffic, UnixMillis,
};
use proptest::prelude::Rng as _;
use proptest::test_runner::{RngAlgorithm, TestRng};
use serde_json::{Value, json};

use crate::LocalPaths;
use crate::tests::invariants::CLUSTERS;

pub(super) const SERVICE: &str = "default/web";
const REGIONS: [&str; 2] = ["europe", "america"];

/// One cluster, with the inputs of its agent.
#[derive(Debug)]
pub(super) struct Member {
    pub(super) cluster: Cluster,
    pub(super) objects: LocalObjects,
    pub(super) inputs: Arc<FailoverInputs>,
    pub(super) bundle: Bundle,
    pub(super) paths: LocalPaths,
}

pub(super) struct Dice(TestRng);

impl Dice {
    pub(super) fn new(seed: u32) -> Self {
        Self(TestRng::from_seed(
            RngAlgorithm::ChaCha,
            &seed.to_be_bytes().repeat(8),
        ))
    }

    fn chance(&mut self, percent: u32) -> bool {
        self.0.next_u32() % 100 < percent
    }

    pub(super) fn pick<T: Copy>(&mut self, all: &[T]) -> T {
        all[self.0.next_u32() as usize % all.len()]
    }

    fn subset<T: Copy>(&mut self, all: &[T], percent: u32) -> Vec<T> {
        all.iter()
            .filter_map(|item| self.chance(percent).then_some(*item))
            .collect()
    }

    pub(super) fn drain(&mut self) -> (ClusterId, DrainScope) {
        let zone = self.pick(&["zone=a", "zone=a", "zone=b"]);
        (
            parse(self.pick(&CLUSTERS)),
            parse(self.pick(&["*", SERVICE, zone])),
        )
    }

    pub(super) fn members(&mut self) -> Vec<Member> {
        let headless_percent = self.pick(&[0, 0, 0, 0, 40, 100]);
        (1..)
            .zip(CLUSTERS)
            .map(|(number, name)| self.member(name, number, headless_percent))
            .collect()
    }

    fn member(&mut self, name: &str, number: u8, headless_percent: u32) -> Member {
        let has_gateways = self.chance(85);
        let cluster = self.cluster(name, number, has_gateways);
        let mut bundle = testing::bundle(cluster.trust_domain.as_str(), 1, &[number]);
        let revoked = self
            .subset(&["isthmus/gateway", "ns/default/sa/web"], 12)
            .into_iter();
        bundle.revoked = revoked
            .map(|path| Revoked::Identity(parse(&format!("spiffe://{name}.lab/{path}"))))
            .collect();

        let internal_addresses = if has_gateways {
            Some(SocketAddr::from(([10, 0, number, 99], 15444)))
        } else {
            None
        };

        let paths = LocalPaths {
            internal_addresses: internal_addresses.into_iter().collect(),
            uses_http_proxy: false,
        };

        let objects = if self.chance(80) {
            self.objects(name, number, headless_percent)
        } else {
            LocalObjects::default()
        };

        Member {
            cluster,
            objects,
            inputs: self.inputs(name).into(),
            bundle,
            paths,
        }
    }

    fn cluster(&mut self, name: &str, number: u8, has_gateways: bool) -> Cluster {
        let mut cluster = testing::cluster(name);
        cluster.region = self.chance(90).then(|| parse(self.pick(&REGIONS)));
        if self.chance(10) {
            cluster.lease = Lease::Expired { at: UnixMillis(0) };
        }

        cluster.connectivity = self.chance(85).then(|| Connectivity {
            no_inbound: self.chance(25),
            accepts_reverse_sessions: self.chance(80),
            is_relay: self.chance(50),
            relays: self.subset(&CLUSTERS, 40).into_iter().map(parse).collect(),
            private_gateways: Vec::new(),
        });

        if has_gateways && !cluster.has_no_inbound() {
            cluster.gateways = Vec::from(
                [1, 2].map(|last| testing::gateway(&format!("192.0.{number}.{last}:15443"))),
            );

            let drained = self.subset(
                &[cluster.gateways[0].address, cluster.gateways[1].address],
                20,
            );
            cluster.gateway_traffic = drained
                .into_iter()
                .map(|address| (address, Traffic::NONE))
                .collect();
        }

        cluster
    }

    fn inputs(&mut self, name: &str) -> FailoverInputs {
        let mut inputs = FailoverInputs::default();
        for other in self
            .subset(&CLUSTERS, 80)
            .into_iter()
            .filter(|other| *other != name)
        {
            let recovery = if self.chance(15) {
                Recovery::Down {
                    since: UnixMillis(0),
                }
            } else {
                Recovery::Stable
            };

            let relays = self.subset(&CLUSTERS, 6).into_iter().map(parse).collect();
            inputs.links.insert(
                parse(other),
                Link {
                    recovery,
                    relays,
                    ..Link::default()
                },
            );
        }

        let allowed_regions = if self.chance(20) {
            Some([parse(self.pick(&REGIONS))].into())
        } else {
            None
        };

        let policy = FailoverPolicy {
            allowed_regions,
            min_clusters: self.pick(&[1, 1, 3]),
            ..FailoverPolicy::default()
        };

        inputs.policies.insert(parse("*"), policy);
        inputs
    }

    fn objects(&mut self, name: &str, number: u8, headless_percent: u32) -> LocalObjects {
        let first = self.pick(&[80, 80, 80, 81]);
        let ports = [("TCP", first)]
            .into_iter()
            .chain(self.subset(&[("TCP", 443), ("UDP", 80)], 25));
        let port = |(protocol, port): (&str, u16)| json!({"name": format!("{}-{port}", protocol.to_lowercase()), "protocol": protocol, "port": port});
        let ports: Vec<Value> = ports.map(port).collect();

        let cluster_ip = if self.chance(headless_percent) {
            "None"
        } else {
            "10.96.0.1"
        };

        let service = json!({"metadata": {}, "spec": {"clusterIP": cluster_ip, "ports": ports}});
        let endpoints = (0..self.pick(&[1, 1, 2, 3])).map(|index| {
            let conditions = json!({"ready": self.chance(85)});
            let zone = self.pick(&["a", "a", "b"]);
            json!({"addresses": [format!("10.0.{number}.{index}")], "zone": zone, "conditions": conditions})
        });

        let endpoints: Vec<Value> = endpoints.collect();
        let slice =
            json!({"metadata": {}, "addressType": "IPv4", "ports": ports, "endpoints": endpoints});
        let mut export = ServiceExport::default();

        let mut annotate = |key: &str, value: String| {
            export
                .annotations
                .insert(format!("isthmus.dev/{key}"), value)
        };

        if self.chance(25) {
            annotate(
                "scope",
                [vec![name], self.subset(&CLUSTERS, 50)].concat().join(","),
            );
        }

        if self.chance(25) {
            annotate("mtls", "EndToEnd".to_owned());
            if self.chance(70) {
                annotate(
                    "identities",
                    format!("spiffe://{name}.lab/ns/default/sa/web"),
                );
            }
        }

        let slices = [(
            "web".to_owned(),
            Arc::new(serde_json::from_value(slice).unwrap()),
        )];
        let mut objects = LocalObjects::default();
        objects.services.insert(
            parse(SERVICE),
            Arc::new(serde_json::from_value(service).unwrap()),
        );

        objects
            .slices
            .insert(parse(SERVICE), Arc::new(slices.into()));
        objects.exports.insert(parse(SERVICE), export.into());
        objects
    }
}
