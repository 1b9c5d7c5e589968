//! Finds the services whose clients without a proxy cannot stay in their zone.

use std::collections::BTreeSet;

use agent_imports::pod_access::prefers_zone;

use super::StatusPage;

impl StatusPage {
    /// A cause for each local export that prefers zones, and has pods in a zone without a gateway.
    pub(super) fn zones_without_gateway(&self) -> Vec<String> {
        let Some(kubernetes) = self.kubernetes.as_ref().filter(|it| it.prefers_zones) else {
            return Vec::new();
        };

        let gateways = kubernetes.gateways.borrow().clone();
        if gateways.zones.by_address.is_empty() {
            return Vec::new();
        }

        let source = self.source.borrow().clone();
        let derived = source.objects.derived_services.iter();
        let direct = derived.filter(|(_, service)| service.is_direct);
        let direct = BTreeSet::from_iter(direct.map(|(id, it)| (&id.namespace, &it.import)));

        let local = self.local.borrow().clone();
        let mut causes = Vec::new();
        for (id, own) in &local.exports {
            if !prefers_zone(own.export.traffic_distribution.as_deref())
                || own.export.session_affinity.is_client_ip()
                || direct.contains(&(&id.namespace, &id.name))
            {
                continue;
            }

            let pods = own.backends.iter().chain(own.udp_backends.iter());
            let zones = pods
                .filter(|pod| pod.ready)
                .filter_map(|pod| pod.zone.as_ref());
            if let Some(zone) = zones.filter(|zone| !gateways.zones.covers(zone)).min() {
                causes.push(format!(
                    "{id} has pods in the zone {zone}, which has no ready east-west gateway; set \
                     gateway.replicas to at least the number of zones"
                ));
            }
        }
        causes
    }
}
