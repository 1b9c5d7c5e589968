//! Finds what would make an installation fail, before it changes anything. Pure.

use federation_model::{ClusterId, VipRanges};
use ipnet::IpNet;
use serde_json::Value;

use super::facts::Facts;
use super::{GATEWAY, SERVER, problem};
use crate::failure::Failure;
use crate::home::Clusterset;
use crate::json::Fields;

/// A cluster with what is to be installed there.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Preflight<'a> {
    pub(crate) name: &'a ClusterId,
    pub(crate) namespace: &'a str,
    pub(crate) facts: &'a Facts,
    /// All chart values, with the defaults.
    pub(crate) values: &'a Value,
    pub(crate) with_server: bool,
    pub(crate) clusterset: &'a Clusterset,
}

impl Preflight<'_> {
    pub(crate) fn problems(&self) -> Vec<Failure> {
        let single = [self.nodes(), self.namespace(), self.storage(), self.dns(), self.shared_network()];
        single.into_iter().flatten().chain(self.vip_overlaps()).chain(self.node_ports()).collect()
    }

    /// The network of the pods.
    pub(crate) fn network(&self) -> &str {
        Some(self.values.text("/network"))
            .filter(|network| !network.is_empty())
            .unwrap_or_else(|| self.name.as_str())
    }

    fn nodes(&self) -> Option<Failure> {
        let cause = format!("{} has no ready node", self.name);
        self.facts
            .node_addresses
            .is_empty()
            .then(|| problem(cause, "add a node, or find the cause: kubectl describe nodes"))
    }

    /// The probes call each other in this namespace, and policies in it apply to the whole mesh.
    fn namespace(&self) -> Option<Failure> {
        let mut others = self.clusterset.clusters.values().map(|saved| &saved.access.namespace);
        let other = others.find(|other| *other != self.namespace)?;
        Some(problem(
            format!("the other clusters use the system namespace {other}"),
            "omit --system-namespace",
        ))
    }

    fn storage(&self) -> Option<Failure> {
        let class = self.values.text("/server/storage/className");
        if !self.with_server || self.facts.storage_classes.contains(class) {
            return None;
        }
        let missing = if class.is_empty() {
            "default StorageClass".to_owned()
        } else {
            format!("StorageClass {class}")
        };
        let cause = format!("{} has no {missing} for the volume of the federation server", self.name);
        Some(problem(
            cause,
            "choose one of `kubectl get storageclass` with --set server.storage.className=NAME",
        ))
    }

    fn dns(&self) -> Option<Failure> {
        (self.values.text("/dns/coredns") == "manage" && !self.facts.has_corefile).then(|| {
            problem(
                format!("{} has no ConfigMap kube-system/coredns, so the agent cannot configure its DNS", self.name),
                "use --set dns.coredns=print, and forward clusterset.local to the Service isthmus-dns; see docs/guides/kubernetes.md",
            )
        })
    }

    fn shared_network(&self) -> Option<Failure> {
        let others = self
            .clusterset
            .clusters
            .iter()
            .filter(|(name, saved)| *name != self.name && saved.network == self.network());
        others.into_iter().find_map(|(other, saved)| {
            let range = self
                .facts
                .pod_ranges
                .iter()
                .find(|own| saved.pod_ranges.iter().any(|range| overlap(own, range)))?;
            let cause = format!(
                "{} and {other} are both in the network {}, but have pods in {range}",
                self.name, saved.network
            );
            Some(problem(
                cause,
                "omit the value `network`, so that traffic passes through the east-west gateways",
            ))
        })
    }

    fn vip_overlaps(&self) -> Vec<Failure> {
        let defaults = VipRanges::FOR_NEW_CLUSTERSETS;
        let nodes: Vec<IpNet> = self.facts.node_addresses.iter().copied().map(IpNet::from).collect();
        let used =
            [("pods", &self.facts.pod_ranges), ("Services", &self.facts.service_ranges), ("nodes", &nodes)];
        let mut problems = Vec::new();
        for (family, default) in [("v4", IpNet::from(defaults.v4)), ("v6", defaults.v6.into())] {
            let vips = self.values.text(&format!("/server/vips/{family}")).parse().unwrap_or(default);
            problems.extend(used.iter().filter_map(|(users, ranges)| {
                let range = ranges.iter().find(|range| overlap(range, &vips))?;
                Some(problem(
                    format!("the VIP range {vips} overlaps with the addresses of {users} in {}, {range}", self.name),
                    format!("create the clusterset with an unused range: isthmus install --set server.vips.{family}=CIDR"),
                ))
            }));
        }
        problems
    }

    fn node_ports(&self) -> Vec<Failure> {
        let ports = [
            ("server", "apiNodePort", SERVER),
            ("server", "raftNodePort", SERVER),
            ("gateway", "nodePort", GATEWAY),
        ];
        let conflict = |(component, key, service): (&str, &str, &str)| {
            let values = self.values.at(&format!("/{component}/service"));
            let port = values.number(&format!("/{key}"));
            let user = self
                .facts
                .node_ports
                .get(&port)
                .filter(|user| **user != format!("{}/{service}", self.namespace))?;
            (values.text("/type") == "NodePort" && (self.with_server || service != SERVER)).then(|| {
                let cause = format!("the Service {user} in {} already uses the node port {port}", self.name);
                problem(cause, format!("choose another one with --set {component}.service.{key}=PORT"))
            })
        };
        ports.into_iter().filter_map(conflict).collect()
    }
}

fn overlap(a: &IpNet, b: &IpNet) -> bool {
    a.contains(b) || b.contains(a)
}

#[cfg(test)]
mod tests;
