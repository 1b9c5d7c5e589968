//! Drains of zones: the endpoints of each export in a drained zone become not ready, one after the
//! other.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use federation_model::{Cluster, DrainScope, EndpointId, Traffic, Zone};

/// The traffic that drains leave to the zones of this cluster. Cheap to clone.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct DrainedZones(Arc<BTreeMap<Zone, Traffic>>);

impl DrainedZones {
    /// The drained zones in the record of a cluster.
    pub fn new(cluster: &Cluster) -> Self {
        let zones = cluster
            .partial_traffic
            .iter()
            .filter_map(|(scope, traffic)| match scope {
                DrainScope::Zone(zone) => Some((zone.clone(), *traffic)),
                DrainScope::Cluster | DrainScope::Service(_) => None,
            });
        Self(Arc::new(zones.collect()))
    }

    pub(super) fn zones(&self) -> impl Iterator<Item = &Zone> {
        self.0.keys()
    }

    pub(super) fn is_complete(&self, zone: Option<&Zone>) -> bool {
        zone.and_then(|zone| self.0.get(zone)) == Some(&Traffic::NONE)
    }

    /// The `pods` of one export in `zone` that still get traffic: at least one until 0 %. Their ids
    /// are hashes, so all replicas select the same pods, and a further step of the drain returns
    /// none.
    pub(super) fn remaining(
        &self,
        zone: &Zone,
        pods: BTreeSet<EndpointId>,
    ) -> BTreeSet<EndpointId> {
        let traffic = self.0.get(zone).copied().unwrap_or_default();
        let count = (pods.len() * usize::from(traffic.get())).div_ceil(100);
        pods.into_iter().take(count).collect()
    }
}

#[cfg(test)]
mod tests {
    use agent_ir::Workloads;
    use agent_objects::LocalObjects;
    use federation_model::testing::{self, parse};
    use federation_model::{Export, UnixMillis};
    use serde_json::{Value, json};

    use super::*;
    use crate::listing::EndpointLister;
    use crate::local::LocalEndpoint;
    use crate::{ClusterFacts, LocalView, LocalViewBuilder};

    /// Four ready endpoints and a terminating one in zone `a`, and `in_b` ready ones in zone `b`.
    fn objects(cluster_ip: &str, in_b: usize) -> LocalObjects {
        let endpoint = |(index, zone): (usize, &str)| {
            let conditions =
                json!({"ready": index > 0, "serving": true, "terminating": index == 0});
            json!({"addresses": [format!("10.0.0.{index}")], "hostname": format!("web-{index}"), "zone": zone, "conditions": conditions})
        };

        let zones = [vec!["a"; 5], vec!["b"; in_b]].concat();
        let endpoints: Vec<Value> = zones.into_iter().enumerate().map(endpoint).collect();
        let ports =
            json!([{"name": "tcp", "port": 80}, {"name": "udp", "port": 80, "protocol": "UDP"}]);
        let service = json!({"metadata": {}, "spec": {"clusterIP": cluster_ip, "ports": ports}});
        let slice =
            json!({"metadata": {}, "addressType": "IPv4", "ports": ports, "endpoints": endpoints});
        let slices = [(
            "web".to_owned(),
            Arc::new(serde_json::from_value(slice).unwrap()),
        )];

        let mut objects = LocalObjects::default();
        objects.services.insert(
            parse("default/web"),
            Arc::new(serde_json::from_value(service).unwrap()),
        );

        objects
            .slices
            .insert(parse("default/web"), Arc::new(slices.into()));
        objects.exports.insert(parse("default/web"), Arc::default());
        objects
    }

    fn builder() -> LocalViewBuilder {
        let cluster = parse("east");
        let trust_domain = parse("east.lab");
        LocalViewBuilder::new(ClusterFacts {
            cluster,
            trust_domain,
            zone: None,
            pod_vips: true,
        })
    }

    fn build(builder: &mut LocalViewBuilder, objects: &LocalObjects, percent: u8) -> LocalView {
        let partial_traffic = [(parse("zone=a"), Traffic::percent(percent))].into();
        builder.drained = DrainedZones::new(&Cluster {
            partial_traffic,
            ..testing::cluster("east")
        });
        let mut view = builder.build(objects, UnixMillis(1));
        EndpointLister::default().apply(&mut view, &parse("east.lab"), &Workloads::default());
        view
    }

    #[test]
    fn drained_zone_loses_its_endpoints_one_by_one_in_all_parts_of_the_export() {
        let mut builder = builder();
        let objects = objects("10.96.0.1", 1);
        let mut before = None;

        for (percent, in_a) in [(100, 4), (80, 4), (75, 3), (50, 2), (5, 1), (0, 0)] {
            let own =
                Arc::clone(&build(&mut builder, &objects, percent).exports[&parse("default/web")]);
            let ready = |all: &[LocalEndpoint]| {
                BTreeSet::from_iter(all.iter().filter(|it| it.ready).map(|it| it.id))
            };

            let listed = own
                .export
                .endpoint_list
                .as_ref()
                .unwrap()
                .serving(testing::port(80).port);

            let listed: BTreeSet<_> = listed.map(|(id, _)| *id).collect();
            assert_eq!(
                [ready(&own.backends), ready(&own.udp_backends)],
                [listed.clone(), listed.clone()]
            );

            let localities =
                Vec::from_iter(own.export.localities.iter().map(|it| (it.ready, it.total)));
            assert_eq!(
                (localities, listed.len()),
                (vec![(in_a, 4), (1, 1)], in_a as usize + 1),
                "{percent}"
            );

            assert_eq!(
                own.withheld_udp_backends.len(),
                4 - in_a as usize + usize::from(percent == 0)
            );
            assert!(
                before
                    .replace(listed.clone())
                    .is_none_or(|before| listed.is_subset(&before))
            );
        }
    }

    #[test]
    fn terminating_endpoints_of_a_drained_zone_do_not_take_over() {
        let view = build(&mut builder(), &objects("10.96.0.1", 0), 0);
        assert_eq!(view.exports[&parse("default/web")].export.ready(), 0);
    }

    #[test]
    fn pods_of_a_headless_service_keep_their_vips_until_the_drain_is_complete() {
        for (percent, in_dns, with_vip) in [(50, 3, 6), (0, 1, 1)] {
            let mut view = build(&mut builder(), &objects("None", 1), percent);
            let headless = view.exports.remove(&parse("default/web")).unwrap();
            assert_eq!(
                headless
                    .export
                    .endpoints
                    .iter()
                    .filter(|it| it.ready)
                    .count(),
                in_dns
            );

            let pods = view.exports.values();
            assert_eq!(
                pods.clone().filter(|own| own.backends[0].ready).count(),
                with_vip as usize
            );
            assert_eq!(
                pods.map(|own| Export::ready(&own.export)).sum::<u32>(),
                with_vip
            );
        }
    }
}
